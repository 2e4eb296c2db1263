package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// This file has the load of the scenarios in which a resource runs out (exhaust.go).

const (
	// A flood has so many writers, whose batches have at most so many timers and bytes.
	floodWriters                      = 8
	floodBatchTimers, floodBatchBytes = 500, 512 << 10
	// floodCall is how long a writer waits for one batch. It is less than the SDK would wait after a refusal.
	floodCall = 4 * time.Second
	// A cluster is full when it has only refused for floodFullFor. One that takes floodMostBytes has failed to refuse.
	floodFullFor   = 8 * time.Second
	floodMostBytes = 4 << 30
	// floodTimerBytes is the least that a timer takes beside its payload.
	floodTimerBytes = 100
	// floodStall is how long a cluster may do nothing of what is waited for.
	floodStall = time.Minute
)

// flood is writers that do not stop when they are refused. Their timers are due at once, in a queue without workers.
type flood struct {
	client  *client.Client
	queue   string
	payload []byte
	// limit is what a refusal must say.
	limit string

	mu sync.Mutex
	// What follows is guarded by mu. owed has the numbers of the timers that were accepted and not yet delivered or cancelled.
	next, accepted        int
	owed                  map[int]bool
	acceptedAt, refusedAt time.Time
}

func newFlood(c *client.Client, queue string, payloadBytes int, limit string) *flood {
	return &flood{client: c, queue: queue, payload: make([]byte, payloadBytes), limit: limit, owed: map[int]bool{}}
}

func (f *flood) id(number int) string { return fmt.Sprintf("%s-%012d", f.queue, number) }

// start starts the writers, and returns what stops them.
func (f *flood) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var writers sync.WaitGroup
	for range floodWriters {
		writers.Go(func() {
			for ctx.Err() == nil && !f.overflows() {
				if f.write(min(floodBatchTimers, floodBatchBytes/len(f.payload))) == 0 {
					_ = local.Pause(ctx, 50*time.Millisecond) // the loop looks at the context
				}
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

// write schedules one batch, and returns how many of it were accepted.
func (f *flood) write(count int) (accepted int) {
	f.mu.Lock()
	first := f.next
	f.next += count
	f.mu.Unlock()
	timers := make([]client.Timer, count)
	for i := range timers {
		timers[i] = client.Timer{ID: f.id(first + i), After: time.Millisecond, Queue: f.queue, Payload: f.payload}
	}
	ctx, cancel := context.WithTimeout(context.Background(), floodCall)
	defer cancel()
	results, _ := f.client.ScheduleBatch(ctx, timers) // the results have the errors
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, result := range results {
		refusal, refused := errors.AsType[*client.OverloadedError](result.Err)
		switch {
		case result.Err == nil:
			f.owed[first+i], f.acceptedAt = true, time.Now()
			accepted++
		case refused && strings.Contains(refusal.Limit, f.limit):
			f.refusedAt = time.Now()
		}
	}
	f.accepted += accepted
	return accepted
}

func (f *flood) counts() (accepted, owed int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.accepted, len(f.owed)
}

func (f *flood) overflows() bool {
	accepted, _ := f.counts()
	return accepted*(len(f.payload)+floodTimerBytes) > floodMostBytes
}

// awaitFull returns when the cluster has refused all for a while, by the right name. check is asked meanwhile.
func (f *flood) awaitFull(ctx context.Context, check func() error) error {
	for {
		f.mu.Lock()
		full := !f.acceptedAt.IsZero() && f.refusedAt.Sub(f.acceptedAt) > floodFullFor
		f.mu.Unlock()
		switch {
		case full:
			return check()
		case f.overflows():
			return fmt.Errorf("%d MiB were accepted without a lasting refusal for %q", floodMostBytes>>20, f.limit)
		}
		if err := errors.Join(check(), local.Pause(ctx, 100*time.Millisecond)); err != nil {
			return err
		}
	}
}

// cancelSome cancels timers that were accepted.
func (f *flood) cancelSome(ctx context.Context, count int) error {
	var items []client.Cancellation
	f.mu.Lock()
	for number := range f.owed {
		if len(items) == count {
			break
		}
		items = append(items, client.Cancellation{ID: f.id(number)})
		delete(f.owed, number)
	}
	f.mu.Unlock()
	_, err := f.client.CancelBatch(ctx, items)
	return err
}

// export lists all timers with their payloads, and fails if some are missing.
func (f *flood) export(ctx context.Context) error {
	_, owed := f.counts()
	var mu sync.Mutex
	listed := map[string]bool{}
	err := f.client.Export(ctx, "", func(page []client.TimerStatus) error {
		mu.Lock()
		defer mu.Unlock()
		for _, timer := range page {
			listed[timer.ID] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(listed) < owed {
		return fmt.Errorf("%d of %d timers are listed", len(listed), owed)
	}
	return nil
}

// drain works the queue until each timer that was accepted has been delivered, and nothing is pending.
func (f *flood) drain(ctx context.Context) error {
	working, stop := context.WithCancel(ctx)
	var worker sync.WaitGroup
	var workErr error
	worker.Go(func() { workErr = f.client.Work(working, f.queue, f.delivered, client.WorkOptions{Concurrency: 512}) })
	err := f.awaitEmpty(ctx)
	stop()
	worker.Wait()
	return errors.Join(err, workErr)
}

func (f *flood) delivered(_ context.Context, d client.Delivery) error {
	number, err := strconv.Atoi(strings.TrimPrefix(d.ID, f.queue+"-"))
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.owed, number)
	return err
}

func (f *flood) awaitEmpty(ctx context.Context) error {
	for before, movedAt := -1, time.Now(); ; {
		_, owed := f.counts()
		if owed == 0 {
			if pending, err := f.client.Count(ctx, client.CountQuery{}); err == nil && pending == 0 {
				return nil
			}
		}
		if owed != before {
			before, movedAt = owed, time.Now()
		}
		if time.Since(movedAt) > floodStall {
			return fmt.Errorf("the backlog does not drain: %d timers that were accepted are not delivered", owed)
		}
		if err := local.Pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitAccepted returns when the cluster accepts a timer again, and has fired it.
func (f *flood) awaitAccepted(ctx context.Context) error {
	for began := time.Now(); f.write(1) == 0; {
		if time.Since(began) > floodStall {
			return fmt.Errorf("an empty cluster still refuses new timers after %v", floodStall)
		}
		if err := local.Pause(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	return f.drain(ctx)
}
