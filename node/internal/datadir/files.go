package datadir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/shard/fsync"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// KeptFile is what the last stop left for this start.
type KeptFile struct {
	Body      []byte
	WrittenAt time.Time
}

// KeepForNextStart writes a file for TakeKept: a CRC32C (little endian), then the body. The name is relative to the
// data directory.
func (d *Dir) KeepForNextStart(name string, body []byte) error {
	sum := binary.LittleEndian.AppendUint32(nil, crc32.Checksum(body, castagnoli))
	return writeFileSync(filepath.Join(d.path, name), append(sum, body...))
}

// TakeKept returns what KeepForNextStart wrote, or nil if there is no such file. The content must not count twice, so
// the file is durably deleted first, also if it is damaged.
func (d *Dir) TakeKept(name string) (*KeptFile, error) {
	path := filepath.Join(d.path, name)
	info, err := os.Stat(path)
	if err != nil {
		return nil, nil // most stops leave nothing
	}
	raw, err := os.ReadFile(path)
	err = errors.Join(err, os.Remove(path), fsync.Dir(filepath.Dir(path)))
	if err != nil {
		return nil, err
	}
	if len(raw) < crc32.Size {
		return nil, errChecksum
	}
	sum, body := raw[:crc32.Size], raw[crc32.Size:]
	if binary.LittleEndian.Uint32(sum) != crc32.Checksum(body, castagnoli) {
		return nil, errChecksum
	}
	return &KeptFile{Body: body, WrittenAt: info.ModTime()}, nil
}

// writeFileSync replaces a file so that a crash leaves either the old content or the new.
func writeFileSync(path string, content []byte) error {
	f, err := os.Create(path + ".new")
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	return fsync.Dir(filepath.Dir(path))
}

// mkdirSync makes a directory, and its parent if need be, so that both survive a crash.
func mkdirSync(path string) error {
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	parent := filepath.Dir(path)
	return errors.Join(fsync.Dir(parent), fsync.Dir(filepath.Dir(parent)))
}
