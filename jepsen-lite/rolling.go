package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/workload"
)

const (
	heldQueue = "held"
	heldFor   = 3 * time.Second
	// heldWorkers is how many workers there are. One of them stops each workerTurn, finishes what it has, and starts again.
	heldWorkers = 3
	workerTurn  = 2 * time.Second
)

// roll stops one server after the other as planned and starts it again, with work in flight that no stop may cost its one attempt.
func (r *run) roll(ctx context.Context) error {
	loading, stopLoading := context.WithCancel(ctx)
	defer stopLoading()
	working, stopWorking := context.WithCancel(ctx)
	defer stopWorking()
	var load, work sync.WaitGroup
	held := 0
	load.Go(func() { held = r.hold(loading) })
	failures := make([]error, heldWorkers)
	for i := range failures {
		work.Go(func() { failures[i] = r.workInTurn(working, i) })
	}
	err := r.nemesis.Roll(ctx, r.Kills)
	stopLoading()
	load.Wait()
	r.log("%d timers with one attempt were scheduled to be worked on for %v", held, heldFor)
	if err == nil {
		workload.Settled(ctx, r.workload.Clients[0], string(judge.Held), r.log)
	}
	stopWorking()
	work.Wait()
	return errors.Join(err, errors.Join(failures...))
}

// Roll stops the nodes in turn, and starts each again.
func (n *Nemesis) Roll(ctx context.Context, times int) error {
	for i := range times {
		p := n.Cluster.Nodes[i%len(n.Cluster.Nodes)]
		if err := n.aim(ctx); err != nil {
			return err
		}
		n.fault("SIGTERM %s (%d of %d)", p.Name, i+1, times)
		p.Stop()
		if err := n.restart(ctx, p); err != nil {
			return err
		}
		if err := n.rest(ctx); err != nil {
			return err
		}
	}
	return nil
}

// hold schedules Held timers until ctx ends, and returns how many.
func (r *run) hold(ctx context.Context) int {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(time.Second / time.Duration(max(1, r.Rate/10)))
	defer tick.Stop()
	for i := 0; ; i++ {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return i
		}
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
			defer cancel()
			due := time.Now().Add(time.Second).Truncate(time.Millisecond)
			id := fmt.Sprintf("%s%05d", judge.Held, i)
			e := judge.Event{Kind: judge.Schedule, ID: id, Sort: judge.Held, Start: time.Now().UnixNano(), Due: due.UnixMilli()}
			_, err := r.workload.Clients[0].Schedule(ctx, client.Timer{
				ID: e.ID, Due: due, Queue: heldQueue, Retry: client.RetryPolicy{Lease: 30 * time.Second, MaxAttempts: 1},
			})
			e.End = time.Now().UnixNano()
			e.Outcome, e.Error = workload.OutcomeOf(err)
			r.history.Add(e)
		})
	}
}

// workInTurn works on Held timers until ctx ends; when it is its turn the worker stops in good order and starts again.
func (r *run) workInTurn(ctx context.Context, i int) error {
	name := fmt.Sprintf("h%d", i+1)
	handler := func(ctx context.Context, d client.Delivery) error {
		e := workload.Delivered(name, d)
		err := local.Pause(ctx, heldFor)
		e.End, e.Nacked = time.Now().UnixNano(), err != nil
		r.history.Add(e)
		return err
	}
	wait := time.Duration(i+1) * workerTurn
	for ctx.Err() == nil {
		turn, cancel := context.WithTimeout(ctx, wait)
		err := r.workload.Clients[i%len(r.workload.Clients)].Work(turn, heldQueue, handler, client.WorkOptions{Concurrency: 50, Name: name})
		cancel()
		if err != nil {
			return err
		}
		wait = heldWorkers * workerTurn
	}
	return nil
}
