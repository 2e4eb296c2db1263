// Package poll waits for what a test cannot be told of, by checking again and again. Only tests and jepsen-lite import it.
//
//	var poller = poll.Every(20 * time.Millisecond).For(time.Minute)
//
//	poller.Until(t, "n1 leads", func() bool { return c.leader() == "n1" })
//
// The first check runs at once, and no later check begins at or after the limit. A check is never interrupted. Checks
// run on the caller's goroutine, and waits use package time, so a Poller works in a synctest bubble.
package poll

import (
	"context"
	"errors"
	"time"
)

// Poller says how often and for how long to check. It is a value without state, so tests may share it.
type Poller struct {
	interval time.Duration
	// limit is 0 if only the context ends the wait.
	limit           time.Duration
	afterFirstCheck bool
}

// Every returns a Poller that sleeps for an interval between two checks. It has no limit.
func Every(interval time.Duration) Poller { return Poller{interval: interval} }

// For returns a Poller that gives up after a limit.
func (p Poller) For(limit time.Duration) Poller {
	p.limit = limit
	return p
}

// AfterFirstCheck returns a Poller whose limit counts from the end of the first check. It is for a check that may
// itself wait out a fault.
func (p Poller) AfterFirstCheck() Poller {
	p.afterFirstCheck = true
	return p
}

// Final marks an error that no waiting can mend. A check that returns it is not repeated.
func Final(err error) error { return finalError{err} }

type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

// Retry repeats a check until it returns nil or a Final error, and returns that. When the limit is reached or ctx ends,
// it returns the last error. It prefers one from before ctx ended, since later ones rarely say more than that.
func (p Poller) Retry(ctx context.Context, check func() error) error {
	began := time.Now()
	var last error
	for {
		err := check()
		if _, isFinal := errors.AsType[finalError](err); err == nil || isFinal {
			return err
		}
		if last == nil && p.afterFirstCheck {
			began = time.Now()
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-time.After(p.interval):
		case <-ctx.Done():
		}
		if ctx.Err() != nil || p.limit != 0 && time.Since(began) >= p.limit {
			return last
		}
	}
}

var errNotYet = errors.New("the condition does not hold")

// Holds waits for a condition, and reports whether it came true within the limit.
func (p Poller) Holds(condition func() bool) bool {
	return p.Retry(context.Background(), func() error {
		if !condition() {
			return errNotYet
		}
		return nil
	}) == nil
}

// T is the part of testing.TB that a Poller needs. The programs of jepsen-lite thus do not link package testing.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Until waits for a condition, and fails the test if it does not come true within the limit.
func (p Poller) Until(t T, what string, condition func() bool) {
	t.Helper()
	if !p.Holds(condition) {
		t.Fatalf("timed out after %v, waiting until %s", p.limit, what)
	}
}

// Eventually repeats a check until it returns nil, and fails the test with the last error if it never does.
func (p Poller) Eventually(t T, check func() error) {
	t.Helper()
	if err := p.Retry(context.Background(), check); err != nil {
		t.Fatalf("%v", err)
	}
}
