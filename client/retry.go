package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// op is the state of an operation across all its attempts. It stands for a single call, for one timer of a batched
// call, or for a worker's stream to one node. Only the caller's goroutine touches it, except where noted.
type op struct {
	id        string // the timer's ID; empty if any node can serve the call
	namespace string // the timer's, if it is not the client's
	aboutNode bool   // the response is the serving node's own view; see configuredNode
	ofShard   bool   // shard is preset, and its leader is preferred
	writes    bool
	scans     bool // the node may have to look at all timers
	stream    bool // it is a worker's stream

	started      time.Time // when the call was made
	notBefore    time.Time // the earliest time for the next attempt
	failures     int       // consecutive failures
	hops         int       // consecutive redirects to a leader
	shard        int       // the shard of the last attempt
	via          *endpoint // the endpoint of the last attempt; nil if no node was connected
	lastErr      error     // the error of the last attempt
	maybeApplied bool      // an attempt may have been applied
	done         bool
	err          error

	// These are for batched calls.
	requestID string
	item      []byte        // the encoded item; a retry may replace it, but never changes the bytes that were sent
	cancels   bool          // it is a cancel, not a schedule
	delay     time.Duration // as the caller gave it; 0 if the timer has none

	// The batcher's sender owns these while an attempt is in flight.
	round      *round
	state      atomic.Int32
	reply      any
	attemptErr error
}

// since returns how long ago the call was made, or 0 for the first attempt.
func (o *op) since(now time.Time) time.Duration {
	if o.lastErr == nil {
		return 0
	}
	return max(0, now.Sub(o.started))
}

// retry is the one retry loop of this package. It makes attempts until every op is done or the context ends; then each
// op's err is final. It modifies the slice.
func (c *Client) retry(ctx context.Context, open []*op, attempt func(open []*op)) {
	for {
		began := time.Now()
		attempt(open)
		c.settleRefusals(ctx, open, time.Since(began))
		open = slices.DeleteFunc(open, func(o *op) bool { return o.done })
		if len(open) == 0 {
			return
		}
		earliest := slices.MinFunc(open, func(x, y *op) int { return x.notBefore.Compare(y.notBefore) })
		why := c.sleep(ctx, earliest.notBefore.Sub(c.cfg.Now()), nil)
		if why != nil {
			for _, o := range open {
				o.giveUp(why)
			}
			return
		}
	}
}

// call retries a call that is not batched, and picks a node for each attempt. The function gets elapsedOnServer.
func (c *Client) call(ctx context.Context, o *op, call func(context.Context, *endpoint, time.Duration) error) error {
	_, hasDeadline := ctx.Deadline()
	parent := ctx
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	attempts, start := ctx, c.startAttempt
	if o.scans {
		start = c.watchAttempt // another node would only begin the same work again
		if !hasDeadline {
			attempts, cancel = context.WithTimeout(parent, max(c.cfg.ScanTimeout, c.cfg.CallTimeout))
			defer cancel()
		}
	}
	o.started = c.cfg.Now()
	c.retry(ctx, []*op{o}, func([]*op) {
		pick := c.router.picker(1)
		pick.assign(o)
		if o.via == nil {
			c.handleFailure(o, c.noAddress(ctx))
			return
		}
		attempt, end := start(attempts, o.via)
		err := end(call(attempt, o.via, c.elapsedOnServer(o, c.cfg.Now())))
		switch {
		case err == nil:
			o.done = true
		case attempts.Err() != nil || c.base.Err() != nil: // not the node's fault
			o.maybeApplied = true
		default:
			c.handleFailure(o, atAddress(o.via.addr, err))
		}
	})
	return o.err
}

// noAddress explains why no node is connected. gRPC reveals the cause only to a call, so it makes one.
func (c *Client) noAddress(ctx context.Context) error {
	none := &unavailableError{message: "no node is connected"}
	all := c.router.list()
	if len(all) == 0 {
		return none
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	_, err := all[0].Status(ctx, &carillonv1.StatusRequest{})
	if u, ok := atAddress(all[0].addr, errorOf(err)).(*unavailableError); ok {
		u.maybeApplied = false // the call itself was not sent
		return u
	}
	return none
}

// sleep waits for d, or until wake is ready. If the client or the context has ended, it returns the cause.
func (c *Client) sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	if ctx.Err() == nil && d > 0 {
		pause := time.NewTimer(d)
		defer pause.Stop()
		select {
		case <-pause.C:
		case <-wake:
		case <-ctx.Done():
		case <-c.base.Done():
		}
	}
	return cmp.Or(context.Cause(c.base), context.Cause(ctx))
}

// withDeadline applies CallTimeout to a context that has no deadline. The result does not end with the client: whoever
// waits must watch c.base too.
func (c *Client) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.cfg.CallTimeout)
}

// The pauses between attempts.
var (
	// callBackoff is short, because a failover takes about a second and the caller is waiting.
	callBackoff = backoff.Policy{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond, Jitter: jitterShare}
	// overloadBackoff is longer, so that retries do not add to an overload.
	overloadBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: 5 * time.Second, Jitter: jitterShare}
	// streamBackoff is for a worker's streams.
	streamBackoff = backoff.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second, Jitter: jitterShare}
)

const (
	// jitterShare is the largest share by which a pause is shortened at random, so that clients do not return together.
	jitterShare = 0.5
	// maxHops is how many redirects in a row are followed without a pause. Two nodes could point at each other.
	maxHops = 2
	// suspectFor is how long an address that did not respond is avoided, provided that another one is connected.
	suspectFor = 2 * time.Second
)

// handleFailure decides what a failed attempt means: either the op is done, or it may be retried from notBefore on. An
// error that would recur ends the op. So does a failure inside the server, because a retry could apply the write twice.
func (c *Client) handleFailure(o *op, err error) {
	now := c.cfg.Now()
	o.lastErr = err
	pause := callBackoff
	if o.stream {
		pause = streamBackoff
	}
	wait := pause.Delay(o.failures)
	switch v := err.(type) {
	case *notLeaderError:
		c.router.learnLeader(o.shard, v)
		if v.leader == "" {
			c.requestRefresh()
			break
		}
		o.hops++
		if o.hops <= maxHops {
			o.notBefore = now
			return
		}
	case *unavailableError:
		if o.via != nil && v.silent {
			c.router.markSuspect(o.via)
		}
		o.maybeApplied = o.maybeApplied || v.maybeApplied
		// For a worker's stream a refresh would end the pause, and the next failure would request another refresh.
		// The worker refreshes periodically instead.
		if v != errNotConnected {
			c.requestRefresh()
		}
	case *OverloadedError:
		if v.Quota != "" {
			o.done, o.err = true, err
			if o.writes && o.maybeApplied { // an earlier attempt may have filled the namespace
				o.err = fmt.Errorf("%w: %w", ErrUnknown, err)
			}
			return
		}
		wait = max(wait, overloadBackoff.Delay(o.failures), v.RetryAfter+backoff.Jitter(v.RetryAfter/2, jitterShare))
	default:
		o.done, o.err = true, err
		if broken, ok := err.(*StatusError); ok && o.writes && broken.isServerFailure() {
			o.err = fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		return
	}
	o.failures++
	o.hops = 0
	o.notBefore = now.Add(wait)
}

// retriable reports whether another attempt can help.
func retriable(err error) bool {
	switch e := err.(type) {
	case *notLeaderError, *unavailableError:
		return true
	case *OverloadedError:
		return e.Quota == ""
	}
	return false
}

// permanent reports whether a stream's error would recur on every other stream.
func permanent(err error) bool {
	switch e := err.(type) {
	case *InvalidError, *NotSupportedError, *DeniedError:
		return true
	case *StatusError:
		return e.Code == codes.InvalidArgument || e.Code == codes.PermissionDenied || e.Code == codes.Unauthenticated
	}
	return false
}

// giveUp ends an op because its context has ended or the client is closed.
func (o *op) giveUp(cause error) {
	o.done = true
	maybe := o.writes && o.maybeApplied
	var overloaded *OverloadedError
	kind := ErrUnavailable
	switch {
	case errors.Is(cause, ErrClosed) && maybe:
		o.err = fmt.Errorf("%w: %w", ErrUnknown, ErrClosed)
		return
	case errors.Is(cause, ErrClosed):
		o.err = ErrClosed
		return
	case maybe:
		kind = ErrUnknown
	case errors.As(o.lastErr, &overloaded) && errors.Is(cause, context.DeadlineExceeded):
		o.err = &refusedUntilDeadline{refusal: overloaded, cause: cause}
		return
	case errors.As(o.lastErr, &overloaded):
		kind = overloaded
	}
	if o.lastErr == nil || o.lastErr == error(overloaded) {
		o.err = fmt.Errorf("%w (%w)", kind, cause)
	} else {
		o.err = fmt.Errorf("%w (%w): %w", kind, cause, o.lastErr)
	}
}
