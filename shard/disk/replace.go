package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// PartSuffix, and a random number, follow the name of a file while Replace writes it.
const PartSuffix = ".part"

// WriteFile creates or replaces a file, so that a reader or a crash finds either the old content or the new. Only one
// caller at a time may write a path. A crash may leave PATH.new behind, which the next call uses again.
func WriteFile(fsys FS, path string, content []byte, mode fs.FileMode) error {
	temporary, err := fsys.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	return replace(fsys, path, temporary, func() error {
		_, err := temporary.Write(content)
		return err
	})
}

// Replace is WriteFile on OS, for a path that several processes may write at once, or for content that comes as a
// stream. write fills an empty file that only its owner can read. If write fails, nothing changes.
func Replace(path string, write func(*os.File) error) error {
	temporary, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+PartSuffix)
	if err != nil {
		return err
	}
	return replace(OS, path, temporary, func() error { return write(temporary) })
}

func replace(fsys FS, path string, temporary File, write func() error) error {
	err := checkReplaceable(fsys, path)
	if err == nil {
		err = write()
	}
	if err == nil {
		err = temporary.Sync()
	}
	err = errors.Join(err, temporary.Close())
	if err == nil {
		err = Rename(fsys, temporary.Name(), path)
	}
	if err != nil {
		_ = fsys.Remove(temporary.Name()) // it is gone if only the last flush has failed
	}
	return err
}

// checkReplaceable keeps a rename from removing a device or a pipe.
func checkReplaceable(fsys FS, path string) error {
	if info, err := fsys.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("invalid file %q: expected a regular file, not a directory, device or pipe", path)
	}
	return nil
}
