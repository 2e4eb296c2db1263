package admission

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const (
	// MaxItems bounds the timers that are being decoded, proposed and waited for.
	MaxItems = 8192
	// MaxWait is the longest time that a request waits to be admitted.
	MaxWait = time.Second
	// MinRetryAfter and MaxRetryAfter bound how long a refused caller is told to wait.
	MinRetryAfter = 250 * time.Millisecond
	MaxRetryAfter = 2 * time.Second
	// overloadEndsAfter is how long no request must be refused for an overload to count as over.
	overloadEndsAfter = 2 * MaxRetryAfter
)

var errWaitedTooLong = errors.New("waited too long")

// Queue admits large requests in order, as far as its budget allows.
type Queue struct {
	budget Budget           // set before sharing
	now    func() time.Time // set before sharing
	// head holds an element while a request is at the head of the queue. The others block on sending theirs, and the
	// runtime serves blocked senders in order.
	head chan struct{}
	// freed holds a signal for the request at the head when capacity was released.
	freed chan struct{}

	mu sync.Mutex
	// The fields below are guarded by mu.
	stats         Stats
	overloadStart time.Time
	lastRefusal   time.Time
}

// Stats describes a Queue at one moment.
type Stats struct {
	// Items and Bytes belong to the requests that were admitted and not released yet.
	Items, Bytes int
	// Waiting counts the requests in the queue, and WaitingBytes is their size.
	Waiting, WaitingBytes int
	// FreeDecodeSlots is how many more requests may be decoded at the same time.
	FreeDecodeSlots int
	// Refused counts all requests that were ever refused.
	Refused int64
}

// Permit is held by an admitted request. Both of its functions may be called more than once.
type Permit struct {
	// Decoded frees the request's decoding slot for the next request.
	Decoded func()
	// Release frees all that the request holds.
	Release func()
	// EncodedBytes is for the holder: the size of the request in protobuf, or 0 if it came in JSON.
	EncodedBytes int
}

// NewQueue returns an empty queue.
func NewQueue(now func() time.Time, budget Budget) *Queue {
	return &Queue{
		budget: budget,
		now:    now,
		head:   make(chan struct{}, 1),
		freed:  make(chan struct{}, 1),
		stats:  Stats{FreeDecodeSlots: max(1, runtime.GOMAXPROCS(0)/2)},
	}
}

// Stats returns the current figures.
func (q *Queue) Stats() Stats {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stats
}

// Enter waits until a request with so many items and bytes may be decoded. It fails with a *shard.OverloadedError if
// that takes too long, with apierr.ErrStopping when stopping ends, and with the cause of ctx when that ends.
func (q *Queue) Enter(ctx, stopping context.Context, items, bytes int) (*Permit, error) {
	if err := q.enqueue(bytes); err != nil {
		return nil, err
	}
	defer q.dequeue(bytes)

	wait := MaxWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, deadline.Sub(q.now())/2)
	}
	ctx, abort := context.WithCancelCause(ctx)
	stopWatching := context.AfterFunc(stopping, func() { abort(apierr.ErrStopping) })
	defer stopWatching()
	ctx, cancel := context.WithTimeoutCause(ctx, wait, errWaitedTooLong)
	defer cancel()

	select {
	case q.head <- struct{}{}:
		defer func() { <-q.head }()
	case <-ctx.Done():
		return nil, q.waitError(ctx)
	}
	for !q.tryAdmit(items, bytes) {
		select {
		case <-q.freed:
		case <-ctx.Done():
			return nil, q.waitError(ctx)
		}
	}
	permit := &Permit{Decoded: sync.OnceFunc(q.freeDecodeSlot)}
	permit.Release = sync.OnceFunc(func() {
		permit.Decoded()
		q.release(items, bytes)
	})
	return permit, nil
}

// enqueue counts a request as waiting, or refuses it if too many bytes wait.
func (q *Queue) enqueue(bytes int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stats.Waiting > 0 && q.stats.WaitingBytes+bytes > q.budget.Waiting {
		return q.refuseLocked(fmt.Sprintf("%d bytes of large requests wait on this node", q.budget.Waiting))
	}
	q.stats.Waiting++
	q.stats.WaitingBytes += bytes
	return nil
}

func (q *Queue) dequeue(bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stats.Waiting--
	q.stats.WaitingBytes -= bytes
}

// tryAdmit admits a request if there is capacity for it.
func (q *Queue) tryAdmit(items, bytes int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	alone := q.stats.Items == 0
	fits := q.stats.Items+items <= MaxItems && q.stats.Bytes+bytes <= q.budget.Admitted
	if q.stats.FreeDecodeSlots == 0 || !(alone || fits) {
		return false
	}
	q.stats.FreeDecodeSlots--
	q.stats.Items += items
	q.stats.Bytes += bytes
	return true
}

func (q *Queue) freeDecodeSlot() {
	q.mu.Lock()
	q.stats.FreeDecodeSlots++
	q.mu.Unlock()
	q.wakeHead()
}

func (q *Queue) release(items, bytes int) {
	q.mu.Lock()
	q.stats.Items -= items
	q.stats.Bytes -= bytes
	q.mu.Unlock()
	q.wakeHead()
}

func (q *Queue) wakeHead() {
	select {
	case q.freed <- struct{}{}:
	default: // a signal is there already
	}
}

// waitError returns the error of a request whose wait has ended without admission.
func (q *Queue) waitError(ctx context.Context) error {
	if cause := context.Cause(ctx); cause != errWaitedTooLong {
		return cause
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.refuseLocked(fmt.Sprintf(
		"%d timers or %d bytes of large requests are worked on by this node", MaxItems, q.budget.Admitted))
}

// refuseLocked counts a refusal and returns its error. The longer the overload has lasted, the later the caller is
// told to retry.
func (q *Queue) refuseLocked(limit string) error {
	now := q.now()
	if q.lastRefusal.IsZero() || now.Sub(q.lastRefusal) > overloadEndsAfter {
		q.overloadStart = now
	}
	q.lastRefusal = now
	q.stats.Refused++
	retryAfter := min(max(now.Sub(q.overloadStart), MinRetryAfter), MaxRetryAfter)
	return &shard.OverloadedError{Limit: limit, RetryAfter: retryAfter}
}
