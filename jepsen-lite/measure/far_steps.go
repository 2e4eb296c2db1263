package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
)

const (
	// calmLimit bounds the wait for calm between two steps.
	calmLimit = 10 * time.Second

	// probesPerShard timers are overdue when killed nodes start.
	probesPerShard = 16
)

// The rows that more than one step needs.
const (
	rowNearLateness = "lateness of near timers at 1,000 fires/s, p50 / p99, ms"
	rowDiskLateness = "lateness of timers from disk at 1,000 fires/s, p50 / p99, ms"
	aimLateness     = "p99 1.5x"
)

// farStep measures something and records it.
type farStep func(context.Context) error

// runSteps goes on after a step that has failed, and returns all failures.
func (c *farCluster) runSteps(ctx context.Context, steps ...farStep) (failed error) {
	for _, step := range steps {
		if err := errors.Join(ctx.Err(), c.checkDisk()); err != nil {
			return errors.Join(failed, err)
		}
		if err := step(ctx); err != nil {
			c.note("FAILED: %v.", err)
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// farMeasurements are the names that -only takes, in the order in which they run. Those that leave the nodes with much
// to do come last.
var farMeasurements = []string{
	"memory", "lateness", "churn", "reads", "start", "throughput", "peak", "disk", "backlog", "instant",
}

// nearSteps are the chosen steps that have the usual server flags.
func (c *farCluster) nearSteps() (chosen []farStep) {
	steps := map[string][]farStep{
		"memory":     {c.footprint},
		"lateness":   {c.nearLateness},
		"churn":      {c.churn},
		"reads":      {c.reads},
		"start":      {c.crash("start after kill -9 to the first fire / to fires on all shards, s", "2 s")},
		"throughput": {c.throughput, c.crash("start after a kill at the end of that load, first / all shards, s", "")},
		"peak":       {c.peak},
	}
	for _, name := range farMeasurements {
		if c.options.measures(name) {
			chosen = append(chosen, steps[name]...)
		}
	}
	return chosen
}

// footprint records the memory and the disk of a node.
func (c *farCluster) footprint(ctx context.Context) error {
	u, errUsage := c.usage()
	disk, errDisk := diskUse(c.cluster.Nodes[0].Dir)
	m, errMetrics := c.metrics(ctx)
	if err := errors.Join(errUsage, errDisk, errMetrics); err != nil {
		return err
	}
	c.record("resident memory of a node, settled / peak of the fill, MiB", "1,024", mib(u.memory), mib(u.peakMemory))
	c.record("data directory of a node, MiB", "", mib(disk))
	far, farBytes := m[0]["carillon_cold_timers"], m[0]["carillon_cold_disk_bytes"]
	c.record("timers on disk / MiB of their store", "", far, mib(int64(farBytes)))
	return nil
}

// peak records the most memory that a node has had, also in the reads and the starts.
func (c *farCluster) peak(context.Context) error {
	u, err := c.usage()
	if err == nil {
		c.record("peak of resident memory in the fill and all of the above, MiB", "", mib(max(c.peakMemory, u.peakMemory)))
	}
	return err
}

// check fails if a timer came early or never.
func (f fires) check() error {
	if f.early+f.lost > 0 {
		return fmt.Errorf("%d timers came early and %d never: expected none", f.early, f.lost)
	}
	return nil
}

// steadyFires is how many timers fall due while lateness is measured.
func (c *farCluster) steadyFires() int64 { return int64(2 * steadyRate * c.options.duration.Seconds()) }

func (c *farCluster) nearLateness(ctx context.Context) error {
	f, err := c.driver.fire(ctx, "near timers", c.steadyFires(), steadyRate, nil)
	if err := errors.Join(err, f.check()); err != nil {
		return fmt.Errorf("lateness of near timers: %w", err)
	}
	c.record(rowNearLateness, aimLateness, f.p50, f.p99)
	return nil
}

// throughput is T8.
func (c *farCluster) throughput(ctx context.Context) error {
	if err := c.awaitCalm(ctx, "the throughput", calmLimit); err != nil {
		return err
	}
	rows, err := c.driver.life(ctx)
	if err != nil {
		return fmt.Errorf("throughput: %w", err)
	}
	c.record("near timers/s scheduled, fired, worked and acked", "", rows[0].Values...)
	return nil
}

// crash is a step that kills all nodes, and records how long after their start overdue timers fire.
func (c *farCluster) crash(what, aim string) farStep {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, restartLimit)
		defer cancel()
		a, probed := newArrivals(int64(probesPerShard*c.shards)), time.Now()
		err := c.driver.fill(ctx, int64(len(a.at)), a.ids, probed.Add(callLimit), func(int64) time.Time { return probed })
		if err != nil {
			return err
		}
		c.kill()
		began := time.Now()
		if err := c.launch(ctx); err != nil {
			return fmt.Errorf("start after a kill: %w", err)
		}
		stop := c.driver.working(ctx, a.handle)
		err = a.wait(ctx, restartLimit)
		if err := errors.Join(err, stop()); err != nil {
			return fmt.Errorf("%d of %d timers fired after a kill: %w", a.came.Load(), len(a.at), err)
		}
		var waits []float64
		for i := range a.at {
			waits = append(waits, time.Unix(0, a.at[i].Load()).Sub(began).Seconds())
		}
		c.record(what, aim, slices.Min(waits), slices.Max(waits))
		if _, err := c.Leader(ctx); err != nil {
			return err
		}
		return c.checkCount(ctx)
	}
}

// standIns gives an empty cluster the figures that need far timers: the lateness of near timers for that of timers from
// disk, calls on timers in memory for calls on timers on disk, and the first million for the last.
func (c *farCluster) standIns(ctx context.Context) error {
	if near := c.column.values(Row{Target: farTarget, What: rowNearLateness}); near != nil {
		c.record(rowDiskLateness, aimLateness, near...)
	}
	if err := c.fillSegment(ctx, fillBatch, time.Now().Add(callLimit), client.Fail); err != nil {
		return err
	}
	if err := c.getAndCancel(ctx); err != nil {
		return err
	}
	return c.fillAndSettle(ctx, min(segmentTimers, c.options.checkpoints[0]))
}
