package fardisk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A scan says little about the files. It takes blocks from the cache, where the scan before has left them, and it never
// reads a filter. Yet snapshots share the files, and a start or another replica has nothing else.

// errVerifyStopped ends the reading of a table when the caller of Verify wants no more.
var errVerifyStopped = errors.New("verification was ended")

// Verify implements farstore.View. It reads the tables that the store has now: those that only old views need are in no
// future checkpoint.
func (v *view) Verify(pace func(bytes int) bool) error {
	s := v.store
	tables, err := s.currentTables()
	if err != nil {
		return err
	}
	for name, size := range tables {
		err := s.verifyTable(name, size, pace)
		if errors.Is(err, errVerifyStopped) {
			break
		}
		if err != nil {
			return s.health.classify(fmt.Errorf("verify table %s: %w", s.files.pathToShow(name), err))
		}
	}
	return s.health.damage()
}

// currentTables returns the sizes of the store's tables, by name.
func (s *store) currentTables() (map[string]int64, error) {
	levels, err := s.db.SSTables()
	tables := map[string]int64{}
	for _, level := range levels {
		for _, table := range level {
			tables[table.BackingSSTNum.String()+tableSuffix] = int64(table.Size)
		}
	}
	return tables, s.health.classify(err)
}

// verifyTable checks the size of a table and all its checksums, with a reader that has no cache.
func (s *store) verifyTable(name string, size int64, pace func(bytes int) bool) error {
	file, err := s.files.disk.Open(s.files.onDisk(name), vfs.SequentialReadsOption)
	if errors.Is(err, fs.ErrNotExist) {
		tables, err := s.currentTables()
		if _, needed := tables[name]; !needed {
			return err // a compaction has replaced it meanwhile
		}
	}
	if err != nil {
		return s.health.classifyRead(err)
	}
	readable, err := sstable.NewSimpleReadable(pacedFile{File: &tableFile{File: file, files: s.files, name: name}, pace: pace})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	if readable.Size() != size {
		wrongSize := fmt.Errorf("table %s has %d bytes, expected %d", s.files.pathToShow(name), readable.Size(), size)
		return errors.Join(s.health.damaged(wrongSize), file.Close())
	}
	reader, err := sstable.NewReader(context.Background(), readable, s.options.MakeReaderOptions())
	if err != nil {
		return errors.Join(err, file.Close())
	}
	return errors.Join(reader.ValidateBlockChecksums(), reader.Close())
}

// pacedFile asks before each read whether it may go on.
type pacedFile struct {
	vfs.File
	pace func(bytes int) bool
}

func (f pacedFile) ReadAt(buffer []byte, offset int64) (int, error) {
	if !f.pace(len(buffer)) {
		return 0, errVerifyStopped
	}
	return f.File.ReadAt(buffer, offset)
}
