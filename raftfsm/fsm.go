package raftfsm

import (
	"fmt"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// Options shape a shard's state. Retention, MaxFinished and MaxRequests decide what a replica forgets, so they must be
// equal on all replicas of a shard; Hash shows it if they are not.
type Options struct {
	// Shard is the number of the shard; it names the replica in errors.
	Shard uint32
	// Retention is how long finished timers and writes with a request ID are remembered, in milliseconds of the
	// entries' clock; default DefaultRetentionMillis.
	Retention int64
	// MaxFinished bounds the finished timers, default DefaultMaxFinished; MaxRequests the remembered writes, default
	// DefaultMaxRequests. Both are at most MaxWindow; beyond them the oldest are forgotten.
	MaxFinished, MaxRequests int
	// Feed takes the ops; nil drops them.
	Feed Feed
	// Repeats computes due times while this replica leads; without it Prepare refuses timers that repeat.
	Repeats Repeats
	// Rules is asked about calendars that are not loaded yet, and when timers are re-armed; may be nil.
	Rules Rules
	// AdmitRuns says whether runs of a recurring timer may become timers now (leader_prepare_runs.go). It is called
	// under the table's lock. May be nil: all may.
	AdmitRuns func(RunRequest) bool
	// ClocksApart is how far the clock of the leader before may have been ahead of this one's, in milliseconds; default
	// DefaultApartMillis.
	ClocksApart int64
	// LeaderLease is how long the leader before may go on dispatching after this one was elected, in milliseconds.
	LeaderLease int64
	// Skips counts what is dropped while this replica leads; may be nil.
	Skips *Skips
	// Notices counts those that are created while this replica leads; may be nil.
	Notices *NoticeCounts
	// Failed is told of each attempt that fails while this replica leads, under the table's lock; may be nil.
	Failed func(namespace, queue string, dead bool)
	// TestClock is the time of a namespace in Unix milliseconds, where each has its own (leader_testclock.go); else
	// nil.
	TestClock func(namespace string) int64
	// Now is the node's clock in Unix milliseconds, for readers alone (read_due.go); nil means the clock of the last
	// entry.
	Now func() int64
	// Cold lets far timers leave memory (cold_state.go).
	Cold ColdOptions
	// newest is NewestLevel; tests play older versions.
	newest uint32
}

// Defaults and limits of Options.
const (
	DefaultRetentionMillis = 600_000
	DefaultApartMillis     = 500
	DefaultMaxFinished     = 65_536
	DefaultMaxRequests     = 131_072
	MaxWindow              = 1 << 20
)

func (o Options) withDefaults() Options {
	if o.Retention <= 0 {
		o.Retention = DefaultRetentionMillis
	}
	if o.ClocksApart <= 0 {
		o.ClocksApart = DefaultApartMillis
	}
	if o.MaxFinished <= 0 {
		o.MaxFinished = DefaultMaxFinished
	}
	if o.MaxRequests <= 0 {
		o.MaxRequests = DefaultMaxRequests
	}
	o.MaxFinished, o.MaxRequests = min(o.MaxFinished, MaxWindow), min(o.MaxRequests, MaxWindow)
	if o.newest == 0 {
		o.newest = NewestLevel
	}
	return o
}

// FSM is the replicated state of one shard. It has the lock and the public methods, and divides their work among three
// roles, each of which sees only those before it.
type FSM struct {
	// o is set before sharing.
	o Options

	// mu guards all fields below. The methods of machine, leader and reader are called with it held.
	mu sync.Mutex
	liveState
	machine machine
	leader  leader
	reader  reader
	// viewReader is what readerOf returns.
	viewReader *reader
	// poison is the error after which nothing is applied any more.
	poison error
	// closed says that Close was called.
	closed bool
}

// applyBuffers are what Apply needs while it runs. The shards of a process share them, since buffers that another shard
// used a moment ago are still in the processor's caches.
type applyBuffers struct {
	in                  entry
	scratch, attributes []byte
}

var bufferPool = sync.Pool{New: func() any { return new(applyBuffers) }}

// takeBuffers is called with mu held; returnBuffers gives them back.
func (f *FSM) takeBuffers() *applyBuffers {
	r := bufferPool.Get().(*applyBuffers)
	f.s.scratch, f.s.attributes = r.scratch, r.attributes
	return r
}

func (f *FSM) returnBuffers(r *applyBuffers) {
	r.scratch, r.attributes = f.s.scratch, f.s.attributes
	f.s.scratch, f.s.attributes = nil, nil
	r.in.reset()
	bufferPool.Put(r)
}

// New returns an empty state.
func New(o Options) *FSM {
	f := &FSM{o: o.withDefaults()}
	f.liveState = liveState{s: f.newState(), onTestClock: o.TestClock != nil}
	f.machine = machine{liveState: &f.liveState, observer: &f.leader}
	f.leader = leader{liveState: &f.liveState, o: &f.o, absent: map[timerKey]inflight.Flags{}}
	f.reader = reader{liveState: &f.liveState, leader: &f.leader}
	return f
}

// newState needs no lock.
func (f *FSM) newState() *state {
	config := stateConfig{
		shard:       f.o.Shard,
		retention:   f.o.Retention,
		maxFinished: f.o.MaxFinished,
		maxRequests: f.o.MaxRequests,
		lender:      f,
	}
	if f.o.Cold.Stores != nil && f.o.TestClock == nil {
		config.horizon = f.o.Cold.Horizon
	}
	return newState(config)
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

func (f *FSM) fail(format string, args ...any) error {
	f.poison = fmt.Errorf("shard %d: "+format, append([]any{f.o.Shard}, args...)...)
	return f.poison
}
