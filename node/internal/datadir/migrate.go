package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
	"github.com/carillon-timers/carillon/shard/raftlib"
	"github.com/carillon-timers/carillon/shard/segment"
)

// The metadata group's log belongs in a bolt file of its own. But versions that know no feature levels look for it in
// the node's log store, and must be able to open the directory while the level is 0. So the log stays there until the
// first start after the level has risen.

// copyBatch is how many entries are copied at a time.
const copyBatch = 512

// separateMetadataLog brings the directory to FormatSeparateLog if the level has risen. If the copy fails, as on a
// full disk, the log is used where it is, and the next start tries again.
func (d *Dir) separateMetadataLog(log *slog.Logger) error {
	record := d.Record()
	if record.Format != FormatSharedLog || record.Level == 0 || !d.takesBolt() {
		return nil
	}
	if record.LogStoreOf(metadata.Group) == LogStoreSegment {
		from, err := d.Stores(metadata.Group)
		if err != nil {
			return err
		}
		for _, step := range d.copySteps(from) {
			if err := step(); err != nil {
				log.Warn("failed to move the metadata group's log to its own file", "error", err)
				return nil
			}
		}
	}
	return d.commitSeparateLog()
}

// copySteps copy the metadata group's log to its file. After a crash between two steps the segment log still counts.
func (d *Dir) copySteps(from *group.Stores) []func() error {
	file := filepath.Join(d.GroupDir(metadata.Group), BoltFile)
	return []func() error{
		func() error { return copyToBolt(file+".new", from) },
		func() error { return disk.Rename(disk.OS, file+".new", file) },
	}
}

// commitSeparateLog makes the new file count. After an error it is unknown which log counts, so neither may be written.
func (d *Dir) commitSeparateLog() error {
	return d.update(func(next *Record) { next.Format = FormatSeparateLog })
}

// ForgetOldMetadataLog frees what the segment log still holds of a metadata log that has moved. The segment log must
// be running.
func (d *Dir) ForgetOldMetadataLog() error {
	if d.segments == nil || d.Record().Format == FormatSharedLog {
		return nil
	}
	old := d.segments.Group(metadata.Group)
	if _, err := old.Get([]byte(raftlib.KeyCurrentTerm)); err != nil {
		return nil // there is nothing, or the log is damaged and frees no space
	}
	return old.Forget()
}

// copyToBolt writes a new raft-boltdb file with a group's term, vote and entries.
func copyToBolt(path string, from *group.Stores) (err error) {
	if err := disk.OS.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	to, err := group.OpenBolt(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	for _, key := range raftlib.StableKeys() {
		value, err := from.Stable.Get([]byte(key))
		if errors.Is(err, segment.ErrKeyNotFound) {
			continue
		}
		if err == nil {
			err = to.Set([]byte(key), value)
		}
		if err != nil {
			return fmt.Errorf("copy %s: %w", key, err)
		}
	}
	var batch []*raft.Log
	for entry, err := range Entries(from.Log) {
		if err != nil {
			return err
		}
		batch = append(batch, entry)
		if len(batch) == copyBatch {
			if err := to.StoreLogs(batch); err != nil {
				return fmt.Errorf("copy the entries up to %d: %w", entry.Index, err)
			}
			batch = nil
		}
	}
	return to.StoreLogs(batch)
}
