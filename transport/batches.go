package transport

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard"
)

// This file lets batches and other large requests in before they are decoded; guard.go asks it.

// permitKey is the key of a *permit in the context of its call.
type permitKey struct{}

// decoded ends the turn of a call that has been decoded and checked.
func decoded(ctx context.Context) {
	if p, ok := ctx.Value(permitKey{}).(*permit); ok {
		p.endTurn()
	}
}

// encodedSize is the size of a batch in protobuf: as it came, or, over HTTP, as it would have come.
func encodedSize(ctx context.Context, batch interface{ SizeVT() int }) int {
	if p, ok := ctx.Value(permitKey{}).(*permit); ok && p.encoded > 0 {
		return p.encoded
	}
	return batch.SizeVT()
}

// maxHeld is how many calls of one method are held for one connection: what they have sent lies in memory. More are refused.
const maxHeld = 256

// hold lets a caller wait that was told to come back later and did not: its call is not read before.
func (s *Server) hold(ctx context.Context, c *caller) error {
	wait := c.left(s.config.Now())
	if wait == 0 {
		return nil
	}
	s.count(&s.counts.HeldCalls, 1)
	defer c.held.Add(-1)
	if c.held.Add(1) > maxHeld {
		return &shard.OverloadedError{Limit: fmt.Sprintf("%d calls of this connection came back before their time", maxHeld), RetryAfter: wait}
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-s.stopping.Done():
		return errStopping
	case <-ctx.Done():
		return ctx.Err()
	}
}

// caller is who calls one method from the other end of a connection.
type caller struct {
	notBefore atomic.Int64 // when it may come back, in Unix nanoseconds; 0 if it was not refused
	held      atomic.Int64 // calls
}

// left is how long the caller has yet to wait: at most lastRetry. More would say that the clock was set back, which ends the wait.
func (c *caller) left(now time.Time) time.Duration {
	if wait := time.Duration(c.notBefore.Load() - now.UnixNano()); wait > 0 && wait <= lastRetry {
		return wait
	}
	return 0
}

// note remembers a refusal of the whole call, unless it was told of a longer wait before.
func (c *caller) note(now time.Time, err error) {
	if err == nil {
		return
	}
	var overload *shard.OverloadedError
	if errors.As(err, &overload) || errors.As(ErrorOf(status.Convert(err)), &overload) {
		c.notBefore.Store(now.Add(max(c.left(now), min(overload.RetryAfter, lastRetry))).UnixNano())
	}
}

// callerOf knows no one who calls over HTTP: each call is another's.
func callerOf(ctx context.Context, method string) *caller {
	if p, ok := peer.FromContext(ctx); ok {
		if addr, ok := p.Addr.(*callerAddr); ok && method == carillonv1.Timers_CancelBatch_FullMethodName {
			return &addr.cancels
		} else if ok {
			return &addr.schedules
		}
	}
	return &caller{}
}

// Limits of the batches that a node works on at one time.
const (
	// lightBytes: a request up to this size is not asked to wait. It costs less than the asking would bring.
	lightBytes = 4 << 10
	// admittedItems and admittedBytes bound what is being decoded, proposed and waited for; one batch alone may be larger.
	// A node with little memory has fewer bytes here and in waitingBytes (budget.go).
	admittedItems = 8192
	admittedBytes = 16 << 20
	// waitingBytes bounds the requests that wait for that, as they came.
	waitingBytes = 32 << 20
	// admissionWait is how long one waits at most, and half of the time that its caller gives it.
	admissionWait = time.Second
	// firstRetry is the shortest time that a refused caller is told to wait. It grows with the time since the first refusal,
	// up to lastRetry. calmTime without one ends an overload.
	firstRetry = 250 * time.Millisecond
	lastRetry  = 2 * time.Second
	calmTime   = 2 * lastRetry
)

// admission lets batches in, in the order in which they came: few at a time are decoded and checked, so that the goroutines that
// fire and replicate find a processor, and a bounded number of timers is on its way, so that neither memory nor the queues of the
// shards grow with the number of callers. What waits has not been decoded.
type admission struct {
	budget requestBudget    // set once
	now    func() time.Time // set once
	first  chan struct{}    // holds one for the batch that is first in line; the others wait to put theirs
	freed  chan struct{}    // holds a signal for it when something has become free

	mu sync.Mutex
	// What follows is guarded by mu.
	turns         int // how many more may be decoded
	items, bytes  int // that were let in and have not left
	line, waiting int // batches in line, and their bytes
	// overload is when the overload began, refusal when the last one was refused.
	overload, refusal time.Time
	refused           int64
}

// permit is what a batch has that was let in. Both of its functions may be called again.
type permit struct {
	encoded int    // the size in protobuf, 0 if it came in JSON
	endTurn func() // lets the next one be decoded
	leave   func() // gives back all that the batch took
}

func newAdmission(now func() time.Time, budget requestBudget) *admission {
	return &admission{
		budget: budget,
		now:    now,
		turns:  max(1, runtime.GOMAXPROCS(0)/2),
		first:  make(chan struct{}, 1),
		freed:  make(chan struct{}, 1),
	}
}

var errWaited = errors.New("waited too long")

// enter waits until the batch may be decoded.
func (a *admission) enter(ctx, stopping context.Context, items, bytes int) (*permit, error) {
	if err := a.queue(bytes); err != nil {
		return nil, err
	}
	defer a.unqueue(bytes)
	wait := admissionWait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, end.Sub(a.now())/2)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer context.AfterFunc(stopping, func() { stop(errStopping) })()
	ctx, cancel := context.WithTimeoutCause(ctx, wait, errWaited)
	defer cancel()
	select {
	case a.first <- struct{}{}:
		defer func() { <-a.first }()
	case <-ctx.Done():
		return nil, a.gaveUp(ctx)
	}
	for !a.admit(items, bytes) {
		select {
		case <-a.freed:
		case <-ctx.Done():
			return nil, a.gaveUp(ctx)
		}
	}
	p := &permit{endTurn: sync.OnceFunc(func() { a.free(1, 0, 0) })}
	p.leave = sync.OnceFunc(func() { p.endTurn(); a.free(0, items, bytes) })
	return p, nil
}

// queue puts a batch in line, or refuses it.
func (a *admission) queue(bytes int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.line > 0 && a.waiting+bytes > a.budget.waiting {
		return a.refuse(fmt.Sprintf("%s of large requests wait on this node", byteCount(a.budget.waiting)))
	}
	a.line++
	a.waiting += bytes
	return nil
}

func (a *admission) unqueue(bytes int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.line--
	a.waiting -= bytes
}

// gaveUp is the error of a batch that was not let in.
func (a *admission) gaveUp(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if why := context.Cause(ctx); why != errWaited {
		return why
	}
	return a.refuse(fmt.Sprintf("%d timers or %s of large requests are worked on by this node", admittedItems, byteCount(a.budget.admitted)))
}

// admit lets a batch in if there is room.
func (a *admission) admit(items, bytes int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.turns == 0 || a.items > 0 && (a.items+items > admittedItems || a.bytes+bytes > a.budget.admitted) {
		return false
	}
	a.turns--
	a.items += items
	a.bytes += bytes
	return true
}

// free gives back what a batch had, and has the first in line look again.
func (a *admission) free(turns, items, bytes int) {
	a.mu.Lock()
	a.turns += turns
	a.items -= items
	a.bytes -= bytes
	a.mu.Unlock()
	select {
	case a.freed <- struct{}{}:
	default: // a signal is there already
	}
}

// refuse makes the error of a refusal: the longer the overload lasts, the longer is the time to wait. Called with mu held.
func (a *admission) refuse(limit string) error {
	now := a.now()
	if a.refusal.IsZero() || now.Sub(a.refusal) > calmTime {
		a.overload = now
	}
	a.refusal = now
	a.refused++
	return &shard.OverloadedError{Limit: limit, RetryAfter: min(max(firstRetry, now.Sub(a.overload)), lastRetry)}
}
