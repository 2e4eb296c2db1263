package raftfsm

import "sync"

// Code says what became of a command.
type Code uint32

// Codes of Apply. OK and the refusals are the outcome of a command that was applied in its turn.
const (
	OK Code = iota
	NotFound
	AlreadyExists
	RevisionMismatch
	// StaleToken: the delivery's token is old; nothing was changed.
	StaleToken
	// StaleEpoch: the entry was proposed under an epoch that is over; nothing was changed, retry.
	StaleEpoch
	// Invalid: the command is malformed (a client got past validation); nothing was changed.
	Invalid
	// IsPaused and NotPaused: the timer is, or is not; nothing was changed.
	IsPaused
	NotPaused
	// NotPending: the timer is finished; Result.State says how.
	NotPending
	// Moved: a split gives the timer to another shard, or to this one in a moment; nothing was changed. See
	// Result.Shards.
	Moved
	// Closed: a backup is being restored; nothing was changed.
	Closed
)

// Answers of Cancel (in Result.Answer), of Schedule with if-exists keep, of Redrive and of Purge. AnswerFiring is also
// that of a Schedule that replaces, of Reschedule, Pause and Resume: a delivery of the timer as it was is, or may be,
// under way.
const (
	AnswerCancelled uint32 = 1
	AnswerFiring    uint32 = 2
	AnswerFired     uint32 = 3

	AnswerKept uint32 = 1
	// AnswerMore is that of Redrive and Purge: letters are left.
	AnswerMore uint32 = 1
)

// Answers of a touch and of an apply, in the order of carillon.v1.Effect. With AnswerChanged, Detail names what
// differed.
const (
	AnswerMade uint32 = iota + 11
	AnswerMoved
	AnswerAtBound
	AnswerFiredBefore
	AnswerChanged
	AnswerUnchanged
)

// Warning says that a command was applied, but not as its client may expect. The numbers travel between nodes.
type Warning uint8

// The warnings. A write that is repeated under its request ID has none.
const (
	// WarnFiresAfterwards: the extra run waits for the end of the present run.
	WarnFiresAfterwards Warning = iota + 1
	// WarnDueAlready: a run that waits for a consumer stands for the extra run.
	WarnDueAlready
	// WarnExcepted: the run was on an excepted day and is dropped. Result.Due is that of the next run.
	WarnExcepted
	// WarnExceptedLast is WarnExcepted if no run follows. Result.Due is then that of the run which will be dropped.
	WarnExceptedLast
)

// Result is the outcome of one command. A field that does not concern the command is zero.
type Result struct {
	Code Code
	// State says how the timer finished, with NotPending.
	State State
	// inFlight says that a delivery of the timer as it was is in flight; only the caller that waits is told.
	inFlight bool
	Warning  Warning
	Revision uint64
	// Due is the timer's next due time in Unix milliseconds (Schedule, Reschedule, Pause, Resume, Retry, Advance).
	Due int64
	// Count is how many dead letters or receipts a Redrive or Purge handled.
	Count int64
	// ShardTimers is how many timers the shard has after an Import.
	ShardTimers int64
	// Answer is one of the Answer constants.
	Answer uint32
	// FailedItem is the position, in an Atomic that was refused, of the command that Code and Detail are about.
	FailedItem uint32
	// Shards is how many shards the cluster has at least, with Moved.
	Shards uint32
	// RetryAfterMillis is how long the caller should wait, with NoCapacity.
	RetryAfterMillis uint32
	// Detail says more about a refusal: the current revision, the field.
	Detail string
	// Items are the results of the parts of an Atomic, or of the letters of a Redrive or Purge, which Key names. A
	// Redrive or Purge that is repeated under its request ID has none.
	Items []Result
	Key   string
}

// Applied is what Apply tells of one entry.
type Applied struct {
	Index    uint64
	Epoch    uint64
	Clock    int64
	Proposer uint64
	Sequence uint64
	// Begin is true for the entry that opens an epoch.
	Begin bool
	// Stale is true if the entry's epoch was over: all results are StaleEpoch.
	Stale bool
	// Delivered is true if the entry tells how a delivery has ended.
	Delivered bool
	Results   []Result
	pooled    *[]Result
}

// resultPool has the result slices that were released. All shards share it, like bufferPool.
var resultPool = sync.Pool{New: func() any { return new([]Result) }}

// takeResults sets Results to n zero results.
func (a *Applied) takeResults(n int) {
	a.pooled = resultPool.Get().(*[]Result)
	if cap(*a.pooled) < n {
		*a.pooled = make([]Result, n)
	}
	a.Results = (*a.pooled)[:n]
}

// Release lets the Apply of another entry reuse the memory of Results. Call it once, when nobody reads them any more.
// Without it the garbage collector has more to do, that is all.
func (a *Applied) Release() {
	clear(a.Results)
	resultPool.Put(a.pooled)
	a.Results, a.pooled = nil, nil
}
