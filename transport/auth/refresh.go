package auth

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// A provider may sign with a key as soon as it has published it. TOKEN_INVALID ends a worker for good, so a JWT with
// an unknown key is judged only by a key set that was fetched after the JWT came. Anybody can send such a JWT, so
// fetches are shared and paced, and the callers that wait for one are bounded.

const (
	refreshGap        = time.Second
	maxRefreshWaiters = 256
)

// UnknownKeyError is the refusal of a JWT whose key is not in the set as it was fetched last.
type UnknownKeyError struct {
	Refusal  *Error
	Provider *Provider
}

func (e *UnknownKeyError) Error() string { return e.Refusal.Error() }

func (e *UnknownKeyError) Unwrap() error { return e.Refusal }

var errManyWaiters = errors.New("too many calls wait for it")

// refresher shares fetches among callers.
type refresher struct {
	waiters, begun atomic.Int64

	once sync.Once
	turn chan struct{} // holds one for the caller that fetches, which alone touches what follows
	next <-chan time.Time
	err  error
}

// AwaitRefresh returns the outcome of a fetch of the key set that began after the call.
func (p *Provider) AwaitRefresh(ctx context.Context) error {
	r := &p.refresher
	defer r.waiters.Add(-1)
	if r.waiters.Add(1) > maxRefreshWaiters {
		return errManyWaiters
	}
	begunBefore := r.begun.Load()
	r.once.Do(func() { r.turn, r.next = make(chan struct{}, 1), time.After(0) })
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if r.begun.Load() > begunBefore {
		return r.err
	}
	select {
	case <-r.next:
	case <-ctx.Done():
		return ctx.Err()
	}
	r.begun.Add(1)
	r.err = p.Refresh(ctx)
	r.next = time.After(refreshGap)
	return r.err
}
