package group

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// readAheadPoll is how often a reader that waits looks at how far the state has come.
	readAheadPoll = 2 * time.Millisecond
	// readAheadWait bounds the wait for one entry, so that Raft's loop never stands still for good.
	readAheadWait = time.Second
)

// readAhead bounds the committed entries that are in memory and not applied yet.
//
// Raft reads all that is committed at once, and queues up to 128 batches for the state. After a restart that is the
// whole log since the last snapshot, in all groups at the same time: more than a small node has, at every start. So a
// read of a committed entry waits while Config.ReadAheadBytes before it are unapplied. Raft hands entries on in batches
// of MaxAppendEntries, and with fewer than that it may still hold them all: those never make it wait.
type readAhead struct {
	r *replica // set before sharing

	mu sync.Mutex
	// unapplied are the commands that were read, by index; bytes is their sum. Guarded by mu.
	unapplied []entrySize
	bytes     int64
}

type entrySize struct {
	index uint64
	bytes int64
}

// isBounded reports whether an entry is committed and not applied, and whether there is a bound at all.
func (a *readAhead) isBounded(index uint64) bool {
	if a.r.c.ReadAheadBytes == 0 || index <= a.r.applied.Load() {
		return false
	}
	running := a.r.raft.Load()
	return running != nil && index <= running.CommitIndex()
}

// wait returns when an entry may be read.
func (a *readAhead) wait(index uint64) {
	for waited := time.Duration(0); waited < readAheadWait; waited += readAheadPoll {
		if !a.isBounded(index) || !a.fullBefore(index) {
			return
		}
		select {
		case <-time.After(readAheadPoll):
		case <-a.r.stopping:
			return
		}
	}
}

// fullBefore reports whether the unapplied entries before an index have reached the bound.
func (a *readAhead) fullBefore(index uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	applied, _ := a.search(a.r.applied.Load() + 1)
	a.bytes -= sumOfSizes(a.unapplied[:applied])
	a.unapplied = slices.Delete(a.unapplied, 0, applied)
	if a.bytes < a.r.c.ReadAheadBytes {
		return false
	}
	before, _ := a.search(index)
	return before >= a.r.c.MaxAppendEntries && sumOfSizes(a.unapplied[:before]) >= a.r.c.ReadAheadBytes
}

// recordRead counts an entry that was read.
func (a *readAhead) recordRead(entry *raft.Log) {
	if entry.Type != raft.LogCommand || !a.isBounded(entry.Index) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, counted := a.search(entry.Index); !counted {
		size := entrySize{index: entry.Index, bytes: int64(len(entry.Data))}
		a.unapplied = slices.Insert(a.unapplied, at, size)
		a.bytes += size.bytes
	}
}

// search is called with mu held.
func (a *readAhead) search(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(a.unapplied, index, func(e entrySize, index uint64) int {
		return cmp.Compare(e.index, index)
	})
}

func sumOfSizes(entries []entrySize) (bytes int64) {
	for _, e := range entries {
		bytes += e.bytes
	}
	return bytes
}
