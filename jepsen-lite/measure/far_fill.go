package measure

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// segmentTimers are scheduled between two saves of the progress.
	segmentTimers = 1_000_000
	// The run ends below minFree bytes of free disk. The fill ends below minFreeToFill, which leaves room to measure.
	minFree       = 10e9
	minFreeToFill = 15e9
	// settleLimit bounds the wait for snapshots and compactions after a fill, beyond -settle. They are paced.
	settleLimit  = 5 * time.Minute
	progressFile = "progress.json"
)

// farProgress says which timers a directory has, so that a later run can go on from it.
type farProgress struct {
	Setup farSetup  `json:"setup"`
	Began time.Time `json:"began"`
	// The timers with a number below Filled exist. Those from there to Sent may exist.
	Filled int64 `json:"filled"`
	Sent   int64 `json:"sent"`
	// Cancelled are numbers below Filled whose timers may be missing.
	Cancelled []int64 `json:"cancelled,omitempty"`
}

func readProgress(dir string, setup farSetup) (p farProgress, err error) {
	path := filepath.Join(dir, progressFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return farProgress{Setup: setup, Began: time.Now().Truncate(time.Second)}, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err != nil {
		return p, fmt.Errorf("read %s: %w", path, err)
	}
	if p.Setup != setup {
		return p, fmt.Errorf("invalid flags %q: expected %q, with which %s was filled", setup, p.Setup, dir)
	}
	return p, nil
}

func (p farProgress) save(dir string) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, progressFile)
	if err := os.WriteFile(path+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// mend completes what an interrupted run has begun, and works off its near timers. The count is then known again.
func (c *farCluster) mend(ctx context.Context) error {
	if c.progress.Sent == 0 {
		return nil
	}
	c.options.log("going on from %s far timers", number(float64(c.progress.Sent)))
	if c.progress.Sent > c.progress.Filled {
		if err := c.fillSegment(ctx, c.progress.Sent, time.Now().Add(time.Hour), client.Keep); err != nil {
			return err
		}
	}
	if err := c.putBack(ctx); err != nil {
		return err
	}
	stop := c.driver.working(ctx, func(string) {})
	err := poll.Every(pollEvery).For(callLimit).Retry(ctx, func() error {
		count, err := c.client.Count(ctx, client.CountQuery{})
		return pollResult(count <= c.progress.Filled, err)
	})
	if err := errors.Join(err, stop()); err != nil {
		return fmt.Errorf("work off the near timers of the earlier run: %w", err)
	}
	return c.checkCount(ctx)
}

// putBack schedules the far timers again that were cancelled.
func (c *farCluster) putBack(ctx context.Context) error {
	for _, i := range c.progress.Cancelled {
		timer := c.timers.timer(i)
		timer.IfExists = client.Keep
		if _, err := c.client.Schedule(ctx, timer); err != nil {
			return err
		}
	}
	c.progress.Cancelled = nil
	return c.progress.save(c.dir)
}

// checkCount fails unless the cluster has the far timers and no others.
func (c *farCluster) checkCount(ctx context.Context) error {
	return c.expectAll(c.client.Count(ctx, client.CountQuery{}))
}

// expectAll checks the result of a call that counts all timers.
func (c *farCluster) expectAll(count int64, err error) error {
	if err == nil && count != c.progress.Filled {
		return fmt.Errorf("the cluster counts %d timers: expected %d", count, c.progress.Filled)
	}
	return err
}

func (c *farCluster) checkDisk() error {
	free, err := diskFree(c.dir)
	if err == nil && free < minFree {
		return fmt.Errorf("the disk has %.1f GB free: expected at least %.0f GB", float64(free)/1e9, minFree/1e9)
	}
	return err
}

// fillSegment schedules far timers until there are count of them, or until the end.
func (c *farCluster) fillSegment(ctx context.Context, count int64, end time.Time, ifExists client.IfExists) error {
	from := c.progress.Filled
	c.progress.Sent = count
	if err := c.progress.save(c.dir); err != nil {
		return err
	}
	l := load{callers: fillCallers, batch: fillBatch, count: count - from, end: end}
	done, err := l.run(ctx, func(ctx context.Context, first, n int64) error {
		if err := c.checkDisk(); err != nil {
			return err
		}
		timers := make([]client.Timer, n)
		for k := range timers {
			timers[k] = c.timers.timer(from + first + int64(k))
			timers[k].IfExists = ifExists
		}
		_, err := c.client.ScheduleBatch(ctx, timers)
		return err
	})
	if err != nil {
		return err
	}
	c.progress.Filled = from + done // a load that ends without an error leaves no gaps
	c.progress.Sent = c.progress.Filled
	return c.progress.save(c.dir)
}

// fillMark is how many timers there were at an instant of a fill.
type fillMark struct {
	at    time.Time
	count int64
}

// rateOfLast is the rate of a fill over its last timers: at least so many of them, or all.
func rateOfLast(marks []fillMark, timers int64) float64 {
	last := marks[len(marks)-1]
	from := marks[0]
	for _, m := range marks {
		if last.count-m.count >= timers {
			from = m
		}
	}
	return float64(last.count-from.count) / last.at.Sub(from.at).Seconds()
}

// fill schedules far timers until there are count of them, or notes why it has stopped before.
func (c *farCluster) fill(ctx context.Context, count int64) ([]fillMark, error) {
	marks := []fillMark{{at: time.Now(), count: c.progress.Filled}}
	end := time.Now().Add(c.fillLeft)
	defer func() { c.fillLeft = time.Until(end) }()
	for c.progress.Filled < count {
		free, err := diskFree(c.dir)
		if err != nil {
			return nil, err
		}
		if free < minFreeToFill {
			c.note("the fill stopped short of %s, with %.1f GB of disk free.", number(float64(count)), float64(free)/1e9)
			break
		}
		if time.Now().After(end) {
			c.note("the fill stopped short of %s, at its time limit of %v.", number(float64(count)), c.options.fillLimit)
			break
		}
		size := (count-c.progress.Filled-1)%segmentTimers + 1 // so that the last segment is a whole one
		if err := c.fillSegment(ctx, c.progress.Filled+size, end, client.Fail); err != nil {
			return nil, err
		}
		marks = append(marks, fillMark{at: time.Now(), count: c.progress.Filled})
		if err := c.logFill(rateOfLast(marks, 1)); err != nil {
			return nil, err
		}
	}
	return marks, nil
}

// logFill shows how far a fill is, and what a node takes in the middle of it.
func (c *farCluster) logFill(rate float64) error {
	u, errUsage := c.usage()
	disk, errDisk := diskUse(c.cluster.Nodes[0].Dir)
	if err := errors.Join(errUsage, errDisk); err != nil {
		return err
	}
	c.options.log("%s timers, %s/s; a node has %s MiB of memory and %s MiB of disk",
		number(float64(c.progress.Filled)), number(rate), number(mib(u.memory)), number(mib(disk)))
	return nil
}

// fillAndSettle fills, and records the cost. That includes the snapshots and compactions that follow the fill.
func (c *farCluster) fillAndSettle(ctx context.Context, count int64) error {
	c.peakMemory = 0
	from, err := c.usage()
	if err != nil {
		return err
	}
	marks, err := c.fill(ctx, count)
	if err != nil {
		return err
	}
	if err := local.Pause(ctx, c.options.settle); err != nil {
		return err
	}
	if err := c.awaitCalm(ctx, "the end of the fill was measured", settleLimit); err != nil {
		return err
	}
	to, err := c.usage()
	added := c.progress.Filled - marks[0].count
	if err != nil || added == 0 {
		return err
	}
	c.record("schedules/s in batches, the last million", "0.5x", rateOfLast(marks, segmentTimers))
	c.record("schedules/s in batches, since the checkpoint before", "", rateOfLast(marks, added))
	c.record("CPU of a node for each of those timers, µs", "", (to.processor-from.processor).Seconds()*1e6/float64(added))
	c.record("bytes that a node wrote for each of them", "", float64(to.written-from.written)/float64(added))
	return nil
}
