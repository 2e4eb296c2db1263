package fardisk

import (
	"errors"
	"io/fs"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/carillon-timers/carillon/shard/disk"
)

// fileSystem is what the stores use of vfs.FS.
type fileSystem interface {
	Create(name string, category vfs.DiskWriteCategory) (vfs.File, error)
	Open(name string, options ...vfs.OpenOption) (vfs.File, error)
	Link(from, to string) error
	Remove(name string) error
	RemoveAll(name string) error
	MkdirAll(dir string, mode fs.FileMode) error
	List(dir string) ([]string, error)
	Stat(name string) (vfs.FileInfo, error)
	GetDiskUsage(path string) (vfs.DiskUsage, error)
}

// forPebble gives the operating system's file system as Pebble's own, which also tells the kernel what to read ahead and
// when to write back.
func forPebble(fsys disk.FS) fileSystem {
	if fsys == disk.OS {
		return vfs.Default
	}
	return adapter{fsys}
}

// adapter is the fileSystem of any disk.FS.
type adapter struct{ disk.FS }

// Create removes a file of that name first. Emptying it would also empty its links in checkpoints.
func (a adapter) Create(name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	if err := a.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return adaptFile(a.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o666))
}

func (a adapter) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	return adaptFile(disk.Open(a.FS, name))
}

func (a adapter) RemoveAll(name string) error { return disk.RemoveAll(a.FS, name) }

func (a adapter) MkdirAll(dir string, mode fs.FileMode) error { return disk.MkdirAll(a.FS, dir, mode) }

func (a adapter) List(dir string) ([]string, error) { return disk.List(a.FS, dir) }

func (a adapter) Stat(name string) (vfs.FileInfo, error) { return adaptInfo(a.FS.Stat(name)) }

func (a adapter) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	free, size, err := disk.Space(a.FS, path)
	if errors.Is(err, errors.ErrUnsupported) {
		return vfs.DiskUsage{}, vfs.ErrUnsupported // Pebble logs any other error
	}
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: uint64(size), UsedBytes: uint64(size - free)}, err
}

// adaptedFile is a vfs.File that ignores the hints to the kernel.
type adaptedFile struct{ disk.File }

func adaptFile(file disk.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return adaptedFile{file}, nil
}

func (f adaptedFile) Stat() (vfs.FileInfo, error)           { return adaptInfo(f.File.Stat()) }
func (f adaptedFile) SyncData() error                       { return f.Sync() }
func (adaptedFile) SyncTo(int64) (fullSync bool, err error) { return false, nil }
func (adaptedFile) Preallocate(_, _ int64) error            { return nil }
func (adaptedFile) Prefetch(_, _ int64) error               { return nil }
func (adaptedFile) Fd() uintptr                             { return vfs.InvalidFd }

type adaptedInfo struct{ fs.FileInfo }

func adaptInfo(info fs.FileInfo, err error) (vfs.FileInfo, error) {
	if err != nil {
		return nil, err
	}
	return adaptedInfo{info}, nil
}

func (adaptedInfo) DeviceID() vfs.DeviceID { return vfs.DeviceID{} }
