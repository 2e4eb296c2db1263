// Package disk is the file system under a node's data directory, and makes directories and replaces files on it so that
// they survive a power cut.
//
// Everything that a node stores goes through FS, so that a simulation can put a disk in its place that loses what was
// not flushed.
//
// A flush of a file covers its content, but not its name. A name that was made, changed or removed is durable only
// after its directory has been flushed. Common file systems often hide a missing flush, so no test of theirs would find
// one. Therefore the product creates directories and renames files only with the functions of this package, which
// node/house_files_test.go enforces.
//
// A process that is killed between a change and its flush leaves a name that the next process sees, and that a power
// cut can still take away. So whoever opens a directory calls MkdirAll, even if the directory exists.
package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// FS is a file system. Its methods behave as the functions of package os with the same names, errors included. None of
// them is durable by itself: the content of a file is after File.Sync, and a name is after SyncDir of its directory.
type FS interface {
	OpenFile(name string, flag int, mode fs.FileMode) (File, error)
	Stat(name string) (fs.FileInfo, error)
	ReadDir(name string) ([]fs.DirEntry, error)
	Mkdir(name string, mode fs.FileMode) error
	Rename(from, to string) error
	Link(from, to string) error
	Remove(name string) error
	// SyncDir flushes the names that were made, changed and removed in a directory.
	SyncDir(name string) error
}

// File is an open file. Those of OS are of type *os.File.
type File interface {
	io.Reader
	io.ReaderAt
	io.Writer
	io.WriterAt
	io.Closer
	Name() string
	Stat() (fs.FileInfo, error)
	Sync() error
}

// OS is the file system of the operating system.
var OS FS = system{}

type system struct{}

func (system) OpenFile(name string, flag int, mode fs.FileMode) (File, error) {
	file, err := os.OpenFile(name, flag, mode)
	if err != nil {
		return nil, err
	}
	return file, nil
}

func (system) Stat(name string) (fs.FileInfo, error)      { return os.Stat(name) }
func (system) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(name) }
func (system) Mkdir(name string, mode fs.FileMode) error  { return os.Mkdir(name, mode) }
func (system) Rename(from, to string) error               { return os.Rename(from, to) }
func (system) Link(from, to string) error                 { return os.Link(from, to) }
func (system) Remove(name string) error                   { return os.Remove(name) }

func (system) SyncDir(name string) error {
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
