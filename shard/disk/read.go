package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// Open opens a file for reading.
func Open(fsys FS, path string) (File, error) { return fsys.OpenFile(path, os.O_RDONLY, 0) }

// ReadFile returns the content of a file.
func ReadFile(fsys FS, path string) ([]byte, error) {
	file, err := Open(fsys, path)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(file)
	return content, errors.Join(err, file.Close())
}

// List returns the names in a directory, sorted.
func List(fsys FS, dir string) ([]string, error) {
	entries, err := fsys.ReadDir(dir)
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, err
}

// Identify returns a comparable value that is equal for all names of a file, and counts those names. A file system other
// than OS gives that value as FileInfo.Sys, and the count by a method Links of its FileInfo. Without one the count is 0.
func Identify(info fs.FileInfo) (file any, links int) {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return [2]uint64{uint64(stat.Dev), stat.Ino}, int(stat.Nlink)
	}
	if counted, ok := info.(interface{ Links() int }); ok {
		links = counted.Links()
	}
	return info.Sys(), links
}

// SameFile reports whether two infos describe one file.
func SameFile(a, b fs.FileInfo) bool {
	first, _ := Identify(a)
	second, _ := Identify(b)
	return first == second
}

// Measurer is an FS that knows its size, as OS does.
type Measurer interface {
	// Space measures the file system of a directory, in bytes.
	Space(dir string) (free, size int64, err error)
}

// Space measures the file system of a directory, in bytes. It fails unless that is a Measurer.
func Space(fsys FS, dir string) (free, size int64, err error) {
	if measurer, ok := fsys.(Measurer); ok {
		return measurer.Space(dir)
	}
	return 0, 0, errors.ErrUnsupported
}

func (system) Space(dir string) (free, size int64, err error) {
	var s syscall.Statfs_t
	err = syscall.Statfs(dir, &s)
	return int64(s.Bavail) * int64(s.Bsize), int64(s.Blocks) * int64(s.Bsize), err
}
