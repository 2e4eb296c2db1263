package fardisk

import (
	"bytes"
	"context"
	"fmt"
	"path"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// keysBetweenRests is how many keys take about 100 µs.
const keysBetweenRests = 128

// Write implements farstore.Store.
func (s *store) Write(rest func(), runs ...[]farstore.Change) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	if err := checkOrder(runs); err != nil {
		return err
	}
	var tables [][]farstore.Change
	for _, run := range runs {
		tables = append(tables, cutIntoTables(run)...)
	}
	if len(tables) == 0 {
		return nil
	}
	if err := s.writeTables(tables, rest); err != nil {
		return fmt.Errorf("write to far-timer store: %w", s.health.classify(err))
	}
	s.filter.add(runs, rest)
	s.reclaimer.notify()
	s.compactor.noteDepth(s.db)
	s.resizeCache()
	return nil
}

func checkOrder(runs [][]farstore.Change) error {
	var last []byte
	for _, run := range runs {
		for _, change := range run {
			if bytes.Compare(last, change.Key) >= 0 {
				return fmt.Errorf("write to far-timer store: key %q follows %q, expected a greater key", change.Key, last)
			}
			last = change.Key
		}
	}
	return nil
}

// cutIntoTables splits a run at the size of a table, and around long stretches of deleted due keys.
//
// Timers come due at the front of their range, and new ones often go to its back. One table with both would overlap
// all the others and be merged with them. Cut in two, the new timers go straight to the last level.
func cutIntoTables(run []farstore.Change) (tables [][]farstore.Change) {
	longStretch := max(64, len(run)/16) // so that a run has few cuts
	start, size := 0, 0
	cutAt := func(end int) {
		if end > start {
			tables = append(tables, run[start:end])
			start, size = end, 0
		}
	}
	deletes := 0 // of due keys, directly before run[i]
	for i, change := range run {
		deletesDueKey := change.Value == nil && isDueKey(change.Key)
		if !deletesDueKey && (deletes >= longStretch || deletes == i) {
			cutAt(i - deletes)
			cutAt(i)
		}
		if size >= tableBytes {
			cutAt(i)
		}
		size += len(change.Key) + len(change.Value)
		if deletesDueKey {
			deletes++
		} else {
			deletes = 0
		}
	}
	if deletes >= longStretch {
		cutAt(len(run) - deletes)
	}
	cutAt(len(run))
	return tables
}

func (s *store) writeTables(tables [][]farstore.Change, rest func()) (err error) {
	var names []string
	defer func() {
		if err != nil {
			for _, name := range names {
				_ = s.files.Remove(name)
			}
		}
	}()
	var previous []byte // the last key of the table before
	for _, changes := range tables {
		changes, err = s.attachIfSmall(changes, previous)
		if err != nil {
			return err
		}
		previous = changes[len(changes)-1].Key
		s.tablesWritten++
		name := path.Join(liveDir, fmt.Sprintf("new-%d%s", s.tablesWritten, tableSuffix))
		names = append(names, name)
		if err := s.writeTable(name, changes, rest); err != nil {
			return err
		}
	}
	return s.ingest(names)
}

// attachIfSmall lets a small table start with the key that precedes it in the store, set to the value that it has.
//
// Pebble merges only tables that overlap. Without this, a trickle of ever later timers would leave one file for each
// write in the last level. The key must lie above previous, since the tables of one write must not overlap.
func (s *store) attachIfSmall(changes []farstore.Change, previous []byte) ([]farstore.Change, error) {
	size := 0
	for _, change := range changes {
		size += len(change.Key) + len(change.Value)
	}
	first := changes[0]
	if size >= smallTableBytes || first.Value == nil {
		return changes, nil
	}
	neighbors, err := s.db.NewIter(&pebble.IterOptions{LowerBound: first.Key[:1]})
	if err != nil {
		return nil, err
	}
	if neighbors.SeekLT(first.Key) && bytes.Compare(neighbors.Key(), previous) > 0 {
		same := farstore.Change{Key: bytes.Clone(neighbors.Key()), Value: append([]byte{}, neighbors.Value()...)}
		changes = append([]farstore.Change{same}, changes...)
	}
	return changes, neighbors.Close()
}

func (s *store) writeTable(name string, changes []farstore.Change, rest func()) error {
	file, err := s.files.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: syncBytes})
	options := s.options.MakeWriterOptions(0, pebbleFormat.MaxTableFormat())
	table := sstable.NewWriter(objstorageprovider.NewFileWritable(file), options)
	for i, change := range changes {
		if i%keysBetweenRests == 0 {
			rest()
		}
		if change.Value == nil {
			err = table.Delete(change.Key)
		} else {
			err = table.Set(change.Key, change.Value)
		}
		if err != nil {
			_ = table.Close() // repeats the error
			return err
		}
	}
	return table.Close()
}

// ingest adds the tables to the store at once, and removes their names.
//
// Pebble installs the tables first and makes their keys visible afterwards. A compaction in between could drop the
// values that they replace, and a view of that moment would have neither. So views get the earlier content meanwhile.
func (s *store) ingest(names []string) error {
	before, err := s.db.NewIter(nil)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.beforeIngest = before
	s.mu.Unlock()

	err = s.db.Ingest(context.Background(), names)

	s.mu.Lock()
	s.beforeIngest = nil
	s.mu.Unlock()
	_ = before.Close() // has read nothing
	return err
}
