package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

const (
	heldQueue = "held"
	heldFor   = 3 * time.Second
	// heldWorkers is how many workers there are. One of them stops each workerTurn, finishes what it has, and starts again.
	heldWorkers = 3
	workerTurn  = 2 * time.Second
)

// Held is timers with one attempt, and handlers that take their time. At each moment some are in flight, and no graceful
// stop of a node or a worker may cost them their attempt.
type Held struct {
	Clients []*client.Client
	History *judge.History
	// Rate is timers a second.
	Rate int
}

// Load schedules until ctx ends.
func (h *Held) Load(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for i := 0; pause(ctx, time.Second/time.Duration(h.Rate)) == nil; i++ {
		calls.Go(func() { h.schedule(fmt.Sprintf("%s%05d", judge.Held, i)) })
	}
}

func (h *Held) schedule(id string) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	due := time.Now().Add(time.Second).Truncate(time.Millisecond)
	e := judge.Event{Kind: judge.Schedule, ID: id, Sort: judge.Held, Start: time.Now().UnixNano(), Due: due.UnixMilli()}
	retry := client.RetryPolicy{Lease: 30 * time.Second, MaxAttempts: 1}
	_, err := h.Clients[0].Schedule(ctx, client.Timer{ID: id, Due: due, Queue: heldQueue, Retry: retry})
	e.End = time.Now().UnixNano()
	e.Outcome, e.Error = OutcomeOf(err)
	h.History.Add(e)
}

// Work runs the workers until ctx ends.
func (h *Held) Work(ctx context.Context) error {
	var workers sync.WaitGroup
	failures := make([]error, heldWorkers)
	for i := range failures {
		workers.Go(func() { failures[i] = h.workInTurn(ctx, i) })
	}
	workers.Wait()
	return errors.Join(failures...)
}

// workInTurn is one worker. When it is its turn, it stops in good order and starts again.
func (h *Held) workInTurn(ctx context.Context, i int) error {
	name := fmt.Sprintf("h%d", i+1)
	handler := func(ctx context.Context, d client.Delivery) error {
		err := pause(ctx, heldFor)
		e := Delivered(name, d)
		e.Nacked = err != nil
		h.History.Add(e)
		return err
	}
	for wait := time.Duration(i+1) * workerTurn; ctx.Err() == nil; wait = heldWorkers * workerTurn {
		turn, cancel := context.WithTimeout(ctx, wait)
		err := h.Clients[i%len(h.Clients)].Work(turn, heldQueue, handler, client.WorkOptions{Concurrency: 50, Name: name})
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
