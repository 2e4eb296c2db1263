package archive

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// unfinishedSuffix, and a random number, follow the name of a file while it is being written.
const unfinishedSuffix = ".part"

// directory is the storage at a path.
type directory string

func (d directory) locationOf(name string) string { return filepath.Join(string(d), name) }

func (d directory) split() (parent directory, name string) {
	_, name = filepath.Split(string(d))
	return directory(filepath.Dir(string(d))), name
}

// put writes to a temporary file, which only its owner can read, and renames it once it has been synced and checked.
func (d directory) put(_ context.Context, name string, write func(io.Writer) error, check func(io.Reader) error) error {
	file, err := os.CreateTemp(string(d), name+unfinishedSuffix)
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	if err := errors.Join(writeAndCheck(file, write, check), file.Close()); err != nil {
		return err
	}
	dir, err := os.Open(string(d))
	if err != nil {
		return err
	}
	return errors.Join(os.Rename(file.Name(), d.locationOf(name)), dir.Sync(), dir.Close())
}

func writeAndCheck(file *os.File, write func(io.Writer) error, check func(io.Reader) error) error {
	if err := write(file); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return check(file)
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
		return os.MkdirAll(string(path), 0o700)
	}
	return nil
}
