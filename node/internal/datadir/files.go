package datadir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/shard/disk"
)

// The modes of what this package creates, before the umask.
const (
	dirMode  = 0o755
	fileMode = 0o666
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
	return disk.WriteFile(d.fsys, filepath.Join(d.path, name), append(sum, body...), fileMode)
}

// TakeKept returns what KeepForNextStart wrote, or nil if there is no such file. The content must not count twice, so
// the file is durably deleted first, also if it is damaged.
func (d *Dir) TakeKept(name string) (*KeptFile, error) {
	path := filepath.Join(d.path, name)
	info, err := d.fsys.Stat(path)
	if err != nil {
		return nil, nil // most stops leave nothing
	}
	raw, err := disk.ReadFile(d.fsys, path)
	err = errors.Join(err, d.fsys.Remove(path), d.fsys.SyncDir(filepath.Dir(path)))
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
