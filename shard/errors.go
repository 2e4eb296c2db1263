package shard

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// The errors that a caller can act on. Package transport/apierr alone maps them to gRPC codes and back.
var (
	// ErrNotFound: no such timer.
	ErrNotFound = errors.New("timer not found")
	// ErrAlreadyExists: a pending timer has the ID, and the if-exists policy is fail.
	ErrAlreadyExists = errors.New("timer already exists")
	// ErrStaleToken: the delivery's token is old; nothing was changed.
	ErrStaleToken = errors.New("stale delivery token")
	// ErrPaused: the timer is paused; nothing was changed. ErrNotPaused: it is not.
	ErrPaused      = errors.New("timer is paused")
	ErrNotPaused   = errors.New("timer is not paused")
	ErrUnknown     = group.ErrUnknown
	ErrUnavailable = group.ErrUnavailable
)

type (
	// InvalidError names a field, its value and the limit that it breaks; nothing was changed.
	InvalidError = group.InvalidError
	// OverloadedError names the limit that is reached; not applied.
	OverloadedError = group.OverloadedError
	// NotLeaderError says that another replica leads the shard; not applied.
	NotLeaderError = group.NotLeaderError
)

// RevisionError says that the expected revision is not the timer's; nothing was changed.
type RevisionError struct{ Expected, Actual uint64 }

func (e *RevisionError) Error() string {
	return fmt.Sprintf("expected_revision %d does not match the timer's revision %d", e.Expected, e.Actual)
}

// MovedError says that a split gives what was asked for to another shard, or to this one in a moment; nothing was
// changed. The cluster has at least so many shards. To a client it is ErrUnavailable.
type MovedError struct{ Shards int }

func (e *MovedError) Error() string {
	return fmt.Sprintf("%v: shard %d is being split off", ErrUnavailable, e.Shards-1)
}

func (e *MovedError) Unwrap() error { return ErrUnavailable }

// NotPendingError says that the timer is finished, and how; nothing was changed.
type NotPendingError struct{ State raftfsm.State }

func (e *NotPendingError) Error() string {
	how := map[raftfsm.State]string{
		raftfsm.Fired:     "has fired",
		raftfsm.Cancelled: "was cancelled",
		raftfsm.Dead:      "is dead",
		raftfsm.Expired:   "has expired",
	}[e.State]
	if how == "" {
		how = fmt.Sprintf("is in state %d", e.State)
	}
	return "timer " + how
}

// NotSupportedError names a field or call of the contract that this version does not serve yet.
type NotSupportedError struct{ Field string }

func (e *NotSupportedError) Error() string { return e.Field + " is not supported by this version" }

// errorsByCode has the errors of the results that say no more than their code.
var errorsByCode = map[raftfsm.Code]error{
	raftfsm.NotFound:      ErrNotFound,
	raftfsm.AlreadyExists: ErrAlreadyExists,
	raftfsm.IsPaused:      ErrPaused,
	raftfsm.NotPaused:     ErrNotPaused,
	raftfsm.StaleToken:    ErrStaleToken,
	raftfsm.StaleEpoch:    ErrUnavailable,
	raftfsm.Closed:        fmt.Errorf("%w: a backup is being restored, or is held (carillon cluster status)", ErrUnavailable),
}

// ErrOf is the error that a result stands for: nil for OK. A result does not know the revision that was expected.
func ErrOf(r raftfsm.Result) error {
	switch r.Code {
	case raftfsm.OK:
		return nil
	case raftfsm.RevisionMismatch:
		return &RevisionError{Actual: r.Revision}
	case raftfsm.Moved:
		return &MovedError{Shards: int(r.Shards)}
	case raftfsm.NotPending:
		return &NotPendingError{State: r.State}
	case raftfsm.NoCapacity:
		return &OverloadedError{Limit: r.Detail, RetryAfter: time.Duration(r.RetryAfterMillis) * time.Millisecond}
	case raftfsm.Invalid:
		field, limit, _ := strings.Cut(r.Detail, ": ")
		return &InvalidError{Field: field, Value: "(as given)", Limit: limit}
	}
	if err, ok := errorsByCode[r.Code]; ok {
		return err
	}
	return fmt.Errorf("%w: result code %d is from a newer version", ErrUnknown, r.Code)
}
