package snapstore

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

// A state that is too large to be written again for each snapshot keeps most of itself in files that never change, and
// attaches hard links of them to its snapshots. Nothing here reads those files, but to send them (stream.go).

const (
	// attachedDir lies beside stateFile and has the attached files; listFile has their names and sizes.
	attachedDir = "attached"
	listFile    = "attached.list"
	// maxNameBytes bounds the name of an attached file, maxListBytes the list: that is some 400,000 files.
	maxNameBytes = 255
	maxListBytes = 16 << 20
)

// AttachedDirOf returns the directory of the files that are attached to the snapshot with a state file, once it has
// checked their names and sizes; "" if the snapshot has none.
func AttachedDirOf(statePath string) (string, error) {
	snapshotDir := filepath.Dir(statePath)
	files, err := checkAttached(disk.OS, snapshotDir)
	if err != nil || len(files) == 0 {
		return "", err
	}
	return filepath.Join(snapshotDir, attachedDir), nil
}

// attachedFile is a file of a snapshot.
type attachedFile struct {
	Name string `json:"name"`
	Size int64  `json:"size"`
}

// fileList has the attached files of a snapshot, sorted by name.
type fileList []attachedFile

func (l fileList) bytes() (sum int64) {
	for _, file := range l {
		sum += file.Size
	}
	return sum
}

// encode returns the list as JSON, followed by the checksum of that.
func (l fileList) encode() []byte {
	raw, _ := json.Marshal(l) // strings and numbers cannot fail
	return binary.LittleEndian.AppendUint32(raw, crc32.Checksum(raw, castagnoli))
}

func decodeList(raw []byte) (fileList, error) {
	end := len(raw) - crc32.Size
	if end < 0 || binary.LittleEndian.Uint32(raw[end:]) != crc32.Checksum(raw[:end], castagnoli) {
		return nil, errors.New("the list of attached files has a wrong checksum")
	}
	var list fileList
	if err := json.Unmarshal(raw[:end], &list); err != nil {
		return nil, fmt.Errorf("the list of attached files: %w", err)
	}
	return list, list.validate()
}

// validate keeps a name from reaching out of its directory, and the sum of the sizes from overflowing.
func (l fileList) validate() error {
	const maxBytes = 1 << 60
	if len(l) == 0 {
		return errors.New("the list of attached files is empty")
	}
	var sum int64
	for i, file := range l {
		switch {
		case !isPlainName(file.Name):
			return fmt.Errorf("invalid name %q of an attached file: expected 1 to %d letters, digits and \"._-\", "+
				"and no dot at the start", file.Name, maxNameBytes)
		case i > 0 && file.Name <= l[i-1].Name:
			return fmt.Errorf("attached file %q is listed after %q: expected ascending names", file.Name, l[i-1].Name)
		case file.Size < 0 || file.Size > maxBytes-sum:
			return fmt.Errorf("invalid size %d of attached file %q: expected 0 to %d", file.Size, file.Name, maxBytes-sum)
		}
		sum += file.Size
	}
	return nil
}

func isPlainName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	return name != "" && len(name) <= maxNameBytes && name[0] != '.' && strings.Trim(name, allowed) == ""
}

// Attach gives files to the snapshot that is being written to a sink. It calls link with a directory that does not
// exist, and link may leave it so. Otherwise link puts plain files there, which are durable and never change. Attach
// returns the bytes of those files, and how many of them are copies, to which the state has no link.
//
// The sink of any other store than a Store has no place for files, and a snapshot without them would lose what they
// hold. Then link gets a temporary directory on fsys, and Attach fails if a file appears there.
func Attach(fsys disk.FS, sink raft.SnapshotSink, link func(dir string) error) (bytes, copied int64, err error) {
	own, ok := sink.(*fileSink)
	if !ok {
		return 0, 0, refuseFiles(fsys, sink, link)
	}
	files, err := attach(fsys, link, own.dir)
	if err != nil || len(files) == 0 {
		return 0, 0, err
	}
	own.store.step("attached")
	bytes, copied = attachedBytes(fsys, own.dir, files)
	return bytes, copied, nil
}

// refuseFiles fails if link attaches any file.
func refuseFiles(fsys disk.FS, sink raft.SnapshotSink, link func(dir string) error) error {
	scratch := filepath.Join(os.TempDir(), "carillon-snapshot-"+rand.Text())
	if err := disk.MkdirAll(fsys, scratch, 0o700); err != nil {
		return err
	}
	files, err := attach(fsys, link, scratch)
	if len(files) > 0 {
		err = fmt.Errorf("the snapshot is written to a %T: expected a store that keeps files", sink)
	}
	return errors.Join(err, disk.RemoveAll(fsys, scratch))
}

// attach has a snapshot attach its files in a snapshot's directory, and records them.
func attach(fsys disk.FS, link func(dir string) error, snapshotDir string) (fileList, error) {
	dir := filepath.Join(snapshotDir, attachedDir)
	if err := link(dir); err != nil {
		return nil, err
	}
	entries, err := fsys.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case len(entries) == 0:
		return nil, fsys.Remove(dir)
	}
	list := make(fileList, len(entries))
	for i, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() {
			return nil, fmt.Errorf("attached file %q has mode %v: expected a plain file", entry.Name(), info.Mode())
		}
		list[i] = attachedFile{Name: entry.Name(), Size: info.Size()}
	}
	if err := list.validate(); err != nil {
		return nil, err
	}
	return list, writeList(fsys, snapshotDir, list)
}

// writeList makes the list durable, and the names of the files, which are all there.
func writeList(fsys disk.FS, snapshotDir string, list fileList) error {
	raw := list.encode()
	if len(raw) > maxListBytes {
		return fmt.Errorf("the list of %d attached files has %d bytes: expected at most %d",
			len(list), len(raw), maxListBytes)
	}
	if err := fsys.SyncDir(filepath.Join(snapshotDir, attachedDir)); err != nil {
		return err
	}
	return disk.WriteFile(fsys, filepath.Join(snapshotDir, listFile), raw, 0o666)
}

// readList returns the files that a snapshot should have; nil if it has none.
func readList(fsys disk.FS, snapshotDir string) (fileList, error) {
	raw, err := disk.ReadFile(fsys, filepath.Join(snapshotDir, listFile))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := fsys.Stat(filepath.Join(snapshotDir, attachedDir)); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return decodeList(raw)
}

// checkAttached is readList, but fails if a file is missing or has another size.
func checkAttached(fsys disk.FS, snapshotDir string) (fileList, error) {
	list, err := readList(fsys, snapshotDir)
	if err != nil {
		return nil, err
	}
	for _, file := range list {
		info, err := fsys.Stat(filepath.Join(snapshotDir, attachedDir, file.Name))
		if err != nil {
			return nil, err
		}
		if info.Size() != file.Size {
			return nil, fmt.Errorf("attached file %s has %d bytes: expected %d", file.Name, info.Size(), file.Size)
		}
	}
	return list, nil
}
