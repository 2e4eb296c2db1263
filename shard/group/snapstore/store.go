package snapstore

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

const (
	// snapshotsDir has the snapshots of a group; damagedSuffix is behind the name of a directory of
	// damaged ones, receivedDir is where one is put that is on its way from another node.
	snapshotsDir  = "snapshots"
	damagedSuffix = ".damaged"
	receivedDir   = "received"
	// A snapshot is a directory with metaFile and stateFile. It has tmpSuffix behind its name until it is complete.
	metaFile  = "meta.json"
	stateFile = "state.bin"
	tmpSuffix = ".tmp"
	// sumFile lies beside metaFile and has its checksum: the one in metaFile covers the state alone.
	sumFile = "meta.sum"
)

// castagnoli is the polynomial of the checksums.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Store keeps snapshots in the format of Raft's FileSnapshotStore, which cannot be given a disk.FS. It believes no
// meta.json whose checksum is wrong, or that says another term or index than the name of its directory. A snapshot of a
// version that wrote no checksum is given one when it is opened.
type Store struct {
	stepLog
	fsys   disk.FS
	dir    string
	retain int
	// log is the group's; nil if it is not known.
	log raft.LogStore
	// receiving is told when attached files begin and end to come. Set before sharing.
	receiving func(bool)

	mu sync.Mutex
	// readers counts who has each snapshot open. obsolete are those that are being removed, or will be by their last
	// reader. Guarded by mu.
	readers  map[string]int
	obsolete map[string]bool
}

// Open opens the snapshots of a Raft group in a directory, of which so many are kept, and removes what a crash
// has left over. log is the group's.
func Open(fsys disk.FS, dir string, retain int, log raft.LogStore) (*Store, error) {
	s := &Store{
		fsys:      fsys,
		dir:       Dir(dir),
		retain:    retain,
		log:       log,
		receiving: func(bool) {},
		readers:   map[string]int{},
		obsolete:  map[string]bool{},
	}
	err := s.tidy(dir)
	if err == nil {
		err = disk.MkdirAll(fsys, s.dir, 0o755)
	}
	if err == nil {
		err = s.checkWritable()
	}
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return s, nil
}

// Dir is the directory that has the snapshots of the group in groupDir.
func Dir(groupDir string) string { return filepath.Join(groupDir, snapshotsDir) }

// Observe has the store log the steps of snapshots with attached files, and call receiving when such a snapshot begins
// and ends to arrive. Call it before the store is shared.
func (s *Store) Observe(log *slog.Logger, receiving func(bool)) {
	s.stepLog = stepLog{log: log}
	s.receiving = receiving
}

// checkWritable finds a directory with wrong permissions at the start, and not when the log has grown.
func (s *Store) checkWritable() error {
	path := filepath.Join(s.dir, "probe"+tmpSuffix)
	probe, err := createFlushing(s.fsys, path, 0o666)
	if err != nil {
		return err
	}
	probe.abandon()
	return s.fsys.Remove(path)
}

// tidy removes snapshots that were not finished. One that had come whole from another node when the damaged ones had
// just been put aside takes their place.
func (s *Store) tidy(dir string) error {
	received := filepath.Join(dir, receivedDir)
	if _, err := s.fsys.Stat(s.dir); errors.Is(err, fs.ErrNotExist) {
		err := disk.Rename(s.fsys, filepath.Join(received, snapshotsDir), s.dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	err := errors.Join(disk.RemoveAll(s.fsys, received), stripDamaged(s.fsys, dir))
	names, _ := disk.List(s.fsys, s.dir) // a new replica has no such directory
	for _, name := range names {
		if strings.HasSuffix(name, tmpSuffix) {
			err = errors.Join(err, disk.RemoveAll(s.fsys, filepath.Join(s.dir, name)))
		}
	}
	return err
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	meta, err := raftlib.NewSnapshotMeta(version, index, term, c, configurationIndex, t)
	if err != nil {
		return nil, err
	}
	sink, err := newFileSink(s, storedMeta{SnapshotMeta: *meta})
	if err != nil {
		return nil, err
	}
	return sink, nil
}

// reap removes all snapshots but the newest so many. One that is open, as while it is sent, goes when it is closed.
func (s *Store) reap(keep int) error {
	all, err := s.all()
	for _, old := range all[min(keep, len(all)):] {
		s.mu.Lock()
		unused := s.readers[old.ID] == 0 && !s.obsolete[old.ID]
		s.obsolete[old.ID] = true
		s.mu.Unlock()
		if unused {
			err = errors.Join(err, s.remove(old.ID))
		}
	}
	return err
}

// remove removes an obsolete snapshot that has no readers.
func (s *Store) remove(id string) error {
	err := disk.RemoveAll(s.fsys, filepath.Join(s.dir, id))
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.obsolete, id)
	return err
}

// pin keeps a snapshot from being removed until unpin is called.
func (s *Store) pin(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.obsolete[id] {
		return fmt.Errorf("snapshot %s has been replaced by a newer one", id)
	}
	s.readers[id]++
	return nil
}

func (s *Store) unpin(id string) error {
	s.mu.Lock()
	s.readers[id]--
	unused := s.readers[id] == 0
	if unused {
		delete(s.readers, id)
	}
	obsolete := s.obsolete[id]
	s.mu.Unlock()
	if unused && obsolete {
		return s.remove(id)
	}
	return nil
}

// List implements raft.SnapshotStore. Damaged ones are listed, too: Raft tries the next one when they cannot be opened.
// There is only the newest if the log does not reach up to it: whoever began with an older one would have forgotten
// what it has promised.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.all()
	if err != nil || len(all) == 0 {
		return nil, err
	}
	keep := min(s.retain, len(all))
	if s.log != nil {
		last, err := s.log.LastIndex()
		if err != nil {
			return nil, err
		}
		if last < all[0].Index {
			keep = 1
		}
	}
	for i, named := range all[:keep] {
		if meta, err := readMeta(s.fsys, filepath.Join(s.dir, named.ID)); err == nil {
			all[i] = &meta.SnapshotMeta
		}
	}
	return all[:keep], nil
}

// all lists what the names of the directories say, the newest first.
func (s *Store) all() ([]*raft.SnapshotMeta, error) {
	entries, err := s.fsys.ReadDir(s.dir)
	var all []*raft.SnapshotMeta
	for _, entry := range entries {
		if named, ok := raftlib.ParseSnapshotID(entry.Name()); ok && entry.IsDir() {
			all = append(all, named)
		}
	}
	slices.SortFunc(all, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return all, err
}

// Open implements raft.SnapshotStore. The reader is a *Reader, and the size is that of all which it gives.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.pin(id); err != nil {
		return nil, nil, err
	}
	o, err := s.openPinned(id)
	if err != nil {
		return nil, nil, errors.Join(err, s.unpin(id))
	}
	meta := *o.meta
	if len(o.files) > 0 {
		o.packer, meta.Size = newPacker(s.fsys, o.AttachedDir(), o.files, o.state, o.meta.Size)
		o.packer.stepLog = s.stepLog
	}
	return &meta, o, nil
}

func (s *Store) openPinned(id string) (*Reader, error) {
	meta, err := readMeta(s.fsys, filepath.Join(s.dir, id))
	if err != nil {
		return nil, err
	}
	files, err := checkAttached(s.fsys, filepath.Join(s.dir, id))
	if err != nil {
		return nil, err
	}
	file, err := disk.Open(s.fsys, filepath.Join(s.dir, id, stateFile))
	if err != nil {
		return nil, err
	}
	if err := meta.checkState(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Reader{store: s, meta: &meta.SnapshotMeta, file: file, state: bufio.NewReader(file), files: files}, nil
}

// Reader reads a snapshot as it is sent. A restore reads State instead.
type Reader struct {
	store *Store
	// meta has the size of the state.
	meta *raft.SnapshotMeta
	// state reads from file.
	state io.Reader
	file  disk.File
	// files and packer are nil if nothing is attached.
	files  fileList
	packer *packer
	closed bool
}

func (o *Reader) dir() string { return filepath.Join(o.store.dir, o.meta.ID) }

// Meta describes the snapshot. Its size is that of the state alone.
func (o *Reader) Meta() raft.SnapshotMeta { return *o.meta }

// State reads the state without the attached files. Use either State or Read.
func (o *Reader) State() io.Reader { return o.state }

// AttachedDir has the attached files until the Reader is closed. It is "" if there are none.
func (o *Reader) AttachedDir() string {
	if len(o.files) == 0 {
		return ""
	}
	return filepath.Join(o.dir(), attachedDir)
}

// AttachedBytes adds up the attached files, and those of them that the state has copied and not linked. Call it right
// after the state was restored from them.
func (o *Reader) AttachedBytes() (bytes, copied int64) {
	return attachedBytes(o.store.fsys, o.dir(), o.files)
}

// Read implements io.Reader.
func (o *Reader) Read(b []byte) (int, error) {
	if o.packer != nil {
		return o.packer.Read(b)
	}
	return o.state.Read(b)
}

// Close implements io.Closer. After a restore it is called twice.
func (o *Reader) Close() (err error) {
	if o.closed {
		return nil
	}
	o.closed = true
	if o.packer != nil {
		err = o.packer.closeFile()
	}
	return errors.Join(err, o.file.Close(), o.store.unpin(o.meta.ID))
}

// KeepNewest removes all snapshots but the newest, if that one can be read.
func (s *Store) KeepNewest() error {
	all, err := s.all()
	if err != nil || len(all) < 2 {
		return err
	}
	_, newest, err := s.Open(all[0].ID)
	if err != nil {
		return fmt.Errorf("check snapshot %s: %w", all[0].ID, err)
	}
	return errors.Join(newest.Close(), s.reap(1))
}
