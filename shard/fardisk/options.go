package fardisk

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
)

const (
	// pebbleFormat is the first format whose tables have a checksum in their footer too. Checkpoints travel between
	// nodes, so a newer format needs a new feature level.
	pebbleFormat = pebble.FormatTableFormatV6

	// duePrefix starts the keys of the records, which raftfsm sorts by due time. They are scanned, and read singly
	// only when they are known to exist.
	duePrefix = 'd'
	// idPrefix starts the keys by which a timer is found. Only they are looked for in vain, so only they are in filters.
	idPrefix = 'i'

	blockBytes = 8 << 10
	tableBytes = 16 << 20
	// smallTableBytes is the size below which a table should not stay on its own.
	smallTableBytes = 1 << 20
	// syncBytes is how much of a table is handed to the disk at a time, so that the Raft log's fsync never finds a
	// whole table queued ahead of it.
	syncBytes = 512 << 10

	filterBitsPerKey = 10
)

// pebbleOptions returns the options that are the same for all stores. Snappy saves a third of the disk on small
// JSON payloads, for a sixth more CPU.
func pebbleOptions() *pebble.Options {
	options := &pebble.Options{
		FormatMajorVersion: pebbleFormat,
		DisableWAL:         true,
		MemTableSize:       64 << 10, // never written, but charged to the cache
		BytesPerSync:       syncBytes,
		// The MANIFEST is in memory, and is copied into each checkpoint.
		MaxManifestFileSize: 64 << 10,
		// Open has compared the tables with the catalog.
		DisableConsistencyCheck: true,

		// Level 0 is merged when 8 tables overlap. A higher threshold writes less, and makes each look-up dearer.
		L0CompactionThreshold:     16,
		L0CompactionFileThreshold: 64,
		L0StopWritesThreshold:     1000, // concerns only the memtable, but must not be below the threshold above
		LBaseMaxBytes:             128 << 20,
	}
	for level := range options.Levels {
		options.TargetFileSizes[level] = tableBytes
		options.Levels[level] = pebble.LevelOptions{
			BlockSize:    blockBytes,
			FilterPolicy: idFilter{FilterPolicy: bloom.FilterPolicy(filterBitsPerKey)},
			Compression:  func() *sstable.CompressionProfile { return sstable.SnappyCompression },
		}
	}
	options.Experimental.ReadSamplingMultiplier = -1 // reads cause no compactions
	// Compacting each table that has many deletes triples the cost of a timer that fires. See reclaim.go instead.
	options.Experimental.TombstoneDenseCompactionThreshold = -1
	options.Experimental.SpanPolicyFunc = cutAtNextPrefix
	return options
}

// cutAtNextPrefix keeps keys with different first bytes in different tables.
func cutAtNextPrefix(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	if len(first) > 0 && first[0] < 0xff {
		end = []byte{first[0] + 1}
	}
	return policy, end, nil
}

func isDueKey(key []byte) bool { return len(key) > 0 && key[0] == duePrefix }

func isID(key []byte) bool { return len(key) > 0 && key[0] == idPrefix }

// idFilter is the Bloom filter of a table. It has only the IDs, which halves its cost in CPU and cache.
type idFilter struct{ pebble.FilterPolicy }

// Name is stored in each table. It must change if the filter does.
func (idFilter) Name() string { return "carillon.id-bloom.2" }

func (f idFilter) MayContain(kind pebble.FilterType, filter, key []byte) bool {
	return !isID(key) || f.FilterPolicy.MayContain(kind, filter, key)
}

func (f idFilter) NewWriter(kind pebble.FilterType) pebble.FilterWriter {
	return idFilterWriter{FilterWriter: f.FilterPolicy.NewWriter(kind)}
}

type idFilterWriter struct{ pebble.FilterWriter }

func (w idFilterWriter) AddKey(key []byte) {
	if isID(key) {
		w.FilterWriter.AddKey(key)
	}
}
