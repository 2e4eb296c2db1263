package shard

import (
	"sync"

	"github.com/carillon-timers/carillon/raftfsm"
)

const (
	// CheckpointEvery is how many entries lie between two checkpoints, checkpointsKept how many are kept: replicas that
	// are asked one after the other have some in common, however much is written.
	CheckpointEvery = 64
	checkpointsKept = 16
)

// checkpoints are hashes of the state at fixed places of the log, by which replicas can be compared.
type checkpoints struct {
	// last is the entry that was applied last. Touched by the goroutine that applies.
	last uint64

	mu sync.Mutex
	// newest is the last multiple of CheckpointEvery that was passed, hashes are those of the state before the entry
	// with that index, with the multiple before, and so on. Guarded by mu.
	newest uint64
	hashes []uint64
}

// beforeApply is called before an entry is applied.
func (c *checkpoints) beforeApply(next uint64, state *raftfsm.FSM) {
	last := c.last
	c.last = next
	if next/CheckpointEvery == last/CheckpointEvery {
		return
	}
	h := state.Hash()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newest = next / CheckpointEvery * CheckpointEvery
	if next-last > CheckpointEvery {
		c.hashes = nil // nothing or a snapshot lies between
	}
	c.hashes = append([]uint64{h}, c.hashes[:min(len(c.hashes), checkpointsKept-1)]...)
}

// restart is called when another state has come, which goes up to last.
func (c *checkpoints) restart(last uint64) {
	c.last = last
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hashes = nil
}

func (c *checkpoints) get() (newest uint64, hashes []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newest, c.hashes
}
