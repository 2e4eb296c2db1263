package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Defaults and limits of WorkOptions.
const (
	DefaultConcurrency  = 16
	DefaultDrainTimeout = 30 * time.Second
	maxQueues           = 64
	maxConcurrency      = 10_000
)

// Handler deals with one delivery. Nil acks it; an error or a panic nacks it, with the error's text (see RetryAfter for
// the wait before the next attempt, Refuse for the dead letters, ErrGiveBack for what was not begun). The context ends when
// the delivery's lease ends (cause ErrLeaseEnded; Delivery.ExtendLease puts that off), for then the timer is handed out
// again, and DrainTimeout after that of Work: who then returns its error has not failed, and the timer goes to others. A
// timer can be delivered more than once, unless it is AtMostOnce: Epoch, Revision and Attempt fence.
type Handler func(ctx context.Context, d Delivery) error

// WorkOptions says how a queue is worked; the zero value takes the defaults.
type WorkOptions struct {
	// Concurrency is the most handlers that run at once, 1 to 10,000; 16 if 0.
	Concurrency int
	// Prefetch is the most deliveries that each node may have sent and no handler has started, 1 to 10,000; Concurrency
	// if 0. What waits here uses up its lease; if it is at most once, it is lost if this process dies.
	Prefetch int
	// Name names this worker to the nodes, at most 255 bytes; Config.Name if empty.
	Name string
	// DrainTimeout is how long handlers that run when the context of Work ends may go on; then their contexts end, too. It also bounds
	// the wait for the confirmation of their acks; 30 s if 0.
	DrainTimeout time.Duration
	// ExtendFor has the lease extended while a handler runs, for at most so long; the handler's context moves with it. With 0 a
	// lease is extended only by Delivery.ExtendLease.
	ExtendFor time.Duration
}

func (o WorkOptions) withDefaults(c Config) WorkOptions {
	o.Concurrency = cmp.Or(o.Concurrency, DefaultConcurrency)
	o.Prefetch = cmp.Or(o.Prefetch, o.Concurrency)
	o.Name = cmp.Or(o.Name, c.Name)
	o.DrainTimeout = cmp.Or(o.DrainTimeout, DefaultDrainTimeout)
	return o
}

func (o WorkOptions) validate() error {
	if o.Concurrency < 1 || o.Concurrency > maxConcurrency {
		return &InvalidError{"concurrency", fmt.Sprint(o.Concurrency), "1 to 10,000"}
	}
	if o.Prefetch < 1 || o.Prefetch > maxConcurrency {
		return &InvalidError{"prefetch", fmt.Sprint(o.Prefetch), "1 to 10,000"}
	}
	if o.DrainTimeout < 0 {
		return &InvalidError{"drain timeout", o.DrainTimeout.String(), "must not be negative"}
	}
	if o.ExtendFor < 0 {
		return &InvalidError{"extend for", o.ExtendFor.String(), "must not be negative"}
	}
	return checkText("worker", o.Name, 1, maxQueueBytes)
}

// Delivery is one attempt to hand a timer to a consumer.
type Delivery struct {
	Namespace, ID, Queue string
	Payload              []byte
	ContentType          string
	Headers, Labels      map[string]string
	// Due is when the timer was to fire (of the first attempt).
	Due time.Time
	// HandedOut is the leader's clock when this attempt started.
	HandedOut time.Time
	// LeaseEnd is when, by the leader's clock, it is tried again if there is no answer.
	LeaseEnd time.Time
	// Received is when it arrived, by this client's clock.
	Received time.Time
	// Attempt is 1 for the first delivery. For one timer, (Epoch, Revision, Attempt) only grows.
	Attempt         int
	Epoch, Revision int64
	Shard           int
	// Last is true if a failure of this attempt is the end: the dead letters.
	Last bool
	// AtMostOnce is true if the delivery is settled already: the handler's answer changes nothing, no lease ends, and there
	// is no other attempt.
	AtMostOnce bool
	// Token settles the delivery; opaque.
	Token []byte

	lease *lease // of a delivery that a handler has; nil else
	runID int64  // 0 from a node of an older version
}

// DedupKey is the same for all attempts of one run of a timer, and differs between runs: store it with the effect of a
// handler to recognise a repeated delivery. The Python and JavaScript SDKs compute the same key.
func (d Delivery) DedupKey() string {
	run := cmp.Or(d.runID, d.Due.UnixMilli())
	return fmt.Sprintf("%s/%s#%d", d.Namespace, d.ID, run)
}

func deliveryOf(pb *carillonv1.Delivery, received time.Time) Delivery {
	return Delivery{
		Namespace:   pb.GetNamespace(),
		ID:          pb.GetId(),
		Queue:       pb.GetQueue(),
		Payload:     pb.GetPayload(),
		ContentType: pb.GetContentType(),
		Headers:     pb.GetHeaders(),
		Labels:      pb.GetLabels(),
		Due:         timeOf(pb.GetDue()),
		HandedOut:   timeOf(pb.GetHandedOut()),
		LeaseEnd:    timeOf(pb.GetLeaseEnd()),
		Received:    received,
		Attempt:     int(pb.GetAttempt()),
		Epoch:       pb.GetEpoch(),
		Revision:    pb.GetRevision(),
		Shard:       int(pb.GetShard()),
		Last:        pb.GetLast(),
		AtMostOnce:  pb.GetGuarantee() == carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE,
		Token:       pb.GetToken(),
		runID:       pb.GetRunId(),
	}
}

// RetryAfter wraps a handler's error so that the next attempt starts after d instead of after the timer's own back-off;
// a negative d means at once. A nil error stays nil.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return &retryAfterError{err, max(0, d)}
}

type retryAfterError struct {
	error
	delay time.Duration
}

func (e *retryAfterError) Unwrap() error { return e.error }

// Refuse wraps a handler's error so that the timer goes to the dead letters at once, with the error's text and the reason
// DeadRefused: for what will never work. A nil error stays nil.
func Refuse(err error) error {
	if err == nil {
		return nil
	}
	return &refusedError{err}
}

type refusedError struct{ error }

func (e *refusedError) Unwrap() error { return e.error }

// ErrGiveBack, returned by a handler (or wrapped), gives back a delivery that it has not begun: others get it at once, and no
// attempt is counted. It comes back to this worker, too, unless that is stopping.
var ErrGiveBack = errors.New("given back")

// Work hands the deliveries of a queue to the handler until the context ends; then it takes no more, gives back what no
// handler has started (no attempt is counted), waits for the handlers that run (at most DrainTimeout), confirms their acks
// and returns nil. What is AtMostOnce cannot be given back: what has arrived is handed to the handler in that time. Work keeps a stream to every live member and opens broken ones again; only an error that cannot
// heal ends it: *InvalidError, *NotSupportedError, *StatusError (a permission), ErrClosed.
func (c *Client) Work(ctx context.Context, queue string, handler Handler, options WorkOptions) error {
	return c.WorkQueues(ctx, []string{queue}, handler, options)
}

// WorkQueues is Work for 1 to 64 queues. They share the Concurrency, in the order in which deliveries arrive; Prefetch is that of each.
func (c *Client) WorkQueues(ctx context.Context, queues []string, handler Handler, options WorkOptions) error {
	options, queues = options.withDefaults(c.cfg), slices.Compact(slices.Sorted(slices.Values(queues)))
	names := strings.Join(queues, ",")
	err := cmp.Or(checkQueues(queues), options.validate())
	if err == nil && handler == nil {
		err = errors.New("no handler")
	}
	if err == nil {
		w := &worker{
			c: c, queues: queues, names: names, handler: handler, options: options, changed: make(chan struct{}, 1),
			following: make(map[feed]bool), open: make(map[*stream]bool),
		}
		err = w.run(ctx)
	}
	if err != nil {
		return wrap("work", names, err)
	}
	return nil
}

func checkQueues(queues []string) (err error) {
	if len(queues) < 1 || len(queues) > maxQueues {
		return &InvalidError{"queues", fmt.Sprint(len(queues)), fmt.Sprint("1 to ", maxQueues)}
	}
	for _, queue := range queues {
		err = cmp.Or(err, checkText("queue", queue, 1, maxQueueBytes))
	}
	return err
}
