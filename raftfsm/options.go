package raftfsm

import (
	"fmt"
	"sync/atomic"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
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
	// Rules computes due times while this replica leads; without it Prepare refuses recurring timers.
	Rules Rules
	// AdmitRuns reports whether runs of a recurring timer may become timers now (leader_recurring.go). It is called
	// under the table's lock. May be nil: all may.
	AdmitRuns func(RunRequest) bool
	// ClocksApart is how far the clock of the leader before may have been ahead of this one's, in milliseconds; default
	// DefaultApartMillis.
	ClocksApart int64
	// LeaderLease is how long the leader before may go on dispatching after this one was elected, in milliseconds.
	LeaderLease int64
	// Skips counts what is dropped while this replica leads; may be nil.
	Skips *Skips
	// Notices counts the notices that are created while this replica leads; may be nil.
	Notices *NoticeCounts
	// Failed is told of each attempt that fails while this replica leads, under the table's lock; may be nil.
	Failed func(namespace, queue string, dead bool)
	// TestClock is the time of a namespace in Unix milliseconds, where each has its own (leader_dispatch.go); else
	// nil.
	TestClock func(namespace string) int64
	// Now is the node's clock in Unix milliseconds, for reads and far timers, and never for a command; nil means the
	// clock of the last entry.
	Now func() int64
	// Far lets timers that are due far ahead leave memory (table_far.go).
	Far FarOptions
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

// knownLevel refuses a level that this version does not know.
func (o *Options) knownLevel(level uint32) error {
	if level > o.newest {
		return fmt.Errorf("the feature level is %d, this version knows up to %d, start a newer one: %w", level, o.newest, ErrUnsupported)
	}
	return nil
}

// FarOptions let a replica keep timers outside its memory. With the zero value it keeps none there.
type FarOptions struct {
	Stores farstore.Stores
	// Horizon is how far ahead a timer must be due to be spilled, in milliseconds.
	Horizon int64
	// Failed is told that the replica must stop because its store cannot be read. It is called under the table's lock.
	// May be nil.
	Failed func(error)
	// WakeLoader is told that Load has work. Offer is told of a lane with timers that are due on disk, while this replica
	// leads: when that begins, then ever less often, and after each Demand. Both are called under the table's lock, and may
	// be nil.
	WakeLoader func()
	Offer      func(Lane)
	// IsShort reports whether memory is short on the node of any replica. It is called without the lock. May be nil.
	IsShort func() bool
	// HasRoom reports whether the timers of a snapshot that is being read, which take so many bytes so far, may take more. It
	// is told 0 when the reading has ended. It is called without the lock. May be nil.
	HasRoom func(held int64) bool
}

// Rules computes the due times of recurring timers. Only a leader asks, in Prepare and Dispatch, so replicas need not
// agree on time zones. It is asked under the lock of the table and must be quick.
type Rules interface {
	// Next is the first due time on the grid after the instant, Unix milliseconds; false if there is none.
	Next(r *logv1.Repeat, after int64) (int64, bool)
	// Turn says what to fire of the due times from r.TickMs to now by the misfire policy.
	Turn(r *logv1.Repeat, now int64) Turn
	// Count is how many due times there are from one to an instant, both included; it may stop at 2,000.
	Count(r *logv1.Repeat, due, to int64) int64
	// Instant is when the clocks of a zone show a local time.
	Instant(l *logv1.Local) int64
	// Ready reports whether the calendars which a rule names are loaded. Until then none of its runs is fired or re-armed.
	Ready(r *logv1.Repeat) bool
	// Anchor is a start, no later than an instant, from which a period has the same due times as from its own.
	Anchor(r *logv1.Repeat, notAfter int64) int64
}

// Turn is what follows from due times that have come.
type Turn struct {
	// Fire are the due times to fire, oldest first; none if the first is later than now.
	Fire []int64
	// Next is the first due time after now; it counts only unless Ended.
	Next  int64
	Ended bool
}

// RunRequest asks whether runs of a recurring timer may become timers.
type RunRequest struct {
	Shard                uint32
	Namespace, ID, Queue string
	Revision             uint64
	Attempt              uint32
	// Runs is how many are due; each counts QuotaBytes against its namespace's limit of bytes.
	Runs       int
	QuotaBytes int64
}

// Command creates at most so many of the runs without asking again.
func (r RunRequest) Command(admitted int) *Command {
	return &Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{
		Namespace: r.Namespace, Id: r.ID, Revision: r.Revision, Attempt: r.Attempt, Admitted: uint32(admitted),
	}}}
}

// Skips counts, by the reason, the due times that shards dropped while this process led them: those of logv1.Skipped,
// and timers whose expiry passed. The shards of a process share it.
type Skips struct {
	Overlap, Misfire, Merged, Late, Expired atomic.Int64
	// Letters counts the dead letters of recurring timers that were dropped for newer ones.
	Letters atomic.Int64
}

// NoticeCounts counts, by their kind, the notices that shards have created while this process led them.
type NoticeCounts [noticeKinds]atomic.Int64
