package raftfsm

import (
	"fmt"
	"sync"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
)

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

// NoCapacity is the Code of a command that the leader has refused because memory or disk space is short. Nothing was
// changed, and no entry was written. Detail names the limit, and RetryAfterMillis says when to try again.
const NoCapacity Code = 64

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

// AnswerEnded is that of an apply whose schedule has no run left. It follows the answers above in the order of
// carillon.v1.Effect.
const AnswerEnded = AnswerUnchanged + 1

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
	// inFlight is true if a delivery of the timer as it was is in flight; only the caller that waits is told.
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
	// Expired is true if the entry has dropped side records whose time was over. An undo copy has a payload.
	Expired bool
	Results []Result
	pooled  *[]Result
}

// resultPool has the result slices that were released. All shards share it, like bufferPool.
var resultPool = sync.Pool{New: func() any { return new([]Result) }}

// allocResults sets Results to n zero results.
func (a *Applied) allocResults(n int) {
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

func invalid(field, format string, args ...any) *Result {
	return &Result{Code: Invalid, Detail: field + ": " + fmt.Sprintf(format, args...)}
}

// A result is stored with its request ID and sent between nodes. Both formats are released, and have only two numbers
// for the eight fields Due, Count, ShardTimers, Shards, RetryAfterMillis, Answer, State and FailedItem. The code and
// the kind of command decide which field a number stands for. Only the code below knows how.

// resultKind is what a reader must know of a command to unpack its result.
type resultKind uint8

const (
	timerResult  resultKind = iota // of a command about one timer
	countResult                    // of a Redrive or a Purge
	importResult                   // of an Import
	atomicResult                   // of an Atomic
)

func resultKindOf(c *Command) resultKind {
	switch c.GetKind().(type) {
	case *logv1.Command_Redrive, *logv1.Command_Purge:
		return countResult
	case *logv1.Command_Import:
		return importResult
	case *logv1.Command_Atomic:
		return atomicResult
	}
	return timerResult
}

// pack returns the two numbers that are stored and sent.
func (r *Result) pack(kind resultKind) (due int64, answer uint32) {
	switch {
	case r.Code == Moved:
		due = int64(r.Shards)
	case r.Code == NoCapacity:
		due = int64(r.RetryAfterMillis)
	case kind == countResult:
		due = r.Count
	case kind == importResult:
		due = r.ShardTimers
	default:
		due = r.Due
	}
	switch {
	case kind == atomicResult:
		answer = r.FailedItem
	case r.Code == NotPending:
		answer = uint32(r.State)
	default:
		answer = r.Answer
	}
	return due, answer
}

// unpack is the inverse of pack. Code and Detail must be set already.
func (r *Result) unpack(kind resultKind, due int64, answer uint32) {
	switch {
	case r.Code == Moved:
		r.Shards = uint32(due)
	case r.Code == NoCapacity:
		r.RetryAfterMillis = uint32(due)
	case kind == countResult:
		r.Count = due
	case kind == importResult:
		r.ShardTimers = due
	default:
		r.Due = due
	}
	switch {
	case kind == atomicResult:
		r.FailedItem = answer
		if r.Code == NotPending {
			r.State = stateNamed(r.Detail) // the position has taken the number of the state
		}
	case r.Code == NotPending:
		r.State = State(answer)
	default:
		r.Answer = answer
	}
}

// stateNamed is the inverse of State.String; 0 for an unknown name.
func stateNamed(name string) State {
	for state := Pending; state <= Expired; state++ {
		if state.String() == name {
			return state
		}
	}
	return 0
}

// ResultsToProto encodes the results of commands, one for each, for another node.
func ResultsToProto(cmds []*Command, results []Result) *logv1.ResultList {
	list := &logv1.ResultList{Results: make([]*logv1.Result, len(results))}
	for i := range results {
		list.Results[i] = resultToProto(resultKindOf(cmds[i]), &results[i])
	}
	return list
}

func resultToProto(kind resultKind, r *Result) *logv1.Result {
	p := &logv1.Result{Code: uint32(r.Code), Revision: r.Revision, Detail: r.Detail, Key: r.Key, Warning: uint32(r.Warning)}
	p.DueMs, p.Answer = r.pack(kind)
	for i := range r.Items {
		p.Items = append(p.Items, resultToProto(timerResult, &r.Items[i]))
	}
	return p
}

// ResultsFromProto decodes what another node answered to commands. The list must have one result for each.
func ResultsFromProto(cmds []*Command, list *logv1.ResultList) []Result {
	results := make([]Result, len(list.Results))
	for i, p := range list.Results {
		results[i] = resultFromProto(resultKindOf(cmds[i]), p)
	}
	return results
}

func resultFromProto(kind resultKind, p *logv1.Result) Result {
	r := Result{Code: Code(p.Code), Revision: p.Revision, Detail: p.Detail, Key: p.Key, Warning: Warning(p.Warning)}
	r.unpack(kind, p.DueMs, p.Answer)
	for _, item := range p.Items {
		r.Items = append(r.Items, resultFromProto(timerResult, item))
	}
	return r
}

// The ways in which a log entry or a snapshot can be refused. Each means that this replica must not go on.
var (
	// ErrCorrupt: the bytes are not what was written (magic, checksum, length, structure).
	ErrCorrupt = framing.ErrCorrupt
	// ErrUnsupported: it was written by a newer version (format version, type, kind of command, field).
	ErrUnsupported = framing.ErrUnsupported
)
