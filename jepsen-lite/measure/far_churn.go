package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// churnTag puts all timers of a churn on one shard.
	churnTag = "{churn}"
	// churnRounds are measured, and the lowest counts. Once in 64 MiB, the log fills its next file with zeros. That is
	// ten times a whole round, whatever the number of far timers.
	churnRounds = 2
	// snapshotLimit bounds the wait for the snapshot that follows a churn.
	snapshotLimit = 30 * time.Second
)

// churnLoad is near timers that are scheduled, fired and acked on one shard.
type churnLoad struct {
	timers, perSecond, batch int64
	payloadBytes             int
}

var (
	// lightChurn is just more log than makes a quiet shard take a snapshot. So it pays for one snapshot, as a light load
	// does in the long run.
	lightChurn = churnLoad{timers: 6000, perSecond: 2000, batch: 100, payloadBytes: jsonBytes}
	// warmUpChurn is as many requests as a shard remembers. They are most of its snapshot for ten minutes after a fill,
	// so without them an empty cluster would differ from a full one in more than its far timers.
	warmUpChurn = churnLoad{timers: 131_072, perSecond: 50_000, batch: 1000, payloadBytes: 16}
)

// churn records what a node writes for near timers that come and go.
func (c *farCluster) churn(ctx context.Context) error {
	if _, err := c.bytesWrittenFor(ctx, warmUpChurn); err != nil {
		return err
	}
	var perByte []float64
	for range churnRounds {
		written, err := c.bytesWrittenFor(ctx, lightChurn)
		if err != nil {
			return err
		}
		perByte = append(perByte, float64(written)/float64(lightChurn.timers*jsonBytes))
	}
	const what = "bytes that a node wrote for each byte of a light churn, lower / higher of two"
	c.record(what, "the same at any count", slices.Min(perByte), slices.Max(perByte))
	return nil
}

// bytesWrittenFor is what a node writes for a churn, up to the end of the snapshot that it causes.
func (c *farCluster) bytesWrittenFor(ctx context.Context, churn churnLoad) (int64, error) {
	if err := c.awaitCalm(ctx, "the churn", calmLimit); err != nil {
		return 0, err
	}
	from, errUsage := c.usage()
	before, errMetrics := c.metrics(ctx)
	if err := errors.Join(errUsage, errMetrics); err != nil {
		return 0, err
	}
	shard, err := c.churnShard(ctx, churn)
	if err != nil {
		return 0, fmt.Errorf("churn: %w", err)
	}
	snapshots := fmt.Sprintf(`carillon_shard_snapshots_total{shard="%d"}`, shard)
	err = poll.Every(pollEvery).For(snapshotLimit).Retry(ctx, func() error {
		now, err := c.metrics(ctx)
		return pollResult(err == nil && leastGrowth(before, now, snapshots) > 0, err)
	})
	if errors.Is(err, errNotInTime) && ctx.Err() == nil {
		c.note("no snapshot followed the churn within %v, so its figure is too low.", snapshotLimit)
	} else if err != nil {
		return 0, err
	}
	to, err := c.usage()
	return to.written - from.written, err
}

// churnShard takes the timers of a churn through their lives, and returns their shard.
func (c *farCluster) churnShard(ctx context.Context, churn churnLoad) (shard int, err error) {
	a, began, payload := newArrivals(churn.timers), time.Now(), make([]byte, churn.payloadBytes)
	a.ids = churnTag + a.ids
	sendAt := func(i int64) time.Time {
		return began.Add(time.Duration(i) * time.Second / time.Duration(churn.perSecond))
	}
	due := func(i int64) time.Time { return sendAt(i - i%churn.batch).Add(lifeAhead) }
	stop := c.driver.working(ctx, a.handle)
	l := load{callers: 1, batch: int(churn.batch), count: churn.timers, end: began.Add(callLimit)}
	_, err = l.run(ctx, func(ctx context.Context, first, n int64) error {
		if err := pause(ctx, sendAt(first)); err != nil {
			return err
		}
		var timers []client.Timer
		for i := first; i < first+n; i++ {
			timers = append(timers, client.Timer{ID: a.ids.of(i), Due: due(i), Queue: carillonQueue, Payload: payload})
		}
		results, err := c.client.ScheduleBatch(ctx, timers)
		shard = results[0].Shard
		return err
	})
	if err == nil {
		err = a.wait(ctx, fireWait)
	}
	if err := errors.Join(err, stop()); err != nil {
		return 0, err
	}
	return shard, a.sum(due).check()
}
