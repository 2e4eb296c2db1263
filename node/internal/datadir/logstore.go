package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/segment"
)

// The log stores.
const (
	// LogStoreBolt keeps a raft-boltdb file for each Raft group.
	LogStoreBolt = "bolt"
	// LogStoreSegment keeps the logs of all groups in one segment log.
	LogStoreSegment = "segment"
)

// LogConfig shapes the store of the Raft logs.
type LogConfig struct {
	// Store is one of the log stores. Default: the directory's own, or the segment log in a new directory.
	Store string
	// SegmentBytes is the size of a new segment. Default: that of package segment.
	SegmentBytes int
}

// OpenLog opens the segment log if the directory uses one, and brings the directory to the newest format that the
// feature level allows. No Raft group may run yet.
func (d *Dir) OpenLog(config LogConfig, log *slog.Logger) error {
	if config.Store == LogStoreBolt && !d.takesBolt() {
		return fmt.Errorf("invalid log store %q: expected %q on a file system that is not the operating system's",
			config.Store, LogStoreSegment)
	}
	store, err := d.chooseLogStore(config.Store)
	if err != nil {
		return err
	}
	if store == LogStoreSegment {
		options := segment.Options{SegmentBytes: config.SegmentBytes, Logger: log, Disk: d.fsys}
		d.segments, err = segment.Open(d.segmentsPath(), options)
		if err != nil {
			return err
		}
	}
	return d.separateMetadataLog(log)
}

// takesBolt reports whether the directory can have bolt files, which bbolt opens by itself. If not, the metadata group's
// log stays in the segment log at any feature level.
func (d *Dir) takesBolt() bool { return d.fsys == disk.OS }

// chooseLogStore records and returns the log store. A directory that has replicas keeps its own.
func (d *Dir) chooseLogStore(wanted string) (string, error) {
	record := d.Record()
	if record.Metadata == "" && len(record.Replicas) == 0 {
		store := cmp.Or(wanted, LogStoreSegment)
		return store, d.update(func(next *Record) { next.LogStore = store })
	}
	stored := record.LogStoreOf(0)
	if wanted != "" && wanted != stored {
		return "", fmt.Errorf("invalid log store %q: expected %q, which data directory %s uses, or an empty directory",
			wanted, stored, d.path)
	}
	return stored, nil
}

// CloseLog closes what OpenLog has opened.
func (d *Dir) CloseLog() error {
	if d.segments == nil {
		return nil
	}
	return d.segments.Close()
}

// Segments returns the segment log, which the caller has to run. It is nil with bolt.
func (d *Dir) Segments() *segment.Log { return d.segments }

// LogStats returns the statistics of the segment log, or zeros with bolt.
func (d *Dir) LogStats() segment.Stats {
	if d.segments == nil {
		return segment.Stats{}
	}
	return d.segments.Stats()
}

// Stores returns a group's part of the segment log. It is nil if the group has a bolt file, which package group opens.
func (d *Dir) Stores(id uint32) (*group.Stores, error) {
	if d.Record().LogStoreOf(id) != LogStoreSegment {
		return nil, nil
	}
	part := d.segments.Group(id)
	if err := part.Err(); err != nil {
		return nil, &group.DamagedError{Path: d.segmentsPath(), Cause: err}
	}
	return &group.Stores{Log: part, Stable: part}, nil
}

// Entries yields the entries of a log in order. It ends after an error.
func Entries(log raft.LogStore) iter.Seq2[*raft.Log, error] {
	return func(yield func(*raft.Log, error) bool) {
		first, firstErr := log.FirstIndex()
		last, lastErr := log.LastIndex()
		if err := errors.Join(firstErr, lastErr); err != nil {
			yield(nil, err)
			return
		}
		for index := first; index <= last && last > 0; index++ {
			entry := &raft.Log{}
			err := log.GetLog(index, entry)
			if errors.Is(err, raft.ErrLogNotFound) {
				continue // an installed snapshot may leave a gap
			}
			if !yield(entry, err) || err != nil {
				return
			}
		}
	}
}
