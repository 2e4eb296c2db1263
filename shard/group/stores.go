package group

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group/snapstore"
)

// Stores are what a replica keeps on disk.
type Stores struct {
	Log    raft.LogStore
	Stable raft.StableStore
	// Snapshots are files under Config.Dir if it is nil.
	Snapshots raft.SnapshotStore
	// Close is called once, after the last use; nil for nothing to do.
	Close func() error
}

func (s *Stores) close() error {
	if s.Close == nil {
		return nil
	}
	return s.Close()
}

const (
	boltFile = "raft.db"
	// boltWait is how long opening waits for the file's lock: another process, or a replica that has not closed yet.
	boltWait = time.Second
)

// DamagedError says that the files of a replica cannot be read. One whose log is damaged has forgotten what it
// promised: it must not vote before the others have told what that may have been. One of whose files the snapshots
// alone are damaged needs one of another replica: see ReceiveSnapshot.
type DamagedError struct {
	Path  string
	Cause error
	// Snapshots is true if it is they alone.
	Snapshots bool
}

func (e *DamagedError) Error() string { return fmt.Sprintf("%s is damaged: %v", e.Path, e.Cause) }

func (e *DamagedError) Unwrap() error { return e.Cause }

// openStores opens what is not given: the bolt log and the snapshots, under Config.Dir.
func openStores(fsys disk.FS, c Config, given *Stores) (s *Stores, err error) {
	if given == nil {
		given, err = boltStores(c)
		if err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				err = errors.Join(err, given.close())
			}
		}()
	}
	all := *given
	if all.Snapshots == nil {
		all.Snapshots, err = snapstore.Open(fsys, c.Dir, c.SnapshotRetain, all.Log)
	}
	return &all, err
}

func boltStores(c Config) (*Stores, error) {
	if c.Dir == "" {
		return nil, &InvalidError{"dir", `""`, "must not be empty"}
	}
	if err := disk.MkdirAll(disk.OS, c.Dir, 0o750); err != nil {
		return nil, err
	}
	bolt, err := openBoltLog(filepath.Join(c.Dir, boltFile))
	if err != nil {
		return nil, err
	}
	if err := disk.OS.SyncDir(c.Dir); err != nil { // bbolt flushes a new file, but not its name
		return nil, errors.Join(err, bolt.close())
	}
	return &Stores{Log: bolt, Stable: bolt, Close: bolt.close}, nil
}

// OpenBolt opens a Raft group's log and reads it. bbolt panics on some damage and faults where the file or the disk
// does not give a page; both become an error here.
func OpenBolt(path string) (store *BoltStore, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			if store != nil {
				_ = store.Close() // else its lock would keep the file from being opened again
			}
			store, err = nil, classifyOpenError(path, describePanic(p))
		}
	}()
	if err := walkBolt(path); err != nil {
		return nil, classifyOpenError(path, err)
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout: boltWait,
			// The free list is rebuilt when the file is opened instead of being written with each commit.
			NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		},
	})
	if err != nil {
		return nil, classifyOpenError(path, err)
	}
	store = &BoltStore{bolt}
	if err := store.check(); err != nil {
		return nil, errors.Join(classifyOpenError(path, err), store.Close())
	}
	return store, nil
}

// classifyOpenError is the error of a file that cannot be used: a *DamagedError, unless it is open elsewhere, or the
// system does not let it be read or written. That may pass.
func classifyOpenError(path string, cause error) error {
	if errors.Is(cause, bolterrors.ErrTimeout) {
		return fmt.Errorf("open %s: it is open already, here or in another process: %w", path, cause)
	}
	var system syscall.Errno
	if !errors.As(cause, &system) {
		// In memory, where bbolt reads it, a page that the disk does not give looks like one that is not there.
		err := readThrough(path)
		if !errors.As(err, &system) {
			return &DamagedError{Path: path, Cause: cause}
		}
		cause = err
	}
	return fmt.Errorf("open the log %s: %w", path, cause)
}

func readThrough(path string) error {
	file, err := disk.Open(disk.OS, path)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, file)
	return errors.Join(err, file.Close())
}

// describePanic says what a panic of bbolt means.
func describePanic(p any) error {
	if _, ok := p.(runtime.Error); ok {
		return errors.New("pages are missing, or do not hold what was written")
	}
	return fmt.Errorf("pages do not hold what was written: %v", p)
}

// walkBolt visits all keys of the file, if there is one. bbolt, opened for writing, visits all pages in a goroutine of
// its own, where a damaged one would end the process; here it is a panic or a fault of this goroutine.
func walkBolt(path string) (err error) {
	info, err := disk.OS.Stat(path)
	if errors.Is(err, os.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: boltWait})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(func(tx *bbolt.Tx) error {
		if info.Size() < tx.Size() { // what is missing may be free pages, which nobody visits
			return fmt.Errorf("it has %d of %d bytes", info.Size(), tx.Size())
		}
		return tx.ForEach(func(_ []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(_, _ []byte) error { return nil })
		})
	})
}
