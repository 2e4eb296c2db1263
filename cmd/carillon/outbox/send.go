package outbox

import (
	"context"
	"errors"
	"time"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/jsonreq"
)

const (
	// sendTimeout is how long after its read a row may be sent. It outlasts a failover. Then the row waits in the table.
	sendTimeout = 2 * time.Second
	// clockMaxAge is how long a reading of the cluster's clock is carried forward by the relay's own.
	clockMaxAge = 10 * time.Second
	// slowReading is how long a reading may take before it is soon replaced.
	slowReading = 100 * time.Millisecond
)

var errLocked = errors.New("an earlier row of this ID is locked by an open transaction")

// result is how a send has ended.
type result int

const (
	applied result = iota
	// refused means that the row itself is at fault, so another attempt would fail too.
	refused
	// deferred means that the row must be sent again later.
	deferred
)

type outcome struct {
	*row
	result   result
	err      error
	warnings []string
}

// frees reports whether another row of the key can be sent once this one is settled.
func (o outcome) frees() bool { return o.next != nil && o.result != deferred }

// sender sends rows to a cluster. It is safe for concurrent use.
type sender struct {
	cluster *client.Client
	// reading holds the last reading of the cluster's clock. Whoever has taken it out may renew it.
	reading chan clockReading
}

type clockReading struct {
	client.Clock
	// askedAt is before the cluster read its clock. So the time that is computed from it is never behind.
	askedAt time.Time
	maxAge  time.Duration
}

func newSender(cluster *client.Client) *sender {
	s := &sender{cluster: cluster, reading: make(chan clockReading, 1)}
	s.reading <- clockReading{}
	return s
}

func (s *sender) send(ctx context.Context, r *row) outcome {
	ctx, cancel := context.WithDeadline(ctx, r.readAt.Add(sendTimeout))
	defer cancel()
	o := outcome{row: r}
	switch {
	case r.locked:
		o.err = errLocked
	case r.kind == opCancel:
		o.err = s.cancel(ctx, r)
	case r.cancelled:
		o.err = s.void(ctx, r)
	default:
		o.warnings, o.err = s.schedule(ctx, r)
	}
	o.result = resultOf(o.err)
	return o
}

func (s *sender) cancel(ctx context.Context, r *row) error {
	_, err := s.cluster.CancelRequest(ctx, &carillonv1.CancelRequest{Namespace: r.namespace, Id: r.id, RequestId: r.requestID})
	if errors.Is(err, client.ErrNotFound) || errors.Is(err, client.ErrNotPending) {
		return nil // no such timer is pending, which is what the application wanted
	}
	return err
}

// void takes the place of a schedule or a touch that a later row cancels, so that its timer never fires.
//
// It cancels at once, because the row might have moved a timer that is about to fire. The row may also have been sent
// before, and must not arrive after the cancel. So its request ID is used up, unless a quota would make the cancel wait.
func (s *sender) void(ctx context.Context, r *row) error {
	if err := s.cancel(ctx, r); err != nil {
		return err
	}
	_, err := s.cluster.ScheduleRequest(ctx, r.voidRequest())
	overloaded, _ := errors.AsType[*client.OverloadedError](err)
	if resultOf(err) == refused || overloaded != nil && overloaded.Quota != "" {
		return nil
	}
	return err
}

func (s *sender) schedule(ctx context.Context, r *row) (warnings []string, err error) {
	clock, err := s.clock(ctx, r.namespace)
	if err != nil {
		return nil, err
	}
	request, warnings, err := r.request(clock, time.Since(r.readAt))
	if err != nil {
		return nil, err
	}
	_, err = s.cluster.ScheduleRequest(ctx, request)
	return warnings, err
}

// clock returns the time of a namespace. Only under a test clock do namespaces differ, and each row needs a call.
func (s *sender) clock(ctx context.Context, namespace string) (client.Clock, error) {
	var reading clockReading
	select {
	case reading = <-s.reading:
		defer func() { s.reading <- reading }()
	case <-ctx.Done():
		return client.Clock{}, client.ErrUnavailable
	}
	if reading.Test || time.Since(reading.askedAt) > reading.maxAge {
		askedAt := time.Now()
		clock, err := s.cluster.NamespaceClock(ctx, namespace)
		if err != nil {
			return clock, err
		}
		reading = clockReading{Clock: clock, askedAt: askedAt, maxAge: clockMaxAge}
		if took := time.Since(askedAt); took > slowReading {
			reading.maxAge = 2 * took // it may be ahead by as long as it took
		}
	}
	if reading.Test {
		return reading.Clock, nil
	}
	return client.Clock{Now: reading.Now.Add(time.Since(reading.askedAt))}, nil
}

// resultOf refuses a row only for an error that is known to be about the row. Every other error, such as that of a wrong
// token, would empty the whole outbox into the refusals.
func resultOf(err error) result {
	if err == nil {
		return applied
	}
	if invalid, ok := errors.AsType[*client.InvalidError](err); ok && invalid.Field == "address" {
		return deferred
	}
	switch reasonOf(err) {
	case carillonv1.ReasonInvalid, carillonv1.ReasonNotSupported, carillonv1.ReasonAlreadyExists,
		carillonv1.ReasonRevision, carillonv1.ReasonPaused, carillonv1.ReasonNotPending:
		return refused
	}
	return deferred
}

// reasonOf returns the stable name of an error.
func reasonOf(err error) string {
	if _, ok := errors.AsType[*jsonreq.InvalidError](err); ok {
		return carillonv1.ReasonInvalid
	}
	return client.Reason(err)
}
