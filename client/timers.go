package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Schedule schedules a timer. When it returns nil, the timer is on the disks of a majority of its replicas. Errors:
// *InvalidError, ErrAlreadyExists, *RevisionError, *NotSupportedError, *OverloadedError, ErrUnavailable, ErrUnknown,
// ErrClosed.
func (c *Client) Schedule(ctx context.Context, t Timer) (Scheduled, error) {
	return c.runOne(ctx, "schedule", c.newOps(1).schedule(&t))
}

func (c *Client) runOne(ctx context.Context, name string, o *op) (Scheduled, error) {
	c.runBatched(ctx, []*op{o})
	r := o.scheduled()
	if r.Err != nil {
		r.Err = wrap(name, o.id, r.Err)
	}
	return r.Scheduled, r.Err
}

// ScheduleResult is the result of one timer of a batch.
type ScheduleResult struct {
	Scheduled
	// Err is nil or one of the errors of Schedule.
	Err error
}

// BatchError says that items of a batch failed; each result has its own error. It unwraps to the first one.
type BatchError struct {
	// Failed counts the items that failed, and Items all of them. First is the index of the first failure.
	Failed, Items, First int
	Err                  error
}

func (e *BatchError) Error() string {
	return fmt.Sprintf("%d of %d items failed, first item %d: %v", e.Failed, e.Items, e.First, e.Err)
}

// Unwrap returns the error of the first item that failed.
func (e *BatchError) Unwrap() error { return e.Err }

// ScheduleBatch schedules any number of timers, each as Schedule does. It sends them in batches to their shards'
// leaders. The results are in the order of the timers. The error is a *BatchError if any timer failed.
func (c *Client) ScheduleBatch(ctx context.Context, timers []Timer) ([]ScheduleResult, error) {
	return runBatch(ctx, c, "schedule batch", timers, (*ops).schedule, (*op).scheduled)
}

// runBatch makes a batched call for each item, and returns the results in order.
func runBatch[T, R any](
	ctx context.Context, c *Client, name string, items []T, prepare func(*ops, *T) *op, result func(*op) R,
) ([]R, error) {
	return batchResults(name, runItems(ctx, c, items, prepare), result)
}

// runItems returns the operations of the items when all are done.
func runItems[T any](ctx context.Context, c *Client, items []T, prepare func(*ops, *T) *op) []*op {
	all := make([]*op, len(items))
	b := c.newOps(len(items))
	for i := range items {
		all[i] = prepare(b, &items[i])
	}
	c.runBatched(ctx, slices.Clone(all))
	return all
}

// batchResults returns the result of each operation, and a *BatchError if any has failed.
func batchResults[R any](name string, all []*op, result func(*op) R) ([]R, error) {
	results := make([]R, len(all))
	failed := BatchError{Items: len(all)}
	for i, o := range all {
		results[i] = result(o)
		if o.err == nil {
			continue
		}
		failed.Failed++
		if failed.Err == nil {
			failed.First, failed.Err = i, o.err
		}
	}
	if failed.Err != nil {
		return results, wrap(name, "", &failed)
	}
	return results, nil
}

// ops builds the ops of one call.
type ops struct {
	c       *Client
	now     time.Time
	free    []op // allocated together
	encoder encoder
}

func (c *Client) newOps(n int) *ops {
	return &ops{c: c, now: c.cfg.Now(), encoder: encoder{left: n}}
}

func (b *ops) op(id string) *op {
	if len(b.free) == 0 {
		b.free = make([]op, min(b.encoder.left, 32))
	}
	o := &b.free[0]
	b.free = b.free[1:]
	o.id, o.writes, o.started = id, true, b.now
	return o
}

// schedule checks and encodes a timer, and generates a request ID if it has none. The op of an invalid timer is already
// done.
func (b *ops) schedule(t *Timer) *op { return b.scheduleAs(t, func(*carillonv1.ScheduleRequest) {}) }

// scheduleAs is like schedule, but lets the caller add to the request.
func (b *ops) scheduleAs(t *Timer, more func(*carillonv1.ScheduleRequest)) *op {
	o := b.op(t.ID)
	o.err = t.check()
	if o.err != nil {
		o.done = true
		return o
	}
	request := b.encoder.request(t, b.c.cfg.Namespace)
	more(request)
	fillRequestID(&request.RequestId)
	o.requestID = request.RequestId
	o.delay = t.After
	o.item = b.encoder.item(request)
	o.err = checkSize(1, len(o.item))
	o.done = o.err != nil
	return o
}

func (o *op) scheduled() ScheduleResult {
	r := ScheduleResult{Scheduled: Scheduled{RequestID: o.requestID}, Err: o.err}
	if o.err == nil {
		r.fill(o.reply.(*carillonv1.ScheduleResponse))
	}
	return r
}

func (s *Scheduled) fill(pb *carillonv1.ScheduleResponse) {
	s.Due = timeOf(pb.GetDue())
	s.Revision = pb.GetRevision()
	s.Kept = pb.GetKept()
	s.Shard = int(pb.GetShard())
	s.Effect = Effect(pb.GetEffect())
	s.Changes = pb.GetChanges()
	s.Local = pb.GetLocal()
	s.Zone = pb.GetZone()
	s.DeliveryUnderWay = pb.GetDeliveryUnderWay()
	s.End = timeOf(pb.GetEnd())
	s.Warnings = Warnings(strings.Join(pb.GetWarnings(), "\n"))
}

// CancelOutcome says how far a timer had come when it was cancelled.
type CancelOutcome int32

// The three outcomes of a cancel. An unknown timer is ErrNotFound, and a dead or expired one ErrNotPending.
const (
	// CancelCancelled means that no delivery starts afterwards.
	CancelCancelled = CancelOutcome(carillonv1.CancelOutcome_CANCEL_OUTCOME_CANCELLED)
	// CancelFiring means that a delivery had started, or may have under an earlier leader. It may still complete, but
	// no further attempt starts.
	CancelFiring = CancelOutcome(carillonv1.CancelOutcome_CANCEL_OUTCOME_FIRING)
	// CancelFired means that the delivery had been acked. The cancel changed nothing.
	CancelFired = CancelOutcome(carillonv1.CancelOutcome_CANCEL_OUTCOME_FIRED)
)

func (o CancelOutcome) String() string {
	return enumWord(carillonv1.CancelOutcome(o), "CANCEL_OUTCOME_", "outcome")
}

// Cancellation names a timer to cancel.
type Cancellation struct {
	ID string
	// ExpectedRevision, if not 0, must be the timer's revision.
	ExpectedRevision int64
	// RequestID is as in Timer.
	RequestID string
}

// CancelResult is the result of one Cancellation.
type CancelResult struct {
	Outcome  CancelOutcome
	Revision int64
	// RequestID is the one that was sent.
	RequestID string
	// Err is set in the results of CancelBatch: nil or one of the errors of CancelDetail.
	Err error
}

// Cancel cancels a timer. It returns true if no delivery starts afterwards, and false if the timer was firing or had
// fired. An unknown timer is ErrNotFound, and a dead or expired one ErrNotPending.
func (c *Client) Cancel(ctx context.Context, id string) (bool, error) {
	r, err := c.CancelDetail(ctx, Cancellation{ID: id})
	return err == nil && r.Outcome == CancelCancelled, err
}

// CancelDetail cancels a timer and says how far it had come. Errors: ErrNotFound, ErrNotPending (it is dead or
// expired), *RevisionError, *InvalidError, *OverloadedError, ErrUnavailable, ErrUnknown, ErrClosed.
func (c *Client) CancelDetail(ctx context.Context, x Cancellation) (CancelResult, error) {
	return c.runCancel(ctx, c.newOps(1).cancel(&x))
}

func (c *Client) runCancel(ctx context.Context, o *op) (CancelResult, error) {
	c.runBatched(ctx, []*op{o})
	r := o.cancelled()
	if r.Err != nil {
		r.Err = wrap("cancel", o.id, r.Err)
	}
	return r, r.Err
}

// CancelBatch cancels any number of timers, each as CancelDetail does. The results are in the order of the items; the
// error is nil if every item has an outcome, else a *BatchError.
func (c *Client) CancelBatch(ctx context.Context, items []Cancellation) ([]CancelResult, error) {
	return runBatch(ctx, c, "cancel batch", items, (*ops).cancel, (*op).cancelled)
}

// cancel encodes a cancellation, and generates a request ID if it has none.
func (b *ops) cancel(x *Cancellation) *op {
	o := b.op(x.ID)
	o.cancels = true
	request := b.encoder.cancellation(x, b.c.cfg.Namespace)
	fillRequestID(&request.RequestId)
	o.requestID, o.item = request.RequestId, b.encoder.item(request)
	return o
}

// cancellation builds the request for a cancel. The result shares memory with the encoder.
func (e *encoder) cancellation(x *Cancellation, namespace string) *carillonv1.CancelRequest {
	e.cancel = carillonv1.CancelRequest{
		Namespace:        namespace,
		Id:               x.ID,
		RequestId:        x.RequestID,
		ExpectedRevision: x.ExpectedRevision,
	}
	return &e.cancel
}

func (o *op) cancelled() CancelResult {
	r := CancelResult{RequestID: o.requestID, Err: o.err}
	if o.err == nil {
		pb := o.reply.(*carillonv1.CancelResponse)
		r.Outcome, r.Revision = CancelOutcome(pb.GetOutcome()), pb.GetRevision()
	}
	return r
}

// Move is a timer's new due time. Set at most one of Due and After, as in Timer.
type Move struct {
	Due   time.Time
	After time.Duration
	// ExpectedRevision, if not 0, must be the timer's revision.
	ExpectedRevision int64
	// RequestID is as in Timer.
	RequestID string
}

// Reschedule moves a pending timer to a new due time, and keeps everything else. A recurring timer then continues on
// its schedule, and a paused timer stays paused. A finished timer is ErrNotPending while it is retained, and an unknown
// one ErrNotFound. The other errors are those of Schedule.
func (c *Client) Reschedule(ctx context.Context, id string, m Move) (Scheduled, error) {
	fillRequestID(&m.RequestID)
	if err := checkWhen(m.Due, m.After); err != nil {
		return Scheduled{RequestID: m.RequestID}, wrap("reschedule", id, err)
	}
	request := &carillonv1.RescheduleRequest{
		Namespace:        c.cfg.Namespace,
		Id:               id,
		RequestId:        m.RequestID,
		ExpectedRevision: m.ExpectedRevision,
		When:             &carillonv1.RescheduleRequest_Due{Due: optionalTime(m.Due)},
	}
	var pb *carillonv1.RescheduleResponse
	o := &op{id: id, writes: true}
	err := c.call(ctx, o, func(ctx context.Context, e *endpoint, since time.Duration) (err error) {
		if m.Due.IsZero() {
			request.When = &carillonv1.RescheduleRequest_Delay{Delay: durationpb.New(remaining(m.After, since))}
		}
		pb, err = e.Reschedule(ctx, request)
		return err
	})
	if err != nil {
		err = wrap("reschedule", id, err)
	}
	return changed(pb, m.RequestID), err
}

// Get returns a timer, even a finished one while it is retained. It sees every write that has returned before. An
// unknown timer is ErrNotFound.
func (c *Client) Get(ctx context.Context, id string) (TimerStatus, error) {
	pb, err := read(ctx, c, "get", id, (*endpoint).Get, &carillonv1.GetRequest{Namespace: c.cfg.Namespace, Id: id})
	return statusOf(pb.GetTimer()), err
}
