package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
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

// Handler processes one delivery. Returning nil acks it. Returning an error, or panicking, nacks it with the error's
// text. RetryAfter, Refuse and ErrGiveBack choose other outcomes. If the timer keeps its runs, the error's text becomes the
// run's note; Delivery.SetNote gives a run that succeeds a note.
//
// The context ends with the delivery's lease, because the timer is then delivered again. The cause is ErrLeaseEnded;
// WorkOptions.ExtendFor and Delivery.ExtendLease postpone that. The context also ends DrainTimeout after the context of
// Work. A handler that then returns the context's error has not failed: the timer goes to another worker.
//
// A timer can be delivered more than once, unless it is AtMostOnce. Use Delivery.DedupKey to recognise a duplicate, or
// Epoch, Revision and Attempt as a fencing token.
type Handler func(ctx context.Context, d Delivery) error

// WorkOptions configures a worker. The zero value has the defaults.
type WorkOptions struct {
	// Concurrency is how many handlers run at once, 1 to 10,000. The default is 16.
	Concurrency int
	// Prefetch is how many deliveries each node may send before a handler has started them, 1 to 10,000. The default is
	// Concurrency. A waiting delivery uses up its lease. If it is at most once, it is lost when this process dies.
	Prefetch int
	// Name identifies this worker to the nodes, in at most 255 bytes. The default is Config.Name.
	Name string
	// DrainTimeout is how long running handlers may go on after the context of Work has ended. Then their contexts end
	// too. It also limits the wait for the confirmation of their acks. The default is 30 s.
	DrainTimeout time.Duration
	// ExtendFor is how long the worker keeps extending the lease of a running handler, and with it the handler's
	// context. With 0, only Delivery.ExtendLease extends a lease.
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
		return invalid("concurrency", fmt.Sprint(o.Concurrency), "expected 1 to 10,000")
	}
	if o.Prefetch < 1 || o.Prefetch > maxConcurrency {
		return invalid("prefetch", fmt.Sprint(o.Prefetch), "expected 1 to 10,000")
	}
	if o.DrainTimeout < 0 {
		return invalid("drain timeout", o.DrainTimeout.String(), "must not be negative")
	}
	if o.ExtendFor < 0 {
		return invalid("extend for", o.ExtendFor.String(), "must not be negative")
	}
	return checkText("worker", o.Name, 1, maxQueueBytes)
}

// Delivery is one attempt to deliver a timer to a consumer.
type Delivery struct {
	Namespace, ID, Queue string
	Payload              []byte
	ContentType          string
	Headers, Labels      map[string]string
	// Due is when the timer was due. It is the same in all attempts.
	Due time.Time
	// HandedOut is the leader's clock when this attempt started.
	HandedOut time.Time
	// LeaseEnd is when the lease ends, by the leader's clock. Without an ack or nack the timer is then retried.
	LeaseEnd time.Time
	// Received is when it arrived, by this client's clock.
	Received time.Time
	// Attempt is 1 for the first delivery. Of two deliveries of one timer, the one with the greater (Epoch, Revision,
	// Attempt) supersedes the other, whichever arrives first.
	Attempt         int
	Epoch, Revision int64
	Shard           int
	// Last is true if a failure of this attempt makes the timer a dead letter.
	Last bool
	// AtMostOnce is true if the timer is already completed. Then the result counts only for health, there is no
	// lease, and no other attempt follows.
	AtMostOnce bool
	// Token identifies this delivery in an ack or nack. It is opaque.
	Token []byte
	// WantsNote is true if the timer keeps its runs, so that SetNote has an effect.
	WantsNote bool

	note  *atomic.Pointer[string] // nil unless WantsNote
	lease *lease                  // nil unless a handler has the delivery
	runID int64                   // 0 from a node of an older version
}

// DedupKey is the same for all attempts of one run of a timer, and differs between runs: store it with the effect of a
// handler to recognise a repeated delivery. The Python and JavaScript SDKs compute the same key.
func (d Delivery) DedupKey() string {
	run := cmp.Or(d.runID, d.Due.UnixMilli())
	return fmt.Sprintf("%s/%s#%d", d.Namespace, d.ID, run)
}

// SetNote says what the handler has done, such as "sent 42 mails". If the handler then returns nil, Runs shows the first
// 200 bytes with the run. A later call replaces the note.
func (d Delivery) SetNote(note string) {
	if d.note != nil {
		d.note.Store(new(cutText(note, maxNoteBytes)))
	}
}

// noteText is the last text of SetNote; empty if there is none.
func (d Delivery) noteText() string {
	if d.note == nil || d.note.Load() == nil {
		return ""
	}
	return *d.note.Load()
}

func deliveryOf(pb *carillonv1.Delivery, received time.Time) Delivery {
	var note *atomic.Pointer[string]
	if pb.GetWantsNote() {
		note = new(atomic.Pointer[string])
	}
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
		WantsNote:   pb.GetWantsNote(),
		note:        note,
		runID:       pb.GetRunId(),
	}
}

// RetryAfter wraps a handler's error so that the next attempt starts after d, in place of the timer's own backoff. A
// negative d means at once. A nil error stays nil.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return &retryAfterError{error: err, delay: max(0, d)}
}

type retryAfterError struct {
	error
	delay time.Duration
}

func (e *retryAfterError) Unwrap() error { return e.error }

// Refuse wraps the error of a handler that can never succeed. The timer becomes a dead letter at once, with the error's
// text and the reason DeadRefused. A nil error stays nil.
func Refuse(err error) error {
	if err == nil {
		return nil
	}
	return &refusedError{err}
}

type refusedError struct{ error }

func (e *refusedError) Unwrap() error { return e.error }

// ErrGiveBack releases a delivery that the handler has not started on. The handler returns it, or an error that wraps
// it. The timer is delivered again at once, and no attempt is counted. This worker may get it again, unless it is
// stopping.
var ErrGiveBack = errors.New("given back")

// Work calls the handler for each delivery of a queue, until the context ends.
//
// It then stops gracefully and returns nil. It releases the deliveries that no handler has started, without counting an
// attempt. It waits for the running handlers, at most for DrainTimeout, and for the confirmation of their acks.
// AtMostOnce deliveries cannot be released, so those that have arrived still go to the handler during that time.
//
// Work keeps a stream to every live member and reopens broken ones. It fails only with an error that retrying cannot
// heal: *InvalidError, *NotSupportedError, *DeniedError, *StatusError (for a permission) or ErrClosed.
func (c *Client) Work(ctx context.Context, queue string, handler Handler, options WorkOptions) error {
	return c.WorkQueues(ctx, []string{queue}, handler, options)
}

// WorkQueues is like Work, for 1 to 64 queues. The queues share Concurrency, in the order in which deliveries arrive.
// Prefetch applies to each queue.
func (c *Client) WorkQueues(ctx context.Context, queues []string, handler Handler, options WorkOptions) error {
	queues = slices.Compact(slices.Sorted(slices.Values(queues)))
	w := &worker{
		c:         c,
		queues:    queues,
		names:     strings.Join(queues, ","),
		handler:   handler,
		options:   options.withDefaults(c.cfg),
		changed:   make(chan struct{}, 1),
		following: make(map[feed]bool),
		open:      make(map[*stream]bool),
	}
	err := w.validate()
	if err == nil {
		err = w.run(ctx)
	}
	if err != nil {
		return wrap("work", w.names, err)
	}
	return nil
}

func (w *worker) validate() error {
	if len(w.queues) < 1 || len(w.queues) > maxQueues {
		return invalid("queues", fmt.Sprint(len(w.queues)), fmt.Sprint("expected 1 to ", maxQueues))
	}
	for _, queue := range w.queues {
		if err := checkText("queue", queue, 1, maxQueueBytes); err != nil {
			return err
		}
	}
	if err := w.options.validate(); err != nil {
		return err
	}
	if w.handler == nil {
		return errors.New("no handler")
	}
	return nil
}
