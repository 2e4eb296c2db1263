package raftfsm

import (
	"strconv"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Command is one change of the state, as it lies in the log.
type Command = logv1.Command

// State is how far a timer has come; the numbers are those of carillon.v1.State.
type State uint8

// States of a timer.
const (
	Pending   State = 1
	Firing    State = 2
	Fired     State = 3
	Cancelled State = 4
	Paused    State = 5
	Dead      State = 6
	Expired   State = 7
)

// String is the name of the state in lower case.
func (s State) String() string {
	names := [...]string{
		Pending:   "pending",
		Firing:    "firing",
		Fired:     "fired",
		Cancelled: "cancelled",
		Paused:    "paused",
		Dead:      "dead",
		Expired:   "expired",
	}
	if int(s) < len(names) && names[s] != "" {
		return names[s]
	}
	return "state " + strconv.Itoa(int(s))
}

// Record is a pending timer as a reader is given it: a copy, which it may keep. That of a dead letter has a stored
// namespace (see TenantOf), and the letter's key as its ID; Extra.Dead tells the rest.
type Record struct {
	// Queue is a WebhookQueue if the timer is for a webhook.
	Namespace, ID, Queue string
	Payload              []byte
	ContentType          string
	// Headers and Labels are sorted by key.
	Headers, Labels []*Pair
	Retry           RetryPolicy
	// Due is the due time, Unix milliseconds; NextDue is when the next delivery may start (Due, or the end of a
	// back-off). In a Status both are the true ones (read.go), and NextDue of a frozen timer is as if it were
	// resumed now.
	Due, NextDue int64
	// Accepted is the place in the order of acceptance on this shard: of the schedule, or of the last change that gave
	// it another due time.
	Accepted uint64
	// Revision is that of the last change.
	Revision uint64
	// Attempt counts the failed deliveries.
	Attempt   uint32
	Created   int64
	LastError string
	// Extra is what few timers have; nil if there is nothing.
	Extra *logv1.Extra
}

// KeepsHealth reports whether the outcome of a timer's runs may count for a health, its own or that of its recurring timer.
func (r *Record) KeepsHealth() bool {
	x := r.Extra
	return x.GetRepeat() != nil || x.GetReporting() != nil || x.GetRunOf() != nil || x.GetRetention() != nil
}

// Pair is a header or a label.
type Pair = logv1.Pair

// RetryPolicy is how deliveries are repeated, in milliseconds.
type RetryPolicy struct {
	Lease, InitialBackoff, MaxBackoff int64
	Multiplier                        float64
	// MaxAttempts is the number of attempts after which the timer is dead; 0 means no limit.
	MaxAttempts uint32
}

// Status is a timer as a reader sees it. For a finished timer Record holds no payload, headers or labels, and of Extra
// only the health and the failures, shortened; for a Dead one, while its letter is there, the last error and what the
// letter's Extra tells.
type Status struct {
	Record *Record
	State  State
	// FinishedAt is when it was finished, Unix milliseconds; 0 while it is pending.
	FinishedAt int64
	// DispatchedAt is when the last delivery was dispatched (of a finished timer, or while State is Firing), Unix
	// milliseconds, and DispatchEpoch under which epoch; 0 if that is not known.
	DispatchedAt  int64
	DispatchEpoch uint64
	// Fired counts the due times of a recurring timer that were settled, DeadRuns those of them that ended as dead
	// letters.
	Fired, DeadRuns int64
	// Epochs are the last ones, oldest first; only Get fills them. They are shared: read only.
	Epochs []EpochStart
	// Returned is the last delivery that came back without having failed, for Get alone; nil if none is remembered.
	Returned *Returned
	// Waits says why a timer that is due is not dispatched; as a rule, who delivers fills it in. For Get alone.
	Waits string
}

// Returned is the last delivery of a timer that came back without having failed. Each replica remembers it beside the
// state, since its start: nothing that is kept depends on it.
type Returned struct {
	// At is when it came back, DispatchedAt when it was dispatched, Unix milliseconds, and Epoch under which epoch.
	At, DispatchedAt int64
	Epoch            uint64
	// Attempt is the number of failed deliveries before it, Count how many of the timer have come back so.
	Attempt uint32
	Count   int
	Why     string
	created int64 // the timer
	// unansweredDue is the due time of the last delivery whose consumer was lost before it answered; 0 if there is none.
	unansweredDue int64
}

// EpochStart is an epoch, the node that led it, and the clock of its first entry, Unix milliseconds.
type EpochStart struct {
	Epoch uint64
	Node  string
	Begun int64
}

// Stats counts what a shard keeps.
type Stats struct {
	// Pending counts neither paused timers nor dead letters.
	Pending, Paused, Dead, Finished, Requests int
	// PayloadBytes are those of all of them.
	PayloadBytes        int64
	AppliedIndex, Epoch uint64
	// Clock is the clock of the last entry, EpochClock that of the entry that opened the epoch.
	Clock, EpochClock int64
	// Far is about the timers on disk.
	Far FarStats
}

// Usage is a number of timers and a number of bytes.
type Usage struct{ Timers, Bytes int64 }

// Plus is the sum.
func (u Usage) Plus(v Usage) Usage {
	return Usage{Timers: u.Timers + v.Timers, Bytes: u.Bytes + v.Bytes}
}

// Minus is the difference.
func (u Usage) Minus(v Usage) Usage {
	return Usage{Timers: u.Timers - v.Timers, Bytes: u.Bytes - v.Bytes}
}

// QueueHealth counts the timers of a queue that need attention. FailingSchedules are those of Failing that recur.
type QueueHealth struct{ Failing, FailingSchedules, Missed int64 }

// FarStats is about the timers that are on disk, or could be.
type FarStats struct {
	// Timers are in the store, dead letters too. UndoCopies are there beside them. DiskBytes is the size of the store.
	Timers, UndoCopies int
	DiskBytes          int64
	// SpillableBytes is about the memory of the timers that a spill would move without trimming. Tombstones are those that
	// it would drop.
	SpillableBytes int64
	Tombstones     int
	// TableBytes is the size of all timers in memory.
	TableBytes int64
	// SpilledBytes is the memory of all timers that spills have taken since the state was made or restored.
	SpilledBytes int64
	// HeldBytes is about the memory of all that a spill may take if it trims. It is 0 at a feature level where none does.
	HeldBytes int64
	// NextWake is when the next far timer that has credit must be in memory, Unix milliseconds; 0 if there is none.
	NextWake int64
	// HasBacklog is true if timers that wait for a consumer are overdue on disk.
	HasBacklog bool
	// NeedsIndex is true while the store has timers of an earlier feature level that wait for FSM.Index.
	NeedsIndex bool
	// Stalled is true if such timers are due, and there is no memory for them.
	Stalled bool
}

// HasRecords reports whether anything is in the store.
func (c FarStats) HasRecords() bool { return c.Timers+c.UndoCopies > 0 }

// LoadLimits say what the loader may bring into memory.
type LoadLimits struct {
	// It loads timers that wake before Until. Both are Unix milliseconds.
	Now, Until int64
	// Credit is how much memory the timers may take that it has loaded, and that are not dispatched yet.
	Credit int64
	// Full is true if the node has no memory for anything beyond the credit.
	Full bool
	// All brings everything back, whatever the other fields say.
	All bool
}

// What a timer takes of memory beside its blob (slot, indexes and wheel), and what a tombstone takes, about.
const timerOverhead, tombstoneBytes = 48, 200

// heldOverhead is about what a timer takes more once it is due, in the executor or as a waiter.
const heldOverhead = 160

// Reclaimable is about the memory that a spill would free.
func (c FarStats) Reclaimable() int64 { return c.SpillableBytes + int64(c.Tombstones)*tombstoneBytes }

// Ownership says which timers a shard answers for. The zero value is all that are sent to it.
type Ownership struct {
	// Modulus is set by a split: the shard owns the timers whose hash leaves its number. The cluster had so many Shards
	// after that.
	Modulus, Shards uint32
	// Closed is true while the shard is being filled, and Adopting if a split fills it.
	Closed, Adopting bool
	// copy numbers the attempt to fill it, sequence the last Import of that.
	copy, sequence uint64
}

func ownershipOf(m *logv1.Ownership) Ownership {
	return Ownership{m.GetModulus(), m.GetShards(), m.GetClosed(), m.GetAdopting(), m.GetCopy(), m.GetSequence()}
}

func (o Ownership) message() *logv1.Ownership {
	if o == (Ownership{}) {
		return nil
	}
	return &logv1.Ownership{
		Modulus:  o.Modulus,
		Shards:   o.Shards,
		Closed:   o.Closed,
		Adopting: o.Adopting,
		Copy:     o.copy,
		Sequence: o.sequence,
	}
}

// Pace sets how fast long work goes: a read, a spill, a load or the writing of a snapshot. This package has no clock, so
// the caller decides when the work sleeps.
type Pace interface {
	// Rest is called without the lock after each fraction of a millisecond of work. It reports whether the work should
	// go on. After false a read ends, and its result is incomplete. The other work cannot stop between any two steps: a
	// snapshot ends when its writer fails, and a spill or a load runs to its end.
	Rest() bool
}
