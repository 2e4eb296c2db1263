package settings

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/shard/disk"
)

// Save writes the file. Only its owner can read a new one. One that exists keeps its owner and mode.
func (f *File) Save() error {
	if f.path == "" {
		return exit.Usagef("no home directory for the config file; name a file with --config")
	}
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := encoder.Encode(&f.doc); err != nil {
		return err
	}
	if err := disk.MkdirAll(disk.OS, filepath.Dir(f.path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE, 0o600) // an empty file is a valid one
	if err != nil {
		return err
	}
	return errors.Join(rewrite(file, text.Bytes()), file.Close())
}

// rewrite replaces the content of a file, so that a crash or a full disk leaves the old content. That is impossible for
// a file that is mounted into a container, belongs to another user, or lies in a read-only directory. Such a file is
// written in place.
func rewrite(file *os.File, text []byte) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		_, err := file.Write(text)
		return err
	}
	err = replaceTarget(file.Name(), info, text)
	if !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EBUSY) && !errors.Is(err, syscall.EROFS) {
		return err
	}
	if _, err := file.Write(text); err != nil {
		return err
	}
	return errors.Join(file.Truncate(int64(len(text))), file.Sync())
}

// replaceTarget replaces the file that a path leads to, so that a link stays a link.
func replaceTarget(path string, old fs.FileInfo, text []byte) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	return disk.Replace(target, func(file *os.File) error {
		if owner, ok := old.Sys().(*syscall.Stat_t); ok && file.Chown(int(owner.Uid), int(owner.Gid)) != nil {
			return fs.ErrPermission // also if a user namespace does not know the owner
		}
		if err := file.Chmod(old.Mode().Perm()); err != nil {
			return err
		}
		_, err := file.Write(text)
		return err
	})
}
