package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// With diskHorizon, a timer that is scheduled diskAhead of its due time goes to disk and comes back. That leaves
	// time for the snapshots and compactions that follow the spill, which in real life is hours before the timer fires.
	diskHorizon = 4 * time.Second
	diskAhead   = 30 * time.Second
	// spillLimit bounds the wait until all far timers are on disk.
	spillLimit = 2 * time.Minute
	// sampleCalls are made of get, and as many of cancel.
	sampleCalls = 100
)

// onDisk measures timers that are certain to be on disk. It restarts the nodes with a short horizon and without memory
// for far timers, and afterwards with the usual flags.
func (c *farCluster) onDisk(ctx context.Context) error {
	c.kill()
	err := c.start(ctx, "--far-horizon", diskHorizon.String(), "--far-timer-memory", "0")
	if err == nil {
		err = c.awaitSpill(ctx)
	}
	if err == nil {
		err = errors.Join(c.diskLateness(ctx), c.getAndCancel(ctx))
	}
	c.kill()
	if failed := c.start(ctx); failed != nil {
		return errors.Join(err, failed)
	}
	return errors.Join(err, c.checkCount(ctx))
}

// awaitSpill waits until the nodes have only those far timers in memory that are overdue or within the horizon.
func (c *farCluster) awaitSpill(ctx context.Context) error {
	const margin, slack = 1.1, 50 // the number of those timers is random
	var inMemory, allowed float64
	err := poll.Every(pollEvery).For(spillLimit).Retry(ctx, func() error {
		all, err := c.metrics(ctx)
		inMemory = 0
		for _, m := range all {
			inMemory = max(inMemory, float64(c.progress.Filled)-m["carillon_cold_timers"])
		}
		allowed = margin*c.timers.dueBy(time.Now().Add(diskHorizon), c.progress.Filled) + slack
		return pollResult(inMemory <= allowed, err)
	})
	if err != nil {
		return fmt.Errorf("%.0f far timers are in memory: expected at most %.0f: %w", inMemory, allowed, err)
	}
	return c.awaitCalm(ctx, "the timers from disk", calmLimit)
}

// diskLateness is T9 for timers that come from disk. The metrics must show that each node has written and read them all.
func (c *farCluster) diskLateness(ctx context.Context) error {
	before, err := c.metrics(ctx)
	if err != nil {
		return err
	}
	count := c.steadyFires()
	f, err := c.driver.fireFrom(ctx, "timers from disk", newArrivals(count), time.Now().Add(diskAhead), steadyRate, nil)
	if err := errors.Join(err, f.check()); err != nil {
		return fmt.Errorf("lateness of timers from disk: %w", err)
	}
	after, err := c.metrics(ctx)
	if err != nil {
		return err
	}
	spilled := leastGrowth(before, after, "carillon_cold_spilled_total")
	loaded := leastGrowth(before, after, "carillon_cold_loaded_total")
	c.record(rowDiskLateness, aimLateness, f.p50, f.p99)
	c.record("timers that fired / went to disk / came back meanwhile", "", float64(count), spilled, loaded)
	if min(spilled, loaded) < float64(count) {
		return fmt.Errorf("%.0f timers went to disk and %.0f came back: expected at least %d", spilled, loaded, count)
	}
	return nil
}

// sample chooses different far timers that are not due within a day.
func (c *farCluster) sample(count int) ([]int64, error) {
	var numbers []int64
	tomorrow := time.Now().Add(farAhead)
	for range 100 * count {
		i := rand.Int64N(c.progress.Filled)
		if c.timers.earliestDue(i).After(tomorrow) && !slices.Contains(numbers, i) {
			numbers = append(numbers, i)
		}
		if len(numbers) == count {
			return numbers, nil
		}
	}
	return nil, fmt.Errorf("found %d timers that are still far: expected %d", len(numbers), count)
}

// getAndCancel records the times of calls that name one far timer. No timer is named twice, which would find it cached.
func (c *farCluster) getAndCancel(ctx context.Context) error {
	if c.progress.Filled < fillBatch {
		return fmt.Errorf("there are %d far timers to get and cancel: expected at least %d", c.progress.Filled, fillBatch)
	}
	numbers, err := c.sample(2 * sampleCalls)
	if err != nil {
		return err
	}
	err = c.timeCalls("get", numbers[:sampleCalls], func(i int64, id string) error {
		got, err := c.client.Get(ctx, id)
		if err != nil {
			return err
		}
		return c.timers.verify(i, got.Timer)
	})
	if err != nil {
		return err
	}
	c.progress.Cancelled = append(c.progress.Cancelled, numbers[sampleCalls:]...)
	if err := c.progress.save(c.dir); err != nil {
		return err
	}
	err = c.timeCalls("cancel", numbers[sampleCalls:], func(_ int64, id string) error {
		cancelled, err := c.client.Cancel(ctx, id)
		if err == nil && !cancelled {
			return fmt.Errorf("timer %s has fired before it was due", id)
		}
		return err
	})
	return errors.Join(err, c.putBack(ctx))
}

// timeCalls makes one call after the other, and records how long they took.
func (c *farCluster) timeCalls(name string, numbers []int64, call func(i int64, id string) error) error {
	var took []time.Duration
	for _, i := range numbers {
		id, began := c.timers.timer(i).ID, time.Now()
		if err := call(i, id); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	c.record(name+" of a timer on disk, p50 / p99, ms", "", quantile(took, 0.5), quantile(took, 0.99))
	return nil
}
