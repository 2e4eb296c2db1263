package raftfsm

import (
	"strconv"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/wheel"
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
	// back-off). In a Status both are the true ones (read_due.go), and NextDue of a frozen timer is as if it were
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
// only the health and the failures, shorter; for a Dead one, while its letter is there, the last error and what the letter's Extra
// tells.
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

// EpochStart is an epoch, the node that led it, and the clock of its first entry, Unix milliseconds.
type EpochStart struct {
	Epoch uint64
	Node  string
	Begun int64
}

// Op tells the owner of the wheel what Apply did to one slot of the table. Ops are pushed in the order of the log,
// under the lock of the table.
type Op struct {
	// When is the tick at which the slot falls due, or its timer expires, if that is earlier (Arm).
	When wheel.Tick
	Slot uint32
	Kind OpKind
}

// OpKind is what happened to the slot.
type OpKind uint8

// Kinds of Op.
const (
	// Arm: the slot holds a timer to be looked at at When; a slot that was armed is moved.
	Arm OpKind = iota + 1
	// Disarm: the slot is free, or its timer is parked (paused, or a dead letter).
	Disarm
	// Reset: the table was thrown away (Restore); Arm follows for all that is in the new one, in the order of (NextDue,
	// Accepted).
	Reset
)

// Feed takes the ops. PushN never waits for the consumer. The slice is the caller's again when it returns.
type Feed interface{ PushN(ops []Op) }

// Ref names a delivery-to-be: a slot, and the timer that it had when it was looked at. The revision alone does not tell:
// timers share it that a restore has brought together, or that one entry has made at feature level 0, and one of them may
// come from the cold store into the slot that another has left.
type Ref struct {
	Slot               uint32
	Revision, Accepted uint64
}

// DueInfo describes a slot to the executor.
type DueInfo struct {
	Ref
	// OK is false if the slot is free, or its timer is parked: its Disarm has been pushed. It is false, too, while the timer
	// waits for cold timers that come before it: an Arm follows.
	OK               bool
	Namespace, Queue string
	NextDue          int64
	Attempt          uint32
	Lease            int64
	// Dispatched is true if the revision has been dispatched under the present epoch; Locked if a command that would
	// settle it is in flight.
	Dispatched, Locked bool
	// Corrects says that it is not dispatched at NextDue: an Advance is to correct its due time then.
	Corrects bool
	Header
}

// Verdict is what Dispatch decides about a timer.
type Verdict uint8

// Verdicts of Dispatch. Only Deliver marks the timer as in flight. The others ask for a command, and Prepare locks the
// timer for it.
const (
	// Refused: the ref is stale, locked, dispatched already, parked or behind an earlier notice, or the epoch does not
	// lead.
	Refused Verdict = iota
	// Deliver: send it to a consumer.
	Deliver
	// PastExpiry: propose Expire.
	PastExpiry
	// Missed: due times of a recurring timer have been missed, or it Spawns: propose Advance.
	Missed
	// Ahead: it is at-most-once: propose Complete with ahead, and dispatch it once that is applied.
	Ahead
)

// Decision is the answer to one ref. Record is nil if it was refused.
type Decision struct {
	Record  *Record
	Verdict Verdict
}

// Repeats computes the due times of recurring timers. Only a leader asks, in Prepare and Dispatch, so replicas need not
// agree on time zones. It is asked under the lock of the table and must be quick.
type Repeats interface {
	// Next is the first due time on the grid after the instant, Unix milliseconds; false if there is none.
	Next(r *logv1.Repeat, after int64) (int64, bool)
	// Turn says what to fire of the due times from r.TickMs to now by the misfire policy.
	Turn(r *logv1.Repeat, now int64) Turn
	// Count is how many due times there are from one to an instant, both included; it may stop at 2,000.
	Count(r *logv1.Repeat, due, to int64) int64
	// Instant is when the clocks of a zone show a local time.
	Instant(l *logv1.Local) int64
}

// Turn is what follows from due times that have come.
type Turn struct {
	// Fire are the due times to fire, oldest first; none if the first is later than now.
	Fire []int64
	// Next is the first due time after now; it counts only unless Ended.
	Next  int64
	Ended bool
}

// ListQuery asks for pending timers in the order of their IDs, or for dead letters in the order in which they died.
type ListQuery struct {
	Namespace, Prefix string
	// After is the last ID (or key) of the page before.
	After string
	// Limit is at most MaxPageItems; the page also ends at MaxPageBytes.
	Limit int
	// Bytes ends the page earlier, with the timer that reaches so many; 0 for none.
	Bytes int
	// Filter chooses timers; all that is set must fit. nil is none.
	Filter *logv1.Filter
	// ScanLimit is how many timers a walk by ID looks at, at most; 0, or more than MaxScan, means MaxScan.
	ScanLimit int
	// Count asks for the number only; with First, also for the one that is due first.
	Count, First bool
	// Dead asks for dead letters; of prefix and filter only the queue counts, unless the filter says otherwise.
	Dead bool
	// Finished asks for the finished timers that have a receipt; only with ByTime. The filter's bounds are then on the
	// time at which a timer finished, and its labels do not count.
	Finished bool
	// ByTime asks for the timers that come first by time, among those that the call looks at, and for their number.
	ByTime *logv1.ByTime
	// Shards is how many the reader knows of: it would miss what has gone to a later one.
	Shards int
	// Export lets a shard answer in any order, from an Export, and asks the router for the pace of a backup. View is that
	// of the page before. FSM.List looks at neither.
	Export bool
	View   string
}

// ListPage is a page; More says that there is another one, and Last is the ID (or key) after which it begins. A page
// may be short, or empty, and have another one behind it.
type ListPage struct {
	Timers []Status
	More   bool
	Last   string
	// View takes the place of Last in a page from an Export. It names where the shard goes on, and is good for one call.
	View string
	// Count is how many timers fit, if that or a list by time was asked for.
	Count int64
	// End is the position up to which a list by time is complete; nil if no timer was left out.
	End *logv1.ListPosition
	// Groups count the dead letters by their errors, if that was asked for.
	Groups ErrorGroups
}

// ForecastQuery asks what falls due when.
type ForecastQuery struct {
	// Namespace and Queue choose timers; empty means all.
	Namespace, Queue string
	// From is the beginning of the first step, Step the length of each, Unix milliseconds.
	From, Step int64
	// Steps is at most MaxForecastSteps.
	Steps int
	// Rows bounds the rows; 0, or more than MaxForecastRows, means MaxForecastRows.
	Rows int
	// Shards is how many the reader knows of: it would miss what has gone to a later one.
	Shards int
}

// ForecastRow counts the timers of one queue: those before the first step, in each, and behind the last. Paused ones
// are in no other count.
type ForecastRow = logv1.ForecastRow

// Stats counts what a shard keeps.
type Stats struct {
	// Pending counts neither paused timers nor dead letters.
	Pending, Paused, Dead, Finished, Requests int
	// PayloadBytes are those of all of them.
	PayloadBytes        int64
	AppliedIndex, Epoch uint64
	// Clock is the clock of the last entry, EpochClock that of the entry that opened the epoch.
	Clock, EpochClock int64
	// Cold is about the timers on disk.
	Cold ColdStats
}
