package segment

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/carillon-timers/carillon/shard/disk"
)

// file is an open file of the log.
type file interface {
	ReadAt(b []byte, at int64) (int, error)
	// WriteAt and WriteSync write whole sectors of a segment. Behind them, as far as the page goes that the last is in,
	// there may be zeros then. WriteSync brings them to the disk, too; it fails in one or the other.
	WriteAt(b []byte, at int64) (int, error)
	WriteSync(b []byte, at int64) error
	// Sync brings what was written to the disk, not its times.
	Sync() error
	Size() (int64, error)
	Close() error
}

// fileSystem is the directory of the log; tests put one in its place that records, fails and crashes.
type fileSystem interface {
	List() ([]string, error)
	Open(name string) (file, error)
	// Create makes an empty file; one that is there is emptied.
	Create(name string) (file, error)
	Rename(from, to string) error
	Remove(name string) error
	// SyncDir brings names that were made, changed and removed to the disk.
	SyncDir() error
}

// diskDir is the fileSystem of a directory.
type diskDir struct {
	fsys disk.FS
	dir  string
}

// openDir makes the directory, if need be, and flushes the names that a killed process may have left in it.
func openDir(fsys disk.FS, dir string) (diskDir, error) {
	return diskDir{fsys: fsys, dir: dir}, disk.MkdirAll(fsys, dir, 0o755)
}

func (d diskDir) path(name string) string { return filepath.Join(d.dir, name) }

func (d diskDir) List() ([]string, error) { return disk.List(d.fsys, d.dir) }

func (d diskDir) Open(name string) (file, error) { return d.open(name, os.O_RDWR) }

func (d diskDir) Create(name string) (file, error) {
	return d.open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (d diskDir) open(name string, flag int) (file, error) {
	f, err := d.fsys.OpenFile(d.path(name), flag, 0o600)
	if err != nil {
		return nil, err
	}
	all := &diskFile{File: f}
	if _, ofSystem := f.(*os.File); !ofSystem || name == ManifestFile || name == freshFile {
		return all, nil
	}
	size, err := all.Size()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if direct, err := openRaw(f.Name()); err == nil {
		all.pages = &pageWriter{raw: direct, read: f.ReadAt, size: size, tail: aligned(page)}
	}
	return all, nil
}

func (d diskDir) Rename(from, to string) error { return d.fsys.Rename(d.path(from), d.path(to)) }

func (d diskDir) Remove(name string) error { return d.fsys.Remove(d.path(name)) }

func (d diskDir) SyncDir() error { return d.fsys.SyncDir(d.dir) }

// diskFile reads through the page cache. A segment is written past it, in whole pages, where the system does that; then
// no write goes through the cache, for the two do not go together.
type diskFile struct {
	disk.File
	// pages is nil if writes go through the cache. Touched by who writes.
	pages *pageWriter
}

// refusedError says that a file cannot be written past the page cache.
type refusedError struct{ cause error }

func (e *refusedError) Error() string { return "write past the page cache: " + e.cause.Error() }

func (e *refusedError) Unwrap() error { return e.cause }

// direct writes past the page cache; false if that cannot be, and nothing was written.
func (f *diskFile) direct(b []byte, at int64, flush bool) (bool, error) {
	if f.pages == nil {
		return false, nil
	}
	err := f.pages.write(b, at, flush)
	if refused := new(refusedError); !errors.As(err, &refused) {
		return true, err
	}
	err = f.pages.raw.Close()
	f.pages = nil
	return err != nil, err
}

func (f *diskFile) WriteAt(b []byte, at int64) (int, error) {
	if done, err := f.direct(b, at, false); done {
		return len(b), err
	}
	return f.File.WriteAt(b, at)
}

func (f *diskFile) WriteSync(b []byte, at int64) error {
	if done, err := f.direct(b, at, true); done {
		return err
	}
	if _, err := f.File.WriteAt(b, at); err != nil {
		return err
	}
	return f.Sync()
}

func (f *diskFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f *diskFile) Sync() error {
	if ofSystem, ok := f.File.(*os.File); ok {
		return dataSync(ofSystem)
	}
	return f.File.Sync()
}

func (f *diskFile) Close() error {
	err := f.File.Close()
	if f.pages != nil {
		err = errors.Join(err, f.pages.raw.Close())
	}
	return err
}
