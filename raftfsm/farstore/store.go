// Package farstore defines the store in which a replica keeps the timers that have left its memory: sorted keys and values.
// raftfsm decides what they mean, and shard/fardisk keeps them on disk.
//
// A store is a working copy, and nothing relies on it after a crash. What lasts is a checkpoint, which is part of a
// snapshot. A replica that starts makes a new store from the checkpoint of the snapshot that it restores.
package farstore

import (
	"context"
	"errors"
)

// ErrDamaged is wrapped by an error that says that a store or a checkpoint does not hold what was written. Other
// errors, such as a full disk, may pass.
var ErrDamaged = errors.New("far-timer store is damaged")

// Stores makes the stores of one replica. Several may be open at once: a backup may still read a store that a restore
// has replaced.
type Stores interface {
	// Create returns an empty store.
	Create() (Store, error)
	// Open returns a store with the content of a checkpoint. It does not change the checkpoint, and does not need it
	// afterwards.
	Open(checkpoint string) (Store, error)
}

// Store is a sorted map. Any goroutine may call any method, but Write is not called beside itself.
type Store interface {
	// View returns the content as it is now. It reads no disk and does not wait for one.
	View() View
	// MayHave is false only if the store has no such key, counting the writes that have returned. It reads no disk and does
	// not wait for one. It may be true for any key.
	MayHave(key []byte) bool
	// Write makes all changes, or none. Each run is sorted by key and has no key twice; the keys of a run are above
	// those of the run before. A run may be empty. rest is called after each fraction of a millisecond of work, and may
	// sleep.
	Write(rest func(), runs ...[]Change) error
	// Compact removes from the store's files the values that earlier writes have deleted or replaced. Open views and
	// checkpoints keep theirs. It may be called after Close, and then has nothing to do.
	Compact(ctx context.Context) error
	// Checkpoint makes the content durable in a directory that does not exist yet. The directory gets plain files only.
	Checkpoint(dir string) error
	// DiskBytes is the size of the store's files. It reads no disk and does not wait for one.
	DiskBytes() int64
	// Close discards the store when its last view is closed and its last call has returned. It does not wait. Later
	// calls of Write and Checkpoint fail; View and MayHave must not be called any more.
	Close()
}

// Change sets a key, or deletes it if the value is nil. The key need not exist.
type Change struct{ Key, Value []byte }

// View is the content of a store at one instant. It is for one goroutine at a time.
type View interface {
	// Get returns a copy of a key's value; nil if there is none. Many keys that are asked for do not exist.
	Get(key []byte) ([]byte, error)
	// Scan visits the keys from a key on and below another, in order, until visit returns false. Key and value are
	// valid until visit returns. visit may call Get.
	Scan(from, below []byte, visit func(key, value []byte) bool) error
	// Verify reads the store's files, past any cache, and checks their checksums. pace is told the size of each read;
	// Verify ends without an error if it returns false.
	Verify(pace func(bytes int) bool) error
	// Close is called once. It does not wait.
	Close()
}
