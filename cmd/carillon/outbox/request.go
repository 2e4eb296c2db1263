package outbox

import (
	"cmp"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// This file turns a row into a request. It reads no clock.

const (
	// touchSlack is the least that Carillon takes. It makes Carillon write a touch to its log, and so remember its request ID.
	touchSlack = time.Millisecond
	// overtakenDelay is the least delay of a timer that the next row takes back; see row.request.
	overtakenDelay = 10 * time.Second
)

// request returns the request of a schedule or a touch. clock is the cluster's, and sinceRead has passed since the row was
// read.
//
// A delay counts from the row's time. The request has what is left of it, as a delay too, so it does not matter whether
// the clocks of the database and the cluster agree.
func (r *row) request(clock client.Clock, sinceRead time.Duration) (*carillonv1.ScheduleRequest, []string, error) {
	age := r.age + sinceRead
	if clock.Test {
		age = 0 // a test clock stands still
	}
	writtenAt := clock.Now.Add(-age)
	request, warnings, err := r.decode(r.operation, writtenAt)
	if err != nil {
		return nil, nil, err
	}
	timer := request.Timer
	dueAfter, isSimple := dueAfter(timer, writtenAt)
	if delay := timer.GetDelay().AsDuration(); delay > 0 {
		setDelay(timer, max(0, delay-age))
	}
	// After an outage a timer can be overdue although the next row cancelled or moved it in time. It must not fire in the
	// moment between the two rows. The row is sent all the same, in case the next one is refused.
	if isSimple && dueAfter-age < overtakenDelay && r.isOvertaken(dueAfter, writtenAt) {
		if timer.Expiry == nil || timer.Expiry.AsTime().After(clock.Now.Add(overtakenDelay+sendTimeout)) {
			setDelay(timer, overtakenDelay)
		}
	}
	return request, warnings, nil
}

// decode reads an operation of the row's timer as the HTTP API would have read it at a time.
func (r *row) decode(op operation, at time.Time) (*carillonv1.ScheduleRequest, []string, error) {
	body := []byte(op.body)
	// Relative timestamps are rounded down to the millisecond, so their base is rounded up.
	clock := input.Clock{Now: at.Add(time.Millisecond - 1).Truncate(time.Millisecond), In: (*recur.Zones)(nil).In}
	request, warnings, err := jsonreq.Put{ID: r.id, Body: body}.Decode(clock, nil)
	if invalid, ok := errors.AsType[*jsonreq.InvalidError](err); ok {
		invalid.Field = jsonreq.NameInPut(body, invalid.Field)
	}
	if err != nil {
		return nil, nil, err
	}
	request.Timer.Namespace = r.namespace
	request.RequestId = cmp.Or(request.RequestId, r.requestID)
	if op.kind == opTouch {
		request.IfExists = carillonv1.IfExists_IF_EXISTS_TOUCH
	}
	if request.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH && request.Slack == nil {
		request.Slack = durationpb.New(touchSlack)
	}
	return request, warnings, nil
}

// dueAfter returns how long after its row's time a timer is due. It is not ok for a timer that recurs.
func dueAfter(timer *carillonv1.Timer, writtenAt time.Time) (_ time.Duration, ok bool) {
	switch {
	case timer.Repeat != nil:
		return 0, false
	case timer.Local != "":
		wall, zone, isLocal := input.Local(timer.Local)
		due, err := (*recur.Zones)(nil).In(zone, wall)
		return due.Sub(writtenAt), isLocal && err == nil
	case timer.GetDue() != nil:
		return timer.GetDue().AsTime().Sub(writtenAt), true
	}
	return timer.GetDelay().AsDuration(), timer.GetDelay() != nil
}

// isOvertaken reports whether the next row cancels or replaces the timer, and was written before the timer was due.
func (r *row) isOvertaken(dueAfter time.Duration, writtenAt time.Time) bool {
	if r.next == nil || r.age-r.next.age >= dueAfter {
		return false
	}
	if r.next.kind == opCancel {
		return true
	}
	next, _, err := r.decode(*r.next, writtenAt)
	if err != nil || next.ExpectedRevision != 0 {
		return false
	}
	return next.IfExists == carillonv1.IfExists_IF_EXISTS_REPLACE || next.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH
}

func setDelay(timer *carillonv1.Timer, delay time.Duration) {
	timer.When = &carillonv1.Timer_Delay{Delay: durationpb.New(delay)}
	timer.Local = ""
}
