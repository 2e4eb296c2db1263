package executor

import (
	"log/slog"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Limits of the loop. A turn is bounded by them, so that neither a flood of ops nor an overdue pile delays a deadline
// of another shard by more than about a millisecond.
const (
	// fireSlice is how many due slots one shard takes from its wheel in a turn, fireBudget how many all shards
	// together.
	fireSlice  = 256
	fireBudget = 1024
	// opsSlice is how many ops one shard applies to its wheel in a turn, opsBudget how many all shards together.
	opsSlice  = 1024
	opsBudget = 4096
	// readyBudget is how many queues are found ready before the Deliverer is told of them and the turn ends.
	readyBudget = 8
	// noticeSlice is of how many lists that have waited for a retry or an offer one shard tells the Deliverer in a turn.
	noticeSlice = 32
	// rearmSlice is how many slots of a former epoch one shard re-arms in a turn.
	rearmSlice = 1024
	// dispatchSlice is how many timers Take asks the table for at once.
	dispatchSlice = 256

	// sleepMax bounds a sleep, so that the wall clock is read at least that often.
	sleepMax = time.Second
	// leaseRetry is how long a shard that leads without holding its lease waits before it looks again.
	leaseRetry = 20 * time.Millisecond
	// panicRetry is how long a shard waits until it tells a Deliverer that panicked again.
	panicRetry = time.Second

	// readyRearmMax bounds how far a slot that waits in a ready list is re-armed, in milliseconds (unless its lease is
	// longer).
	readyRearmMax = 5 * 60_000
	// lockedRearmMax is the same for a slot that a command in flight has locked.
	lockedRearmMax = 5_000
	// settleAgainMax bounds the wait before a lapsed lease whose settling was lost is settled again, in milliseconds.
	settleAgainMax = 10_000

	// DefaultWorkers is the size of the pool of a loop.
	DefaultWorkers = 8
)

// Table is what the executor asks of the replicated state; *raftfsm.FSM is one. Its lock is a leaf: the methods are
// called under the lock of an Exec.
type Table interface {
	// Describe appends one DueInfo for each slot, in order.
	Describe(slots []uint32, out []raftfsm.DueInfo) []raftfsm.DueInfo
	// Dispatch decides about each ref at an instant in Unix milliseconds, in order, and marks as dispatched under the
	// epoch what it gives.
	Dispatch(epoch uint64, now int64, refs []raftfsm.Ref, out []raftfsm.Decision) []raftfsm.Decision
	// Record returns what lies in a slot; nil if it is free.
	Record(slot uint32) *raftfsm.Record
	// Key is that of the timer in a slot.
	Key(slot uint32) raftfsm.Key
	// Webhook is that of the timer in a slot.
	Webhook(slot uint32) raftfsm.Webhook
	// KeyUsedAt is when the log says that a delivery of that key last began, Unix milliseconds; 0 if it does not.
	KeyUsedAt(slot uint32) int64
	// KeyUse makes the command that records a delivery for a key, or for raftfsm.WholeQueue; nil if the log has none yet.
	KeyUse(r *raftfsm.Record, key string, at, gap int64) *raftfsm.Command
	// Locate appends a ref for each token: the slot of its timer, with revision 0 if the delivery is settled.
	Locate(tokens []raftfsm.Token, out []raftfsm.Ref) []raftfsm.Ref
	// EachBacklog visits the lanes that have timers which are due and in no ready list.
	EachBacklog(visit func(raftfsm.Backlog))
	// Demand reports whether timers of a lane are due on disk. If so, the table loads some and then calls Exec.Offer.
	Demand(lane raftfsm.Lane) bool
	// LookAhead says that all due timers of a lane that are in memory wait for their keys or routes.
	LookAhead(lane raftfsm.Lane)
}

// LoopOptions are the options of a loop.
type LoopOptions struct {
	// Now is the wall clock; default time.Now.
	Now func() time.Time
	// Monotonic is for waits; its times must carry a monotonic reading if Now can be set. Default Now.
	Monotonic func() time.Time
	// Workers is the number of goroutines that share the baton; default DefaultWorkers, at least 2. A Deliverer that
	// blocks in Ready keeps one of them.
	Workers int
	// Sleeper is how the loop waits; default a timerfd on Linux and NewTimerSleeper elsewhere. In testing/synctest it
	// must be NewTimerSleeper.
	Sleeper Sleeper
	// Logger is for what the loop survives: a Deliverer that panics, a clock that runs back. Default slog.Default().
	Logger *slog.Logger
}

// Options are the options of one shard's Exec. The clock is the loop's.
type Options struct {
	// Table is the shard's state; it may be set later, by SetTable, before the first op and before Lead.
	Table Table
	// Shard is the number of the shard.
	Shard uint32
	// Deliverer learns what is ready. It should return at once; see Loop.
	Deliverer Deliverer
	// LeaseHeld reports whether the leader may fire: it heard of a quorum within its lease. It must be quick, and Take
	// calls it under the executor's lock. Default: always.
	LeaseHeld func() bool
	// OnDisk reports whether the table may have timers on disk. It must take no lock. Default: it has none.
	OnDisk func() bool
	// Limiter bounds what is dispatched; may be nil.
	Limiter Limiter
	// TestClock is that of raftfsm.Options. Only lateness is measured by it.
	TestClock func(namespace string) int64
	// Meter counts it by queue; may be nil.
	Meter *Meter
	// Settle takes commands to be proposed: the Retry of leases that lapsed, what follows from verdicts of the table
	// (Advance, Expire, Complete ahead), and KeyUse. It never blocks, and reports whether it took them. If it did, it
	// calls done once, under no lock, unless that is nil. Default: it takes none.
	Settle func(cmds []*raftfsm.Command, done func(Outcome)) bool
}

// Outcome is what became of the commands of one call of Settle.
type Outcome struct {
	// Results has one for each command if all were applied, else none.
	Results []raftfsm.Result
	// Unknown is true if they may have been applied, though there are no results.
	Unknown bool
}

// Limiter bounds the deliveries of namespaces and queues. It must be quick, and call nothing of an Exec.
type Limiter interface {
	// Allow says how many there may be now, if the namespace has a limit. Then Spend is told how many there were.
	Allow(namespace string) (deliveries int, limited bool)
	Spend(namespace string, deliveries int)
	// Throttle is that of a queue; nil if it has no limits.
	Throttle(stream Queue) *Throttle
	// Unsent holds back the at-most-once timers that are completed and cannot be sent; may be nil.
	Unsent() *Unsent
}

func (o LoopOptions) withDefaults() LoopOptions {
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Monotonic == nil {
		o.Monotonic = o.Now
	}
	if o.Workers <= 0 {
		o.Workers = DefaultWorkers
	}
	o.Workers = max(2, o.Workers)
	if o.Sleeper == nil {
		o.Sleeper = defaultSleeper
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

func (o Options) withDefaults() Options {
	if o.LeaseHeld == nil {
		o.LeaseHeld = func() bool { return true }
	}
	if o.OnDisk == nil {
		o.OnDisk = func() bool { return false }
	}
	if o.Settle == nil {
		o.Settle = func([]*raftfsm.Command, func(Outcome)) bool { return false }
	}
	return o
}
