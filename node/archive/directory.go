package archive

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/carillon-timers/carillon/shard/disk"
)

// directory is the storage at a path.
type directory string

func (d directory) locationOf(name string) string { return filepath.Join(string(d), name) }

func (d directory) split() (parent directory, name string) {
	_, name = filepath.Split(string(d))
	return directory(filepath.Dir(string(d))), name
}

// put writes a file that only its owner can read. The file gets its name once it has been flushed and checked.
func (d directory) put(_ context.Context, name string, write func(io.Writer) error, check func(io.Reader) error) error {
	return disk.Replace(d.locationOf(name), func(file *os.File) error {
		if err := write(file); err != nil {
			return err
		}
		if err := file.Sync(); err != nil { // a network file system may report a failed write only now
			return err
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return check(file)
	})
}

func (d directory) open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.locationOf(name))
}

func (d directory) list(context.Context) (map[string]int64, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, entry := range entries {
		info, err := entry.Info()
		if err == nil && info.Mode().IsRegular() { // another node may just have deleted it
			sizes[entry.Name()] = info.Size()
		}
	}
	return sizes, nil
}

func (d directory) remove(_ context.Context, name string) error {
	if err := os.Remove(d.locationOf(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// MakeDirectory creates the archive if it is a directory that does not exist. A bucket is never created.
func (a *Archive) MakeDirectory() error {
	if path, ok := a.storage.(directory); ok {
		return disk.MkdirAll(disk.OS, string(path), 0o700)
	}
	return nil
}
