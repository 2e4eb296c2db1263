package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/segment"
)

// StartEmptyAdvice tells the operator what to do with a node whose data directory cannot be used any more.
const StartEmptyAdvice = "start the node with an empty data directory, and the other nodes restore its replicas " +
	"(while some of them run older versions, it also needs a new ID)"

// Dir is an open, locked data directory. It is safe for concurrent use.
type Dir struct {
	fsys     disk.FS      // set before sharing
	path     string       // set before sharing
	lock     disk.File    // set before sharing
	segments *segment.Log // nil with bolt; set by OpenLog before sharing

	// opened has a key for each group that MarkOpened was called for, also before that is on disk.
	opened sync.Map

	mu     sync.Mutex             // held while node.json is written
	record atomic.Pointer[Record] // written under mu
}

// Open locks a data directory for this process and checks that it belongs to the node. An empty or missing directory
// gets a new disk UUID.
func Open(fsys disk.FS, path, nodeID string) (*Dir, error) {
	if err := disk.MkdirAll(fsys, path, dirMode); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	lock, err := lockDir(fsys, path)
	if err != nil {
		return nil, err
	}
	d := &Dir{fsys: fsys, path: path, lock: lock}
	if err := d.load(nodeID); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// Close releases the lock. Call CloseLog first.
func (d *Dir) Close() error { return d.lock.Close() }

// Record returns the current content of node.json. It never waits.
func (d *Dir) Record() *Record { return d.record.Load() }

// lockDir opens the lock file, and locks it if it is a file of the operating system. No other process sees any other.
func lockDir(fsys disk.FS, path string) (disk.File, error) {
	lock, err := fsys.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if ofSystem, ok := lock.(*os.File); ok {
		err = syscall.Flock(int(ofSystem.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	}
	switch {
	case err == nil:
		return lock, nil
	case errors.Is(err, syscall.EWOULDBLOCK):
		err = fmt.Errorf("data directory %s is in use by another process", path)
	default:
		err = fmt.Errorf("lock data directory %s: %w", path, err)
	}
	return nil, errors.Join(err, lock.Close())
}

// load reads node.json, and records what has happened to the directory since the last run.
func (d *Dir) load(nodeID string) error {
	record, err := readRecord(d.fsys, d.recordPath())
	if errors.Is(err, fs.ErrNotExist) {
		return d.create(nodeID)
	}
	if err != nil {
		return err
	}
	if record.NodeID != nodeID {
		return fmt.Errorf("data directory %s belongs to node %q, not to %q", d.path, record.NodeID, nodeID)
	}
	d.record.Store(record)
	anyLost, err := d.findLostLogs(record)
	if err != nil {
		return err
	}
	identified := d.detectCopy(record)
	if !identified && !anyLost && record.Checksum != "" {
		return nil
	}
	// A full disk must not keep a node from starting, and the next start detects a copy again. But it would not find a
	// lost log again, because by then the replica has made a new one.
	if err := writeRecord(d.fsys, d.recordPath(), record); err != nil && anyLost {
		return fmt.Errorf("write %s: %w", d.recordPath(), err)
	}
	return nil
}

// create writes the first node.json. A directory that holds replicas without one has lost it.
func (d *Dir) create(nodeID string) error {
	for _, name := range []string{MetadataDir, ShardsDir} {
		if _, err := d.fsys.Stat(filepath.Join(d.path, name)); err == nil {
			return fmt.Errorf("data directory %s holds %s but no %s, so the node that it belongs to is unknown",
				d.path, name, RecordFile)
		}
	}
	record := &Record{
		Format:   FormatSharedLog,
		NodeID:   nodeID,
		DiskUUID: NewUUID(),
		LockFile: d.identifyLock(),
		Replicas: map[int]Phase{},
	}
	d.record.Store(record)
	return writeRecord(d.fsys, d.recordPath(), record)
}

// findLostLogs looks for replicas that may have voted and whose log is gone. It marks them as lost if other nodes can
// restore them. Otherwise it refuses the directory.
func (d *Dir) findLostLogs(record *Record) (anyLost bool, err error) {
	for _, group := range record.OpenedGroups() {
		if group >= metadata.MaxShards && group != metadata.Group {
			return false, fmt.Errorf("%s is damaged: replica %d", RecordFile, int32(group))
		}
		_, err := d.fsys.Stat(d.LogFile(group))
		switch {
		case errors.Is(err, fs.ErrNotExist) && record.CanRestoreFromPeers():
			record.markLost(group)
			anyLost = true
		case err != nil:
			replica := GroupName(group)
			if group == metadata.Group {
				replica = "the metadata group"
			}
			return false, fmt.Errorf("%s is recorded in %s but %s is missing: the node could vote twice in one term; %s",
				replica, RecordFile, d.LogFile(group), StartEmptyAdvice)
		}
	}
	return anyLost, nil
}

// update changes a copy of the record, writes it, and only then publishes it. If nothing changes, nothing is written.
func (d *Dir) update(change func(next *Record)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.Record().clone()
	change(next)
	if reflect.DeepEqual(d.Record(), next) {
		return nil
	}
	// A node whose data directory was deleted keeps running, so that a backup can save its timers.
	if err := writeRecord(d.fsys, d.recordPath(), next); err != nil && !d.detached() {
		return fmt.Errorf("write %s: %w", RecordFile, err)
	}
	d.record.Store(next)
	return nil
}
