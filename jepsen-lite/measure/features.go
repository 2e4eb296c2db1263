package measure

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// This file has the steps that only Carillon can take.

// manyTimers are touched, or are the noisy neighbour's.
const manyTimers = 300_000

const noisyPrefix = "{noisy}/"

// newest is the client of a Carillon that has all features; nil for another system.
func (d *driver) newest(ctx context.Context) *client.Client {
	if c, ok := d.System.(*carillon); ok {
		if _, err := c.client.Jobs(ctx); err == nil {
			return c.client
		}
	}
	return nil
}

// touches is T16: how many timers a second are put off, by a touch and by a write.
func (d *driver) touches(ctx context.Context) (rows []Row, err error) {
	c := d.newest(ctx)
	if c == nil {
		return nil, nil
	}
	touched, written, revisions := newIDs(), newIDs(), make([]atomic.Int64, manyTimers)
	carts := func(ids ids, first, n int64) (timers []client.Timer) {
		for i := range n {
			timer := client.Timer{
				ID:       ids.of((first + i) % manyTimers),
				After:    time.Hour,
				Queue:    carillonQueue,
				IfExists: client.Replace,
			}
			timers = append(timers, timer)
		}
		return timers
	}
	var writes atomic.Int64
	touch := func(ctx context.Context, first, n int64) error {
		results, err := c.TouchBatch(ctx, carts(touched, first, n), client.Touch{})
		for i, r := range results {
			if revisions[(first+int64(i))%manyTimers].Swap(r.Revision) != r.Revision {
				writes.Add(1)
			}
		}
		return err
	}
	write := func(ctx context.Context, first, n int64) (err error) {
		if n == 1 {
			_, err = c.Reschedule(ctx, written.of(first%manyTimers), client.Move{After: time.Hour})
		} else {
			_, err = c.ScheduleBatch(ctx, carts(written, first, n))
		}
		return err
	}
	rate := func(callers, batch int, lasts time.Duration, do func(context.Context, int64, int64) error) float64 {
		done, failed := load{callers, batch, 0, time.Now().Add(lasts)}.run(ctx, do)
		err = errors.Join(err, failed)
		return float64(done) / lasts.Seconds()
	}
	const long = 59 * time.Second // two slacks, the first touches included
	batches := []float64{rate(fillCallers, fillBatch, long, touch), rate(fillCallers, fillBatch, long/4, write)}
	each := batches[0] * long.Seconds() / float64(writes.Load())
	rate(fillCallers, fillBatch, long/8, touch) // the slacks have run out meanwhile
	return []Row{
		{"T16", "touches / reschedules a second, 64 callers", "", []float64{rate(64, 1, d.duration, touch), rate(64, 1, d.duration, write)}},
		{"T16", "touches / replacements a second, in batches", "", batches},
		{"T16", "touches for each that is written, meanwhile", "20", []float64{each}},
	}, err
}

// neighbours is T17: T9 while somebody else has many timers on one shard listed, moved by jobs, and held by the rate of their key.
func (d *driver) neighbours(ctx context.Context) ([]Row, error) {
	c := d.newest(ctx)
	if c == nil {
		return nil, nil
	}
	count := d.steadyCount()
	_, err := c.SetQueue(ctx, carillonQueue, client.QueueSettings{PerKeyRate: new("5/s")})
	_, failed := load{fillCallers, fillBatch, manyTimers, time.Now().Add(callLimit)}.run(ctx, func(ctx context.Context, first, n int64) error {
		var timers []client.Timer
		for i := range n {
			timer := client.Timer{
				ID:      ids(noisyPrefix).of(first + i),
				After:   farAhead,
				Key:     "noisy",
				Queue:   carillonQueue,
				Payload: make([]byte, payloadBytes),
			}
			timers = append(timers, timer)
		}
		_, err := c.ScheduleBatch(ctx, timers)
		return err
	})
	apart, lost := tagApart(ctx, c)
	err = errors.Join(err, failed, lost)
	var p99 [7][]float64
	beside := func(column int, tag ids, noise func(context.Context)) {
		a := newArrivals(count)
		a.ids = tag + a.ids
		noisy, stop := context.WithCancel(ctx)
		var neighbour sync.WaitGroup
		neighbour.Go(func() { noise(noisy) })
		f, failed := d.fireInto(ctx, "T17", a, steadyRate, nil)
		stop()
		neighbour.Wait()
		p99[column], err = append(p99[column], f.p99), errors.Join(err, failed)
	}
	quiet, rest := func(context.Context) {}, func() { err = errors.Join(err, local.Pause(ctx, pileSettle/2)) }
	rest()
	const turns = 5
	both, before := func(ctx context.Context) { d.listAndSnapshot(ctx, c, count) }, d.snapshots(ctx)
	for range turns {
		beside(5, apart, quiet)
		beside(6, apart, both)
		beside(0, "", quiet)
		beside(2, "", both)
		beside(1, "", d.list)
	}
	d.note("T17: a node wrote %d snapshots; %d were brought about.", d.snapshots(ctx)-before, 2*turns)
	job, failed := c.StartJob(ctx, client.Bulk{Action: "move", Prefix: noisyPrefix, By: -farAhead})
	for range turns - 2 { // as long as it runs
		beside(3, "", quiet)
	}
	job, lost = c.AwaitJob(ctx, job, nil)
	d.note("T17: the job moved %s timers a second.", number(float64(job.Changed)/job.UndoUntil.Add(-time.Hour).Sub(job.Started).Seconds()))
	rest()
	for range turns {
		beside(4, "", quiet)
	}
	var medians []float64
	for _, column := range p99 {
		medians = append(medians, slices.Sorted(slices.Values(column))[len(column)/2])
	}
	return []Row{
		{"T17", "lateness p99, medians, ms: alone / beside lists / with snapshots, too / a job / a key at its rate", "1.5x alone", medians[:5]},
		{"T17", "the same on one shard of another node: alone / beside lists and snapshots", "1.5x alone", medians[5:]},
	}, errors.Join(err, failed, lost)
}

// tagApart finds a hash tag whose shard has another leader than the neighbour's.
func tagApart(ctx context.Context, c *client.Client) (ids, error) {
	shards, err := c.Shards(ctx)
	noisy, failed := c.Get(ctx, ids(noisyPrefix).of(0))
	if err := errors.Join(err, failed); err != nil {
		return "", err
	}
	for i := range 100 {
		tag := fmt.Sprintf("{%d}", i)
		got, err := c.Schedule(ctx, client.Timer{ID: tag, After: farAhead, Queue: carillonQueue})
		if err != nil || shards[got.Shard].Leader != shards[noisy.Shard].Leader {
			return ids(tag), err
		}
	}
	return "", errors.New("one node leads all shards")
}

// snapshots is how many the first node has written, by its metrics; 0 if it does not tell.
func (d *driver) snapshots(ctx context.Context) (sum int) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+d.System.(*carillon).cluster.Nodes[0].HTTP+"/metrics", nil)
	if err != nil {
		return 0
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		var shard, count int
		if _, err := fmt.Sscanf(lines.Text(), `carillon_shard_snapshots_total{shard="%d"} %d`, &shard, &count); err == nil {
			sum += count
		}
	}
	return sum
}

// list lists the neighbour's timers again and again, in a process of its own, as the worker would share its collector.
func (d *driver) list(ctx context.Context) {
	for n := d.System.(*carillon).cluster.Nodes[0]; ctx.Err() == nil; {
		err := exec.CommandContext(ctx, n.Path, "list", "--all", "--prefix", noisyPrefix, "--addr", n.Client).Run()
		if err != nil && ctx.Err() == nil {
			d.note("T17: a list failed: %v.", err)
			return
		}
	}
}

// listAndSnapshot is list while all replicas of the neighbour's shard write a snapshot. A calm shard begins one 5 s, which is fireAhead,
// after its log has got 5.4 MiB: just after the first of count timers has fallen due.
func (d *driver) listAndSnapshot(ctx context.Context, c *client.Client, count int64) {
	err := local.Pause(ctx, time.Duration(count)*time.Second/fireFill)
	for i := 0; i < 88 && err == nil; i++ {
		timer := client.Timer{
			ID:       "{noisy}",
			After:    farAhead,
			Queue:    carillonQueue,
			Payload:  make([]byte, 64<<10),
			IfExists: client.Replace,
		}
		_, err = c.Schedule(ctx, timer)
	}
	if err != nil {
		d.note("T17: no snapshot was brought about: %v.", err)
	}
	d.list(ctx)
}
