package raftfsm

import (
	"errors"
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// FSM is the replicated state of one shard. It has the lock and the public methods, and divides their work among three
// roles: machine, leader and reader. Each sees only the roles before it.
type FSM struct {
	// o is set before sharing.
	o Options

	// mu guards all fields below. The methods of machine, leader and reader are called with it held.
	mu sync.Mutex
	liveState
	machine machine
	leader  leader
	reader  reader
	// viewReader reads timers that are not in the table (readerOf in far_view.go).
	viewReader *reader
	// loaded counts the timers that were loaded since the last call of Load.
	loaded int
	// unattached are the snapshots that keep spills waiting, and have not begun their checkpoint.
	unattached []*Snapshot
	// poison is the error after which nothing is applied any more.
	poison error
	// closed is true if Close was called.
	closed bool
}

// New returns an empty state.
func New(o Options) *FSM {
	f := &FSM{o: o.withDefaults()}
	f.liveState = liveState{s: f.newState(), onTestClock: o.TestClock != nil}
	f.machine = machine{liveState: &f.liveState, observer: &f.leader}
	f.leader = leader{liveState: &f.liveState, o: &f.o, absentLocks: map[timerKey]inflight.Flags{}}
	f.reader = reader{liveState: &f.liveState, leader: &f.leader}
	return f
}

// newState returns an empty state for the Options. It needs no lock.
func (f *FSM) newState() *state {
	config := stateConfig{
		shard:       f.o.Shard,
		retention:   f.o.Retention,
		maxFinished: f.o.MaxFinished,
		maxRequests: f.o.MaxRequests,
		lender:      f,
		wakeLoader:  f.o.Far.WakeLoader,
	}
	if f.o.Far.Stores != nil && f.o.TestClock == nil {
		config.horizon = f.o.Far.Horizon
	}
	return newState(config)
}

// Apply applies the log entry at the index and pushes the ops that follow from it. An error means that this replica
// must stop: the entry is damaged, from a newer version, or out of order (it wraps ErrCorrupt or ErrUnsupported).
// Nothing of it is applied, and every later call returns the same error. The same holds if a far timer cannot be read,
// but then a part of the entry may be applied.
func (f *FSM) Apply(index uint64, data []byte) (Applied, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil {
		return Applied{}, f.poison
	}
	r := f.getBuffers()
	defer f.putBuffers(r)
	e := &r.in
	err := e.read(data)
	if err == nil {
		err = f.o.knownLevel(e.Level)
	}
	if err != nil {
		return Applied{}, f.fail("apply entry %d: %w", index, err)
	}
	if index <= f.s.index {
		return Applied{}, f.fail("apply entry %d: entry %d has been applied: %w", index, f.s.index, ErrCorrupt)
	}
	defer f.giveBack(f.fetchForApply(e.commands))
	var a Applied
	if f.poison == nil {
		a = f.machine.applyEntry(index, e)
	}
	if f.poison != nil {
		f.ops = f.ops[:0]
		return Applied{}, f.poison
	}
	if !a.Stale {
		f.leader.entryApplied(e.ClockMs)
	}
	f.push()
	return a, nil
}

// applyBuffers are what Apply needs while it runs. The shards of a process share them, since buffers that another shard
// used a moment ago are still in the processor's caches.
type applyBuffers struct {
	in                  entry
	scratch, attributes []byte
}

var bufferPool = sync.Pool{New: func() any { return new(applyBuffers) }}

// getBuffers takes buffers from the pool, and putBuffers gives them back. Both are called with mu held.
func (f *FSM) getBuffers() *applyBuffers {
	r := bufferPool.Get().(*applyBuffers)
	f.s.scratch, f.s.attributes = r.scratch, r.attributes
	return r
}

func (f *FSM) putBuffers(r *applyBuffers) {
	r.scratch, r.attributes = f.s.scratch, f.s.attributes
	f.s.scratch, f.s.attributes = nil, nil
	r.in.reset()
	bufferPool.Put(r)
}

// maxKeptOps is how large the buffer of ops stays.
const maxKeptOps = 4 * MaxEntryCommands

// push hands the collected ops over, in one call. Called with mu held.
func (f *FSM) push() {
	if len(f.ops) > 0 && f.o.Feed != nil {
		f.o.Feed.PushN(f.ops)
	}
	f.ops = f.ops[:0]
	if cap(f.ops) > maxKeptOps {
		f.ops = nil
	}
}

// fail stops the replica, and returns the error that all later calls get. Called with mu held.
func (f *FSM) fail(format string, args ...any) error {
	f.poison = fmt.Errorf("shard %d: "+format, append([]any{f.o.Shard}, args...)...)
	return f.poison
}

// locked runs a function under the lock.
func (f *FSM) locked(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// Err is the error that has stopped the replica; nil while it runs. What Get, List and UsageOf have said is true only if
// Err is nil afterwards.
func (f *FSM) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.poison
}

var errClosed = errors.New("the replica is closed")

// Close gives up the store. A replica that had one stops.
func (f *FSM) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.s.far.store != nil && f.poison == nil {
		f.poison = fmt.Errorf("shard %d: %w", f.o.Shard, errClosed)
	}
	f.s.far.closeStore()
	f.closed = true
}
