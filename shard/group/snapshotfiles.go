package group

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/fsync"
)

const (
	// snapshotsDir is where Raft keeps the snapshots of a group; damagedSuffix is behind the name of a directory of
	// damaged ones, receivedDir is where one is put that is on its way from another node.
	snapshotsDir  = "snapshots"
	damagedSuffix = ".damaged"
	receivedDir   = "received"
	// Raft writes metaFile and stateFile into a directory with tmpSuffix behind its name, which it takes away at the
	// end.
	metaFile  = "meta.json"
	stateFile = "state.bin"
	tmpSuffix = ".tmp"
	// sumFile lies beside metaFile and has its checksum: Raft has one of the state alone.
	sumFile = "meta.sum"
)

// castagnoli is the polynomial of the checksums.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// snapshotFiles is Raft's store of snapshots, but believes no meta.json whose checksum is wrong, or that says another
// term or index than the name of its directory. A snapshot of a version that wrote no checksum is given one when it is
// opened.
type snapshotFiles struct {
	stepLog
	files  *raft.FileSnapshotStore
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

// OpenSnapshots opens the snapshots of a Raft group in a directory, of which so many are kept, and removes what a crash
// has left over. log is the group's.
func OpenSnapshots(dir string, retain int, log raft.LogStore, logger hclog.Logger) (raft.SnapshotStore, error) {
	s := &snapshotFiles{
		dir:       filepath.Join(dir, snapshotsDir),
		retain:    retain,
		log:       log,
		receiving: func(bool) {},
		readers:   map[string]int{},
		obsolete:  map[string]bool{},
	}
	err := s.tidy(dir)
	if err == nil {
		err = fsync.MkdirAll(s.dir, 0o755) // Raft would make it without a flush
	}
	if err == nil {
		// Raft gets no limit on how many to keep: it would count damaged ones among the newest.
		s.files, err = raft.NewFileSnapshotStoreWithLogger(dir, math.MaxInt32, logger)
	}
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return s, nil
}

// tidy removes snapshots that were not finished. One that had come whole from another node when the damaged ones had
// just been put aside takes their place.
func (s *snapshotFiles) tidy(dir string) error {
	received := filepath.Join(dir, receivedDir)
	if _, err := os.Stat(s.dir); errors.Is(err, fs.ErrNotExist) {
		err := fsync.Rename(filepath.Join(received, snapshotsDir), s.dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	unfinished, err := filepath.Glob(filepath.Join(s.dir, "*"+tmpSuffix))
	for _, path := range append(unfinished, received) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return errors.Join(err, stripDamaged(dir))
}

// Create implements raft.SnapshotStore.
func (s *snapshotFiles) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64,
	t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.files.Create(version, index, term, c, configurationIndex, t)
	if err != nil {
		return nil, err
	}
	meta := &raft.SnapshotMeta{
		Version:            version,
		ID:                 sink.ID(),
		Index:              index,
		Term:               term,
		Configuration:      c,
		ConfigurationIndex: configurationIndex,
	}
	own := &fileSink{SnapshotSink: sink, s: s, dir: filepath.Join(s.dir, sink.ID()+tmpSuffix)}
	// This also makes the names of metaFile and stateFile durable. Raft has created both, and flushes only their content.
	if err := writeSum(own.dir, meta); err != nil {
		return nil, errors.Join(err, own.Cancel())
	}
	return own, nil
}

// reap removes all snapshots but the newest so many. One that is open, as while it is sent, goes when it is closed.
func (s *snapshotFiles) reap(keep int) error {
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
func (s *snapshotFiles) remove(id string) error {
	err := os.RemoveAll(filepath.Join(s.dir, id))
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.obsolete, id)
	return err
}

// pin keeps a snapshot from being removed until unpin is called.
func (s *snapshotFiles) pin(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.obsolete[id] {
		return fmt.Errorf("snapshot %s has been replaced by a newer one", id)
	}
	s.readers[id]++
	return nil
}

func (s *snapshotFiles) unpin(id string) error {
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
func (s *snapshotFiles) List() ([]*raft.SnapshotMeta, error) {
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
		if meta, err := s.meta(named.ID); err == nil {
			all[i] = meta
		}
	}
	return all[:keep], nil
}

// all lists what the names of the directories say, the newest first.
func (s *snapshotFiles) all() ([]*raft.SnapshotMeta, error) {
	entries, err := os.ReadDir(s.dir)
	var all []*raft.SnapshotMeta
	for _, entry := range entries {
		if named, ok := snapshotNamed(entry.Name()); ok && entry.IsDir() {
			all = append(all, named)
		}
	}
	slices.SortFunc(all, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return all, err
}

// snapshotNamed reads the name that Raft gives to the directory of a snapshot: term, index and milliseconds.
func snapshotNamed(name string) (*raft.SnapshotMeta, bool) {
	m := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: name}
	var millis uint64
	_, err := fmt.Sscanf(name, "%d-%d-%d", &m.Term, &m.Index, &millis)
	return m, err == nil && name == fmt.Sprintf("%d-%d-%d", m.Term, m.Index, millis)
}

// Open implements raft.SnapshotStore. The reader is an *openSnapshot, and the size is that of all which it gives.
func (s *snapshotFiles) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if err := s.pin(id); err != nil {
		return nil, nil, err
	}
	o, err := s.openPinned(id)
	if err != nil {
		return nil, nil, errors.Join(err, s.unpin(id))
	}
	meta := *o.meta
	if len(o.files) > 0 {
		o.packer, meta.Size = newPacker(o.attachedDir(), o.files, o.state, o.meta.Size)
		o.packer.stepLog = s.stepLog
	}
	return &meta, o, nil
}

func (s *snapshotFiles) openPinned(id string) (*openSnapshot, error) {
	meta, err := s.meta(id)
	if err != nil {
		return nil, err
	}
	files, err := checkAttached(filepath.Join(s.dir, id))
	if err != nil {
		return nil, err
	}
	_, state, err := s.files.Open(id) // this verifies its checksum
	if err != nil {
		return nil, err
	}
	return &openSnapshot{s: s, meta: meta, state: state, files: files}, nil
}

// openSnapshot reads a snapshot as it is sent. A restore takes the state from it instead.
type openSnapshot struct {
	s *snapshotFiles
	// meta has the size of the state.
	meta  *raft.SnapshotMeta
	state io.ReadCloser
	// files and packer are nil if nothing is attached.
	files  fileList
	packer *packer
	closed bool
}

func (o *openSnapshot) dir() string { return filepath.Join(o.s.dir, o.meta.ID) }

func (o *openSnapshot) attachedDir() string { return filepath.Join(o.dir(), attachedDir) }

// Read implements io.Reader.
func (o *openSnapshot) Read(b []byte) (int, error) {
	if o.packer != nil {
		return o.packer.Read(b)
	}
	return o.state.Read(b)
}

// Close implements io.Closer. After a restore it is called twice.
func (o *openSnapshot) Close() (err error) {
	if o.closed {
		return nil
	}
	o.closed = true
	if o.packer != nil {
		err = o.packer.closeFile()
	}
	return errors.Join(err, o.state.Close(), o.s.unpin(o.meta.ID))
}

// meta reads and checks what is known of a snapshot.
func (s *snapshotFiles) meta(id string) (*raft.SnapshotMeta, error) {
	snapshotDir := filepath.Join(s.dir, id)
	raw, err := os.ReadFile(filepath.Join(snapshotDir, metaFile))
	if err != nil {
		return nil, err
	}
	meta := &raft.SnapshotMeta{}
	if err := json.Unmarshal(raw, meta); err != nil {
		return nil, fmt.Errorf("%s: %w", metaFile, err)
	}
	named, ok := snapshotNamed(id)
	if !ok || meta.ID != id || meta.Term != named.Term || meta.Index != named.Index || meta.Version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("%s says version %d, ID %q, term %d and index %d", metaFile, meta.Version, meta.ID, meta.Term, meta.Index)
	}
	if state, err := os.Stat(filepath.Join(snapshotDir, stateFile)); err != nil {
		return nil, err
	} else if state.Size() != meta.Size {
		return nil, fmt.Errorf("%s says %d bytes, the state has %d", metaFile, meta.Size, state.Size())
	}
	sum, err := os.ReadFile(filepath.Join(snapshotDir, sumFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		_ = writeSum(snapshotDir, meta) // if the disk is full, the next start does it
	case err != nil:
		return nil, err
	case string(sum) != sumOf(meta):
		return nil, fmt.Errorf("%s has a wrong checksum", metaFile)
	}
	return meta, nil
}

// sumOf is the checksum of all that is known of a snapshot when it is begun. What is known only at its end are the
// length and the checksum of the state.
func sumOf(m *raft.SnapshotMeta) string {
	b := fmt.Appendf(nil, "%d %s %d %d %d", m.Version, m.ID, m.Index, m.Term, m.ConfigurationIndex)
	for _, server := range m.Configuration.Servers {
		b = fmt.Appendf(b, " %d %q %q", server.Suffrage, server.ID, server.Address)
	}
	return fmt.Sprintf("%08x\n", crc32.Checksum(b, castagnoli))
}

// writeSum writes all of it or nothing, and flushes the snapshot's directory.
func writeSum(snapshotDir string, meta *raft.SnapshotMeta) error {
	return fsync.WriteFile(filepath.Join(snapshotDir, sumFile), []byte(sumOf(meta)), 0o666)
}
