// Package fsync makes directories and replaces files so that they survive a power cut.
//
// A flush of a file covers its content, but not its name. A name that was made, changed or removed is durable only
// after its directory has been flushed. Common file systems often hide a missing flush, so no test of theirs would find
// one. Therefore the product creates directories and renames files only here, which node/house_files_test.go enforces.
//
// A process that is killed between a change and its flush leaves a name that the next process sees, and that a power
// cut can still take away. So whoever opens a directory calls MkdirAll, even if the directory exists.
package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Dir flushes the entries of a directory to the disk.
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// dirIfPossible is Dir, but accepts a directory that no retry could flush: one that the process may not read, such as
// the parent of a home directory, or whose file system is read-only or has no such flush. A node still refuses to keep
// its log in such a place, because the log calls Dir.
func dirIfPossible(path string) error {
	err := Dir(path)
	for _, never := range []error{fs.ErrPermission, errors.ErrUnsupported, syscall.EINVAL, syscall.EROFS} {
		if errors.Is(err, never) {
			return nil
		}
	}
	return err
}

// MkdirAll makes a directory and its missing parents. When it returns, their names are durable, and so are the names
// that the directory holds.
func MkdirAll(path string, mode fs.FileMode) error {
	if err := mkdirAll(path, mode); err != nil {
		return err
	}
	return dirIfPossible(path)
}

// mkdirAll flushes each name before it makes the next. So of the directories that an interrupted call has left, only
// the deepest may still need its flush.
func mkdirAll(path string, mode fs.FileMode) error {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && filepath.Dir(path) != path {
		if err := mkdirAll(filepath.Dir(path), mode); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(path, mode); err != nil {
		return err
	}
	return dirIfPossible(path + "/..") // filepath.Dir would miss the parent of "." and of a link's target
}

// Rename renames a file or a directory durably. Its content must have been flushed.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	if err := dirIfPossible(filepath.Dir(to)); err != nil || filepath.Dir(from) == filepath.Dir(to) {
		return err
	}
	return dirIfPossible(filepath.Dir(from))
}
