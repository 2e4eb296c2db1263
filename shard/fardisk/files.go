package fardisk

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The directories that Pebble sees.
const (
	liveDir       = "/live"
	checkpointDir = "/checkpoint"
)

const tableSuffix = ".sst"

// files is the file system that Pebble gets for one store. Tables are on disk, and all else is in memory.
type files struct {
	vfs.FS // the memory

	disk   fileSystem
	dir    string // of the tables, on disk
	health *health
	// discarded fails further writes, so that a closing store need not wait for the end of a compaction.
	discarded atomic.Bool
	// checkpoint is the checkpoint that is being made. Only the goroutine that makes it uses checkpointDir.
	checkpoint *checkpoint
	// restoredFrom is the checkpoint which the store was opened from, if any. Both are set before sharing.
	restoredFrom     string
	restoredManifest manifest

	mu sync.Mutex // never held during I/O
	// What follows is guarded by mu.
	sizes map[string]int64 // of the tables in dir, by base name
	total int64
}

func newFiles(disk fileSystem, dir string, health *health) *files {
	return &files{FS: vfs.NewMem(), disk: disk, dir: dir, health: health, sizes: map[string]int64{}}
}

func isTable(name string) bool { return strings.HasSuffix(name, tableSuffix) }

func (f *files) onDisk(name string) string { return filepath.Join(f.dir, path.Base(name)) }

// pathToShow names a table in an error. A checkpoint that has it is preferred, since it outlasts the store's directory.
func (f *files) pathToShow(name string) string {
	if f.restoredFrom != "" {
		inCheckpoint := filepath.Join(f.restoredFrom, path.Base(name))
		if _, err := f.disk.Stat(inCheckpoint); err == nil {
			return inCheckpoint
		}
	}
	return f.onDisk(name)
}

func (f *files) diskBytes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.total
}

func (f *files) sizeOf(name string) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sizes[path.Base(name)]
}

func (f *files) addTable(name string, size int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total += size - f.sizes[path.Base(name)]
	f.sizes[path.Base(name)] = size
}

func (f *files) forgetTable(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total -= f.sizes[path.Base(name)]
	delete(f.sizes, path.Base(name))
}

// Create implements vfs.FS.
func (f *files) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !isTable(name) {
		return f.FS.Create(name, category)
	}
	if path.Dir(name) == checkpointDir {
		// Pebble wants to copy a table because Link has failed, which has tried that already.
		return nil, f.checkpoint.linkErr
	}
	file, err := f.disk.Create(f.onDisk(name), category)
	if err != nil {
		return nil, err
	}
	return &tableFile{File: file, files: f, name: name}, nil
}

// Open implements vfs.FS.
func (f *files) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if !isTable(name) {
		return f.FS.Open(name, options...)
	}
	file, err := f.disk.Open(f.onDisk(name), options...)
	if err != nil {
		return nil, f.health.classifyRead(err)
	}
	return &tableFile{File: file, files: f, name: name}, nil
}

// Link implements vfs.FS. Pebble links a table to ingest it, and to add it to a checkpoint.
func (f *files) Link(from, to string) error {
	if !isTable(from) {
		return f.FS.Link(from, to)
	}
	size := f.sizeOf(from)
	if path.Dir(to) == checkpointDir {
		name := path.Base(to)
		f.checkpoint.tables[name] = size
		f.checkpoint.linkErr = f.linkOrCopy(f.onDisk(from), filepath.Join(f.checkpoint.dir, name), size)
		return f.checkpoint.linkErr
	}
	if err := f.linkOrCopy(f.onDisk(from), f.onDisk(to), size); err != nil {
		return err
	}
	f.addTable(to, size)
	return nil
}

// Remove implements vfs.FS.
func (f *files) Remove(name string) error {
	if !isTable(name) {
		return f.FS.Remove(name)
	}
	defer f.forgetTable(name)
	return f.disk.Remove(f.onDisk(name))
}

// Stat implements vfs.FS.
func (f *files) Stat(name string) (vfs.FileInfo, error) {
	if !isTable(name) {
		return f.FS.Stat(name)
	}
	return f.disk.Stat(f.onDisk(name))
}

// List implements vfs.FS.
func (f *files) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	if err != nil || dir != liveDir {
		return names, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.AppendSeq(names, maps.Keys(f.sizes)), nil
}

// GetDiskUsage implements vfs.FS. Pebble makes smaller compactions on a disk that is nearly full.
func (f *files) GetDiskUsage(string) (vfs.DiskUsage, error) { return f.disk.GetDiskUsage(f.dir) }

// linkOrCopy gives a table on disk a second name there. A copy is synced; the table itself was when it was written.
func (f *files) linkOrCopy(from, to string, size int64) error {
	info, err := f.disk.Stat(from)
	if err != nil {
		return f.health.classifyRead(err)
	}
	if info.Size() != size {
		return f.health.damaged(fmt.Errorf("table %s has %d bytes, expected %d", from, info.Size(), size))
	}
	if err := f.disk.Link(from, to); err == nil {
		return nil
	}
	source, err := f.disk.Open(from, vfs.SequentialReadsOption)
	if err != nil {
		return f.health.classifyRead(err)
	}
	defer source.Close()
	return writeFile(f.disk, to, io.NewSectionReader(&tableFile{File: source, files: f, name: from}, 0, size))
}

// writeFile writes and syncs a new file, or leaves none.
func writeFile(fs fileSystem, name string, content io.Reader) error {
	file, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: syncBytes, NoSyncOnClose: true})
	_, err = io.Copy(file, content)
	if err == nil {
		err = file.Sync()
	}
	err = errors.Join(err, file.Close())
	if err != nil {
		_ = fs.Remove(name)
	}
	return err
}

func readFile(fs fileSystem, name string) ([]byte, error) {
	file, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(file)
}

// tableFile is a table on disk that is open either for reading or for writing.
type tableFile struct {
	vfs.File
	files   *files
	name    string
	written int64
}

func (t *tableFile) ReadAt(buffer []byte, offset int64) (int, error) {
	n, err := t.File.ReadAt(buffer, offset)
	if err != nil {
		return n, t.files.health.classifyRead(fmt.Errorf("read table %s at %d: %w", t.files.pathToShow(t.name), offset, err))
	}
	return n, nil
}

func (t *tableFile) Write(data []byte) (int, error) {
	if t.files.discarded.Load() {
		return 0, errClosed
	}
	n, err := t.File.Write(data)
	t.written += int64(n)
	return n, err
}

func (t *tableFile) Close() error {
	if t.written > 0 {
		t.files.addTable(t.name, t.written)
	}
	return t.File.Close()
}
