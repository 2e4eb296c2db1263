package group

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/raftlib"
)

const (
	// boltCopySuffix is behind the name of a log's next file until that is complete.
	boltCopySuffix = ".new"
	// A log is copied in transactions of about boltCopyBytes, with boltCopyRest after each while it takes writes.
	boltCopyBytes = 1 << 20
	boltCopyRest  = 10 * time.Millisecond
)

// boltLog is a replica's BoltStore, whose file can be replaced while Raft runs. bbolt leaves deleted entries in its free
// pages, and only a new file is sure to have none.
type boltLog struct {
	path string // set before sharing
	// erased is true if no entry was deleted since the file was made by erase.
	erased atomic.Bool
	// stable is an index below which no entry was stored since the copy began. Raft stores from one goroutine.
	stable atomic.Uint64

	// mu is shared by the calls of the store, and is held alone to replace it. Keeping out I/O is its purpose.
	mu    sync.RWMutex
	store *BoltStore
}

// openBoltLog opens a log, and removes a copy that a crash has left.
func openBoltLog(path string) (*boltLog, error) {
	store, err := OpenBolt(path)
	if err != nil {
		return nil, err
	}
	if err := removeBoltCopy(path); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return &boltLog{path: path, store: store}, nil
}

func removeBoltCopy(path string) error {
	if err := disk.OS.Remove(path + boltCopySuffix); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// erase replaces the file by a copy of what it holds, unless nothing was deleted. Writes wait only while the last entries
// are copied. fail is told if it is not known which of the two files a restart would find.
func (l *boltLog) erase(ctx context.Context, fail func(error)) (err error) {
	if l.erased.Swap(true) {
		return nil
	}
	defer func() {
		if err != nil {
			l.erased.Store(false)
			err = errors.Join(fmt.Errorf("rewrite %s: %w", l.path, err), removeBoltCopy(l.path))
		}
	}()
	next, err := OpenBolt(l.path + boltCopySuffix)
	if err != nil {
		return err
	}
	unused := next
	defer func() { err = errors.Join(err, unused.Close()) }()

	l.mu.Lock() // no write is half done
	l.stable.Store(math.MaxUint64)
	l.mu.Unlock()
	err = copyEntries(next, l, func() error {
		select {
		case <-time.After(boltCopyRest):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.completeCopy(next); err != nil {
		return err
	}
	if err := disk.Rename(disk.OS, l.path+boltCopySuffix, l.path); err != nil {
		fail(&DiskError{Op: "erase", Cause: err})
		return errors.Join(err, l.store.Close()) // both files are equal, and neither takes another write
	}
	unused, l.store = l.store, next
	return nil
}

// completeCopy brings a copy up to date with the writes that were made beside it. Called with mu held alone.
func (l *boltLog) completeCopy(next *BoltStore) error {
	first, firstErr := l.store.FirstIndex()
	last, lastErr := l.store.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return err
	}
	if err := next.DeleteRange(0, max(first, 1)-1); err != nil {
		return err
	}
	if err := next.DeleteRange(min(l.stable.Load(), last+1), math.MaxUint64); err != nil {
		return err
	}
	if err := copyEntries(next, l.store, func() error { return nil }); err != nil {
		return err
	}
	for _, key := range raftlib.StableKeys() {
		value, err := l.store.Get([]byte(key))
		if err == nil {
			err = next.Set([]byte(key), value)
		}
		if err != nil && !raftlib.IsKeyNotFound(err) {
			return fmt.Errorf("copy %s: %w", key, err)
		}
	}
	return nil
}

// copyEntries appends the entries of a log that follow the last of its copy. rest is called after each transaction.
func copyEntries(to, from raft.LogStore, rest func() error) error {
	copied, copiedErr := to.LastIndex()
	first, firstErr := from.FirstIndex()
	last, lastErr := from.LastIndex()
	if err := errors.Join(copiedErr, firstErr, lastErr); err != nil {
		return err
	}
	for index := max(first, copied+1); index <= last; {
		var batch []*raft.Log
		for bytes := 0; index <= last && bytes < boltCopyBytes; index++ {
			entry := &raft.Log{}
			err := from.GetLog(index, entry)
			if errors.Is(err, raft.ErrLogNotFound) {
				continue // it has been cut meanwhile
			}
			if err != nil {
				return err
			}
			batch = append(batch, entry)
			bytes += len(entry.Data) + len(entry.Extensions)
		}
		if err := to.StoreLogs(batch); err != nil {
			return err
		}
		if err := rest(); err != nil {
			return err
		}
	}
	return nil
}

// FirstIndex implements raft.LogStore.
func (l *boltLog) FirstIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l *boltLog) LastIndex() (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.LastIndex()
}

// GetLog implements raft.LogStore.
func (l *boltLog) GetLog(index uint64, entry *raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.GetLog(index, entry)
}

// StoreLog implements raft.LogStore.
func (l *boltLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *boltLog) StoreLogs(entries []*raft.Log) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(entries) > 0 {
		l.stable.Store(min(l.stable.Load(), entries[0].Index))
	}
	return l.store.StoreLogs(entries)
}

// DeleteRange implements raft.LogStore. Raft deletes only at the ends of the log.
func (l *boltLog) DeleteRange(first, last uint64) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	defer l.erased.Store(false)
	return l.store.DeleteRange(first, last)
}

// Set implements raft.StableStore.
func (l *boltLog) Set(key, value []byte) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.Set(key, value)
}

// Get implements raft.StableStore.
func (l *boltLog) Get(key []byte) ([]byte, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.Get(key)
}

// SetUint64 implements raft.StableStore.
func (l *boltLog) SetUint64(key []byte, value uint64) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.SetUint64(key, value)
}

// GetUint64 implements raft.StableStore.
func (l *boltLog) GetUint64(key []byte) (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.GetUint64(key)
}

func (l *boltLog) close() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.store.Close()
}
