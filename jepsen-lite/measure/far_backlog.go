package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// This file measures a queue whose backlog is far larger than memory, and a healthy queue beside it.

const (
	// A backlog that fits in memory has a timer for each roomPerTimer bytes of the memory limit.
	roomPerTimer = 10 << 10
	// The backlog has peakShare times as many timers as the peak.
	peakShare = 5
	// The healthy queue gets a write every probeEvery, which is due after probeAhead.
	probeEvery, probeAhead = 20 * time.Millisecond, 100 * time.Millisecond
	probeQueue             = "probe"
)

// backlogMeasurements are the names in farMeasurements that have clusters and a table of their own.
var backlogMeasurements = []string{"backlog", "instant"}

// measureBacklog compares a large backlog with an empty cluster, and with a backlog that fits in memory.
func (o farOptions) measureBacklog(ctx context.Context) (results map[string]any, err error) {
	o.setup.Nodes, o.setup.Shape = 3, shapeRealistic
	o.serverFlags = fmt.Sprintf("--memory-limit %dMiB %s", o.backlogMemoryMiB, o.serverFlags)
	empty, full := &column{Title: "empty"}, &column{Title: number(float64(o.backlog))}
	inMemory := min(o.backlog, o.backlogMemoryMiB<<20/roomPerTimer)
	on := func(results *column, name string, steps func(*farCluster) []farStep) {
		if o.measures(name) && (o.withEmpty || results != empty) && ctx.Err() == nil {
			o.log("measuring %s: %s", name, results.Title)
			err = errors.Join(err, o.onFreshCluster(ctx, results, steps))
		}
	}
	on(empty, "backlog", func(c *farCluster) []farStep {
		return append(c.healthySteps(), c.pileUp(inMemory), c.drainBacklog, c.backlogMemory)
	})
	on(full, "backlog", func(c *farCluster) []farStep {
		return append(append([]farStep{c.pileUp(o.backlog)}, c.healthySteps()...), c.drainBacklog, c.backlogMemory)
	})
	on(empty, "instant", func(c *farCluster) []farStep { return []farStep{c.instant(min(inMemory, o.backlog/peakShare))} })
	on(full, "instant", func(c *farCluster) []farStep { return []farStep{c.instant(o.backlog / peakShare)} })

	about := fmt.Sprintf("A backlog of timers of 1 KiB on three nodes with %d shards; the empty cluster drains %s; server flags %q; %s",
		o.setup.Shards, number(float64(inMemory)), o.serverFlags, machine())
	fmt.Printf("\n%s\n", farTable(about, empty, []*column{full}))
	return map[string]any{"machine": about, "empty": empty, "full": full}, errors.Join(err, ctx.Err())
}

// healthySteps measure a queue that has a worker.
func (c *farCluster) healthySteps() []farStep {
	return []farStep{
		c.healthyLateness,
		c.failover,
		c.crash("start after kill -9 to the first fire / to fires on all shards, s", "1x"),
	}
}

func (c *farCluster) healthyLateness(ctx context.Context) error {
	var f fires
	_, refused, err := c.probing(ctx, func() (err error) {
		f, err = c.driver.fire(ctx, "the healthy queue", c.steadyFires(), steadyRate, nil)
		return errors.Join(err, f.check())
	})
	if err != nil {
		return fmt.Errorf("lateness of the healthy queue: %w", err)
	}
	c.record("healthy queue: lateness at 1,000 fires/s, p50 / p99, ms", "p99 2x", f.p50, f.p99)
	c.record("healthy queue: writes refused meanwhile", "0", refused)
	return nil
}

// failover is T11.
func (c *farCluster) failover(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, restartLimit)
	defer cancel()
	rows, err := strike("is killed", "", kill)(c.driver, ctx)
	if err == nil {
		c.record("healthy queue: worst lateness when a leader is killed, ms", "1x", rows[0].Values...)
		_, err = c.Leader(ctx)
	}
	return err
}

// probing writes to a healthy queue while a function runs. It returns the p99 of the lateness in milliseconds, and how
// many writes were refused.
func (c *farCluster) probing(ctx context.Context, meanwhile func() error) (p99, refused float64, err error) {
	var mu sync.Mutex
	var late []time.Duration // guarded by mu
	handle := func(_ context.Context, d client.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		late = append(late, d.Received.Sub(d.Due))
		return nil
	}
	stopWorking := c.workOn(ctx, probeQueue, handle)
	writing, stopWriting := context.WithCancel(ctx)
	var writer sync.WaitGroup
	var failed error
	writer.Go(func() {
		ids, nodes := newIDs(), c.cluster.Nodes
		for i := 0; failed == nil && local.Pause(writing, probeEvery) == nil; i++ {
			call, cancel := context.WithTimeout(ctx, callLimit)
			write := local.Write{Namespace: "default", ID: ids.of(int64(i)), Queue: probeQueue, After: probeAhead}
			if failed = nodes[i%len(nodes)].ScheduleOnce(call, write); errors.Is(failed, local.ErrRefused) {
				refused, failed = refused+1, nil
			}
			cancel()
		}
	})
	err = meanwhile()
	stopWriting()
	writer.Wait()
	err = errors.Join(err, failed, c.awaitEmpty(ctx, probeQueue), stopWorking())
	slices.Sort(late)
	return quantile(late, 0.99), refused, err
}

// workOn runs a worker until stop is called, which returns how it ended.
func (c *farCluster) workOn(ctx context.Context, queue string, handle client.Handler) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	var worker sync.WaitGroup
	var err error
	worker.Go(func() { err = c.client.Work(ctx, queue, handle, client.WorkOptions{Concurrency: 1000}) })
	return func() error {
		cancel()
		worker.Wait()
		return err
	}
}

func (c *farCluster) awaitEmpty(ctx context.Context, queue string) error {
	return poll.Every(pollEvery).For(callLimit).Retry(ctx, func() error {
		left, err := c.client.Count(ctx, client.CountQuery{Filter: client.Filter{Queue: queue}})
		if err == nil && left > 0 {
			err = fmt.Errorf("the queue %s has %d timers: expected none", queue, left)
		}
		return err
	})
}

// pileUp is a step that schedules timers which are due at once, and lets the nodes settle.
func (c *farCluster) pileUp(count int64) farStep {
	return func(ctx context.Context) error {
		c.timers.due = time.Now
		var marks []fillMark
		p99, refused, err := c.probing(ctx, func() (err error) {
			marks, err = c.fill(ctx, count)
			return err
		})
		if err != nil {
			return fmt.Errorf("fill the backlog: %w", err)
		}
		c.record("backlog: schedules/s while it grows", "", rateOfLast(marks, count))
		c.record("healthy queue: lateness while the backlog grows at that rate, p99, ms", "", p99)
		c.record("healthy queue: writes refused while the backlog grows", "0", refused)
		if err := local.Pause(ctx, c.options.settle); err != nil {
			return err
		}
		return c.awaitCalm(ctx, "the backlog was measured", settleLimit)
	}
}

// workOff works the backlog's queue until it is empty. It returns when the first and the last delivery came.
func (c *farCluster) workOff(ctx context.Context) (first, last time.Time, err error) {
	var came, firstAt, lastAt atomic.Int64
	stop := c.workOn(ctx, farQueue, func(_ context.Context, d client.Delivery) error {
		came.Add(1)
		firstAt.CompareAndSwap(0, d.Received.UnixNano())
		lastAt.Store(d.Received.UnixNano())
		return nil
	})
	began := max(time.Now().UnixNano(), c.timers.due().UnixNano())
	err = poll.Every(pollEvery).Retry(ctx, func() error {
		if time.Since(time.Unix(0, max(began, lastAt.Load()))) > callLimit {
			return poll.Final(fmt.Errorf("%d of %d timers have come: expected all", came.Load(), c.progress.Filled))
		}
		return pollResult(came.Load() >= c.progress.Filled, nil)
	})
	if err == nil {
		err = c.awaitEmpty(ctx, farQueue) // some may have come twice
	}
	err = errors.Join(err, stop())
	return time.Unix(0, firstAt.Load()), time.Unix(0, lastAt.Load()), err
}

func (c *farCluster) drainBacklog(ctx context.Context) error {
	var first, last time.Time
	p99, refused, err := c.probing(ctx, func() (err error) {
		first, last, err = c.workOff(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("drain the backlog: %w", err)
	}
	c.record("backlog: timers/s while it drains", "0.5x", float64(c.progress.Filled)/last.Sub(first).Seconds())
	c.record("healthy queue: lateness while the backlog drains, p99, ms", "", p99)
	c.record("healthy queue: writes refused while the backlog drains", "0", refused)
	return nil
}

func (c *farCluster) backlogMemory(context.Context) error {
	u, err := c.usage()
	if err == nil {
		aim := number(float64(c.options.backlogMemoryMiB))
		c.record("backlog: peak of a node's resident memory, MiB", aim, mib(max(c.peakMemory, u.peakMemory)))
	}
	return err
}

// instant is a step in which so many timers are due at one instant, with a worker that waits for them.
func (c *farCluster) instant(count int64) farStep {
	return func(ctx context.Context) error {
		due := time.Now().Add(c.options.settle + time.Duration(count)*time.Second/fillRate).Truncate(time.Millisecond)
		c.timers.due = func() time.Time { return due }
		if _, err := c.fill(ctx, count); err != nil {
			return fmt.Errorf("fill the peak: %w", err)
		}
		if time.Until(due) < time.Second {
			return fmt.Errorf("the peak was due when its fill ended: expected %d schedules/s, or a longer -settle", fillRate)
		}
		first, last, err := c.workOff(ctx)
		if err != nil {
			return fmt.Errorf("work off the peak: %w", err)
		}
		c.record("peak: timers that are due at one instant", "", float64(c.progress.Filled))
		c.record("peak: lateness of the first delivery, ms", "on time", first.Sub(due).Seconds()*1000)
		c.record("peak: timers/s until the last delivery", "as the drain", float64(c.progress.Filled)/last.Sub(due).Seconds())
		return nil
	}
}
