package datadir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/carillon-timers/carillon/shard/disk"
)

// MissingFile returns a file that the next start needs and would not find, or "" if all are there. A file that is
// deleted while it is open can still be written and synced, so only a look-up by name notices the loss.
func (d *Dir) MissingFile() string {
	if d.detached() {
		return d.lock.Name()
	}
	if d.absent(d.recordPath()) {
		return d.recordPath()
	}
	for _, group := range d.Record().OpenedGroups() {
		for _, path := range []string{d.GroupDir(group), d.LogFile(group)} {
			// A replica that moves away or starts empty records that before its files go, so read the record again.
			if d.absent(path) && d.WasOpened(group) && !d.IsLost(group) {
				return path
			}
		}
	}
	if d.segments != nil {
		if name := d.segments.MissingFile(); name != "" {
			return filepath.Join(d.segmentsPath(), name)
		}
	}
	return ""
}

// absent is true only if the file system says so. A failing disk is noticed by its writes.
func (d *Dir) absent(path string) bool {
	_, err := d.fsys.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// detached reports whether the path no longer leads to the directory that this process has locked.
func (d *Dir) detached() bool {
	named, err := d.fsys.Stat(d.lock.Name())
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	held, err := d.lock.Stat()
	return err == nil && !disk.SameFile(held, named)
}
