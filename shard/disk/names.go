package disk

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
)

// syncDirIfPossible is SyncDir, but accepts a directory that no retry could flush: one that the process may not read,
// such as the parent of a home directory, or whose file system is read-only or has no such flush. A node still refuses
// to keep its log in such a place, because the log calls SyncDir.
func syncDirIfPossible(fsys FS, path string) error {
	err := fsys.SyncDir(path)
	for _, never := range []error{fs.ErrPermission, errors.ErrUnsupported, syscall.EINVAL, syscall.EROFS} {
		if errors.Is(err, never) {
			return nil
		}
	}
	return err
}

// MkdirAll makes a directory and its missing parents. When it returns, their names are durable, and so are the names
// that the directory holds.
func MkdirAll(fsys FS, path string, mode fs.FileMode) error {
	if err := mkdirAll(fsys, path, mode); err != nil {
		return err
	}
	return syncDirIfPossible(fsys, path)
}

// mkdirAll flushes each name before it makes the next. So of the directories that an interrupted call has left, only
// the deepest may still need its flush.
func mkdirAll(fsys FS, path string, mode fs.FileMode) error {
	info, err := fsys.Stat(path)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "mkdir", Path: path, Err: syscall.ENOTDIR}
	}
	if err != nil {
		parent, _ := filepath.Split(strings.TrimRight(path, "/"))
		if parent = strings.TrimRight(parent, "/"); parent != "" {
			if err := mkdirAll(fsys, parent, mode); err != nil {
				return err
			}
		}
		if err := fsys.Mkdir(path, mode); err != nil && !isDir(fsys, path) { // another caller may have been faster
			return err
		}
	}
	return syncDirIfPossible(fsys, path+"/..") // filepath.Dir would miss the parent of "." and of a link's target
}

func isDir(fsys FS, path string) bool {
	info, err := fsys.Stat(path)
	return err == nil && info.IsDir()
}

// Rename renames a file or a directory durably. Its content must have been flushed.
func Rename(fsys FS, from, to string) error {
	if err := fsys.Rename(from, to); err != nil {
		return err
	}
	if err := syncDirIfPossible(fsys, filepath.Dir(to)); err != nil || filepath.Dir(from) == filepath.Dir(to) {
		return err
	}
	return syncDirIfPossible(fsys, filepath.Dir(from))
}

// RemoveAll removes a file, or a directory with all that it holds. It follows no symbolic link, and accepts a path that
// does not exist. It flushes nothing, so a power cut may bring back any part.
func RemoveAll(fsys FS, path string) error {
	err := fsys.Remove(path)
	if errors.Is(err, fs.ErrExist) { // a directory that is not empty
		var entries []fs.DirEntry
		entries, err = fsys.ReadDir(path)
		for _, entry := range entries {
			err = errors.Join(err, RemoveAll(fsys, filepath.Join(path, entry.Name())))
		}
		if err == nil {
			err = fsys.Remove(path)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
