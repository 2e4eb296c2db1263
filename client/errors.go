package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The errors that a caller can act on, for errors.Is.
var (
	// ErrNotFound: no such timer.
	ErrNotFound = errors.New("timer not found")
	// ErrAlreadyExists: a pending timer has the ID, and the if-exists policy is fail.
	ErrAlreadyExists = errors.New("timer already exists")
	// ErrUnknown: the context ended, or the server failed, while it was not known whether the write had been applied; repeat
	// it with the same request ID, or read the timer.
	ErrUnknown = errors.New("outcome unknown")
	// ErrUnavailable: no node could serve the call before the context ended; nothing was changed.
	ErrUnavailable = errors.New("cluster unavailable")
	// ErrClosed: the client is closed.
	ErrClosed = errors.New("client closed")
	// ErrPaused: the timer is paused, and the call is not for paused ones. Nothing was changed.
	ErrPaused = errors.New("timer is paused")
	// ErrNotPaused: Resume of a timer that is not paused. Nothing was changed.
	ErrNotPaused = errors.New("timer is not paused")
	// ErrNotPending: the call is for pending timers, and this one is not; a *NotPendingError says what it is. Nothing was
	// changed.
	ErrNotPending = errors.New("timer is not pending")
	// ErrStale: the delivery's token is old: its lease ended, the leader changed, or an answer or a change came first.
	ErrStale = errors.New("the delivery is not held any more")
	// ErrLeaseEnded is the cause of a handler's context that ended because the delivery's lease did.
	ErrLeaseEnded = errors.New("the delivery's lease ended")
)

// InvalidError names a field (as the contract spells it), its value and the limit that it breaks; nothing was changed.
type InvalidError struct{ Field, Value, Limit string }

func (e *InvalidError) Error() string {
	if e.Value == "" {
		return fmt.Sprintf("%s is not valid: %s", e.Field, e.Limit)
	}
	return fmt.Sprintf("%s %s is not valid: %s", e.Field, e.Value, e.Limit)
}

// RevisionError says that the expected revision is not the timer's; nothing was changed.
type RevisionError struct{ Expected, Actual int64 }

func (e *RevisionError) Error() string {
	return fmt.Sprintf("expected revision %d does not match the timer's revision %d", e.Expected, e.Actual)
}

// NotPendingError is ErrNotPending with the state that the timer has.
type NotPendingError struct{ State string }

func (e *NotPendingError) Error() string { return ErrNotPending.Error() + ": it is " + e.State }

// Is makes it ErrNotPending.
func (e *NotPendingError) Is(target error) bool { return target == ErrNotPending }

// AtomicError says which item of an atomic batch failed, counted from 0; nothing was changed. It unwraps to the item's
// error.
type AtomicError struct {
	Item int
	Err  error
}

func (e *AtomicError) Error() string {
	return fmt.Sprintf("nothing was changed: item %d: %v", e.Item, e.Err)
}

// Unwrap returns the item's error.
func (e *AtomicError) Unwrap() error { return e.Err }

// NotSupportedError names a field or call that the server's version does not serve.
type NotSupportedError struct{ Field string }

func (e *NotSupportedError) Error() string { return e.Field + " is not supported by this version" }

// OverloadedError names the limit that was reached; nothing was changed. RetryAfter is what the server asked to wait, 0
// if it did not say.
type OverloadedError struct {
	Limit      string
	RetryAfter time.Duration
	// Quota is "max_timers" or "max_bytes" if the namespace is full, else empty. That does not pass by itself, so the
	// client returns it at once; an overload it tries again for as long as the call may last.
	Quota string
}

func (e *OverloadedError) Error() string {
	if e.Quota != "" {
		return "limit reached: " + e.Limit + "; cancel timers, purge dead letters or raise the quota"
	}
	if e.RetryAfter > 0 {
		return fmt.Sprintf("limit reached: %s; retry after %v", e.Limit, e.RetryAfter.Round(time.Millisecond))
	}
	return "limit reached: " + e.Limit
}

// DeniedError says that the token does not allow the call; nothing was changed. Reason is TOKEN_MISSING, TOKEN_INVALID, TOKEN_EXPIRED,
// TOKEN_REVOKED, ROLE_MISSING or OTHER_TENANT.
type DeniedError struct{ Reason, Message string }

func (e *DeniedError) Error() string { return e.Message }

// StatusError is any other answer of a server. If a write was cut short by it (an internal error), it comes with ErrUnknown.
type StatusError struct {
	Code    codes.Code
	Message string
}

func (e *StatusError) Error() string { return e.Message }

// broken says that the server did not refuse but fail, at some point of its work.
func (e *StatusError) broken() bool {
	return e.Code == codes.Internal || e.Code == codes.Unknown || e.Code == codes.DataLoss
}

// notLeaderError: not applied; the leader and its address are empty if the node knows none.
type notLeaderError struct{ leader, addr string }

func (e *notLeaderError) Error() string {
	if e.leader == "" {
		return "the shard has no leader"
	}
	return "the shard's leader is " + e.leader + " at " + e.addr
}

// unavailableError: the node could not be asked, or could not answer.
type unavailableError struct {
	message string
	maybe   bool // the call may have been applied
	silent  bool // the node itself did not answer
}

func (e *unavailableError) Error() string { return e.message }

// word ties a reason of the contract's table (carillonv1.ErrorKinds) to the error of this package that says it.
type word struct {
	reason string
	is     func(error) bool
	make   func(carillonv1.Failure) error
}

func fixed(reason string, err error) word {
	return word{reason, func(e error) bool { return errors.Is(e, err) }, func(carillonv1.Failure) error { return err }}
}

func typed[E error](reason string, make func(carillonv1.Failure) E) word {
	return word{
		reason,
		func(err error) bool { _, ok := errors.AsType[E](err); return ok },
		func(f carillonv1.Failure) error { return make(f) },
	}
}

// words are in the order in which they count: of an error that is several, the first. What can be tried again has an error of its own inside
// this package, and goes out as ErrUnavailable or ErrUnknown when no attempt is left.
var words = []word{
	typed(carillonv1.ReasonInvalid, func(f carillonv1.Failure) *InvalidError {
		return &InvalidError{Field: f.Metadata["field"], Value: f.Metadata["value"], Limit: f.Metadata["limit"]}
	}),
	typed(carillonv1.ReasonNotSupported, func(f carillonv1.Failure) *NotSupportedError {
		return &NotSupportedError{Field: f.Metadata["field"]}
	}),
	fixed(carillonv1.ReasonNotFound, ErrNotFound),
	fixed(carillonv1.ReasonAlreadyExists, ErrAlreadyExists),
	typed(carillonv1.ReasonRevision, func(f carillonv1.Failure) *RevisionError {
		return &RevisionError{Expected: int64(f.Number("expected")), Actual: int64(f.Number("actual"))}
	}),
	fixed(carillonv1.ReasonStaleToken, ErrStale),
	fixed(carillonv1.ReasonPaused, ErrPaused),
	fixed(carillonv1.ReasonNotPaused, ErrNotPaused),
	{carillonv1.ReasonNotPending, func(err error) bool { return errors.Is(err, ErrNotPending) }, func(f carillonv1.Failure) error {
		if f.Metadata["state"] == "" {
			return ErrNotPending
		}
		return &NotPendingError{State: strings.ToLower(strings.TrimPrefix(f.Metadata["state"], "STATE_"))}
	}},
	typed(carillonv1.ReasonLimit, func(f carillonv1.Failure) *OverloadedError {
		return &OverloadedError{Limit: f.Metadata["limit"], RetryAfter: f.Retry, Quota: f.Metadata["quota"]}
	}),
	{carillonv1.ReasonUnknown, func(err error) bool { return errors.Is(err, ErrUnknown) }, func(f carillonv1.Failure) error {
		return &unavailableError{message: f.Message, maybe: true}
	}},
	typed(carillonv1.ReasonNotLeader, func(f carillonv1.Failure) *notLeaderError {
		return &notLeaderError{leader: f.Metadata["leader"], addr: f.Metadata["address"]}
	}),
	{carillonv1.ReasonUnavailable, func(err error) bool { return errors.Is(err, ErrUnavailable) }, func(f carillonv1.Failure) error {
		return &unavailableError{message: f.Message}
	}},
}

// Reason is the stable word of the contract for an error of this package, as "TIMER_NOT_FOUND": for logs, metrics and exit codes. It is empty for
// what is no answer to a call (ErrClosed), and for a *StatusError.
func Reason(err error) string {
	if denied, ok := errors.AsType[*DeniedError](err); ok {
		return denied.Reason
	}
	for _, w := range words {
		if w.is(err) {
			return w.reason
		}
	}
	return ""
}

// errorOf turns the error of a gRPC call into one of this package's.
func errorOf(err error) error {
	if _, ours := err.(*unavailableError); ours || err == nil {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		st = status.FromContextError(err)
	}
	f := carillonv1.FailureOf(st)
	f.Message = plain(f.Message)
	err = errorOfFailure(f)
	// Of an atomic batch it says which item was refused; what can be tried again stays as it is.
	item, ierr := strconv.Atoi(f.Metadata["item"])
	if _, other := err.(*StatusError); ierr != nil || other || retriable(err) {
		return err
	}
	return &AtomicError{Item: item, Err: err}
}

// itemErrorOf turns the error of one item of a batch into one of this package's.
func itemErrorOf(e *carillonv1.ItemError) error { return errorOfFailure(carillonv1.FailureOfItem(e)) }

func errorOfFailure(f carillonv1.Failure) error {
	if f.Denies() {
		return &DeniedError{f.Reason, f.Metadata["why"]}
	}
	for _, w := range words {
		if w.reason == f.Reason {
			return w.make(f)
		}
	}
	switch f.Code { // without a reason it comes from gRPC itself, or from something between us and the node
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Aborted:
		return &unavailableError{message: f.Message, maybe: true, silent: true}
	case codes.NotFound:
		return ErrNotFound
	case codes.AlreadyExists:
		return ErrAlreadyExists
	case codes.Unimplemented:
		if strings.Contains(f.Message, "HTTP status code") {
			return &unavailableError{message: "no Carillon node answers here: " + f.Message, silent: true}
		}
		return &NotSupportedError{Field: f.Message}
	}
	return &StatusError{Code: f.Code, Message: f.Message}
}

// plain takes gRPC's own words out of a message: who reads it wants to know which address did not answer and why.
func plain(message string) string {
	for _, words := range []string{"connection error: desc = ", "transport: ", "Error while dialing: "} {
		message = strings.Replace(message, words, "", 1)
	}
	return strings.Trim(message, `"`)
}
