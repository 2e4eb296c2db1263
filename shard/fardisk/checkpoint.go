package fardisk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/carillon-timers/carillon/shard/disk"
)

const (
	catalogName   = "CATALOG"
	catalogFormat = 1

	manifestPrefix = "MANIFEST-"
)

// catalog describes a checkpoint. Its file has a line with the CRC-32C of the rest, in hexadecimal, and then JSON.
type catalog struct {
	Format int               `json:"format"`
	Tables map[string]int64  `json:"tables"` // the size of each
	Files  map[string][]byte `json:"files"`  // the content of Pebble's other files
}

// manifest is the file in which Pebble lists its tables.
type manifest struct {
	name    string
	content []byte
}

// checkpoint is a checkpoint in the making.
type checkpoint struct {
	dir     string
	tables  map[string]int64
	linkErr error // the result of the last link
}

// Checkpoint implements farstore.Store.
func (s *store) Checkpoint(dir string) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()

	if _, err := s.files.disk.Stat(dir); err == nil {
		return fmt.Errorf("make checkpoint %s: %w", dir, fs.ErrExist)
	}
	err := s.health.classify(s.writeCheckpoint(dir))
	if err != nil {
		_ = s.files.disk.RemoveAll(dir)
		return fmt.Errorf("make checkpoint %s: %w", dir, err)
	}
	return nil
}

func (s *store) writeCheckpoint(dir string) error {
	memory := s.files.FS
	if err := disk.MkdirAll(s.owner.fsys, dir, dirMode); err != nil {
		return err
	}
	s.files.checkpoint = &checkpoint{dir: dir, tables: map[string]int64{}}
	defer memory.RemoveAll(checkpointDir)
	if err := s.db.Checkpoint(checkpointDir); err != nil {
		return err
	}

	content := catalog{Format: catalogFormat, Tables: s.files.checkpoint.tables, Files: map[string][]byte{}}
	names, err := memory.List(checkpointDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			continue // a write-ahead log, which is empty
		}
		content.Files[name], err = s.files.readCheckpointed(name)
		if err != nil {
			return err
		}
	}
	body, err := json.Marshal(content)
	if err != nil {
		return err
	}
	file := append(checksumLine(body), body...)
	if err := writeFile(s.files.disk, filepath.Join(dir, catalogName), bytes.NewReader(file)); err != nil {
		return err
	}
	return s.owner.fsys.SyncDir(dir)
}

// readCheckpointed returns the content of a small file in Pebble's checkpoint.
//
// Pebble copies as much of the MANIFEST as it has written itself, so nothing of one that it was opened with. It begins
// another MANIFEST with its first change to the tables. Until then, the restored one describes the store.
func (f *files) readCheckpointed(name string) ([]byte, error) {
	if name == f.restoredManifest.name {
		return f.restoredManifest.content, nil
	}
	return readFile(f.FS, path.Join(checkpointDir, name))
}

func checksumLine(body []byte) []byte {
	return fmt.Appendf(nil, "%08x\n", crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
}

// restore fills an empty file system from a checkpoint. It syncs no directory, since a live store need not last.
func (f *files) restore(dir string) error {
	content, err := f.readCatalog(filepath.Join(dir, catalogName))
	if err != nil {
		return err
	}
	f.restoredFrom = dir
	if err := f.FS.MkdirAll(liveDir, dirMode); err != nil {
		return err
	}
	for name, data := range content.Files {
		if strings.HasPrefix(name, manifestPrefix) {
			// A copy, because under the race detector Pebble's file system scrambles what it is given to write.
			f.restoredManifest = manifest{name: name, content: bytes.Clone(data)}
		}
		if err := writeFile(f.FS, path.Join(liveDir, name), bytes.NewReader(data)); err != nil {
			return err
		}
	}
	for name, size := range content.Tables {
		if !isTable(name) || filepath.Base(name) != name {
			return f.health.damaged(fmt.Errorf("catalog lists %q, expected a table such as 000012.sst", name))
		}
		if err := f.linkOrCopy(filepath.Join(dir, name), f.onDisk(name), size); err != nil {
			return err
		}
		f.addTable(name, size)
	}
	return nil
}

func (f *files) readCatalog(name string) (catalog, error) {
	file, err := readFile(f.disk, name)
	if err != nil {
		return catalog{}, f.health.classifyRead(err)
	}
	_, body, _ := bytes.Cut(file, []byte("\n"))
	if !bytes.HasPrefix(file, checksumLine(body)) || len(body) == 0 {
		return catalog{}, f.health.damaged(fmt.Errorf("%s does not match its checksum", name))
	}
	var content catalog
	if err := json.Unmarshal(body, &content); err != nil {
		return catalog{}, fmt.Errorf("parse %s: %w", name, err)
	}
	if content.Format != catalogFormat {
		return catalog{}, fmt.Errorf("%s has format %d, expected %d", name, content.Format, catalogFormat)
	}
	return content, nil
}
