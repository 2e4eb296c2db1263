package outbox

import (
	"errors"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

// This file turns a row into a request. It reads no clock.

const (
	// touchSlack is the least that Carillon takes. It makes Carillon write a touch to its log, and so remember its request ID.
	touchSlack = time.Millisecond
	// overtakenDelay is the least delay of a timer that the next row moves; see row.request.
	overtakenDelay = 10 * time.Second
)

// request returns the request of a schedule or a touch. clock is the cluster's, and sinceRead has passed since the row was
// read. The timer is as if it had been created at the row's time; see due.go.
func (r *row) request(clock client.Clock, sinceRead time.Duration) (*carillonv1.ScheduleRequest, []string, error) {
	if clock.Test { // it stands still, so the row has no age
		return r.decode(r.operation, clock.Now)
	}
	writtenAt := clock.Now.Add(-r.age - sinceRead)
	request, warnings, err := r.decode(r.operation, writtenAt)
	if err != nil {
		return nil, nil, err
	}
	due, known := backdate(request, writtenAt, clock.Now)

	// After an outage a timer can be overdue although the next row moved it in time. It must not fire in the moment between
	// the two rows. The row is sent all the same, in case the next one is refused.
	until := latestDue(request.Timer, clock.Now.Add(overtakenDelay))
	if known && until.After(due) && until.After(clock.Now) && r.isOvertaken(due.Sub(writtenAt), writtenAt) {
		setDue(request, until, clock.Now)
	}
	return request, warnings, nil
}

// decode reads an operation of the row's timer as the HTTP API would have read it at a time.
func (r *row) decode(op operation, at time.Time) (*carillonv1.ScheduleRequest, []string, error) {
	body := []byte(op.body)
	// Relative timestamps are rounded down to the millisecond, so their base is rounded up.
	clock := input.Clock{Now: ceilToMillisecond(at), In: embeddedZones.In}
	request, warnings, err := jsonreq.Put{ID: r.id, Body: body}.Decode(clock, embeddedZones)
	if invalid, ok := errors.AsType[*jsonreq.InvalidError](err); ok {
		invalid.Field = jsonreq.NameInPut(body, invalid.Field)
	}
	if err != nil {
		return nil, nil, err
	}
	request.Timer.Namespace = r.namespace
	request.RequestId = r.requestID
	if op.kind == opTouch {
		request.IfExists = carillonv1.IfExists_IF_EXISTS_TOUCH
	}
	if request.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH && request.Slack == nil {
		request.Slack = durationpb.New(touchSlack)
	}
	return request, warnings, nil
}

// isOvertaken reports whether the next row replaces or touches the timer, and was written before the timer could fire.
func (r *row) isOvertaken(dueAfter time.Duration, writtenAt time.Time) bool {
	if r.next == nil || r.next.kind == opCancel {
		return false
	}
	if !r.committedWithNext && r.age-r.next.age >= dueAfter {
		return false
	}
	next, _, err := r.decode(*r.next, writtenAt)
	if err != nil || next.ExpectedRevision != 0 {
		return false
	}
	return next.IfExists == carillonv1.IfExists_IF_EXISTS_REPLACE || next.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH
}

// voidRequest returns a schedule with the row's request ID that changes nothing, because no timer has the revision that it
// expects. Carillon remembers the answer, and gives it to an earlier attempt of the row that is still on its way.
func (r *row) voidRequest() *carillonv1.ScheduleRequest {
	return &carillonv1.ScheduleRequest{
		Timer: &carillonv1.Timer{
			Namespace: r.namespace,
			Id:        r.id,
			When:      &carillonv1.Timer_Delay{Delay: durationpb.New(time.Hour)},
			Target:    &carillonv1.Timer_Queue{Queue: "void"},
		},
		IfExists:         carillonv1.IfExists_IF_EXISTS_REPLACE,
		ExpectedRevision: math.MaxInt64,
		RequestId:        r.requestID,
	}
}
