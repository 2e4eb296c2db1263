package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

const (
	// orderedOnDisk timers are on disk when the cluster dies, and orderedInLog more have just been accepted.
	orderedOnDisk, orderedInLog = 20_000, 500
	// orderedFrom is how long after the start of a round the first of them is due, orderedSpread how much later the last.
	orderedFrom, orderedSpread = 8 * horizon, 4 * horizon
)

// outlastHorizon: all nodes are down until most of the timers that were on disk are overdue. These must come in the order of
// their due times, and the timers in memory must not overtake them.
func outlastHorizon(o *operator) {
	name := fmt.Sprint("ordered", o.round)
	first := time.Now().Add(orderedFrom)
	timers := make([]client.Timer, orderedOnDisk+orderedInLog)
	for i := range timers {
		due := first.Add(o.nemesis.upTo(orderedSpread)).Truncate(time.Millisecond)
		timers[i] = client.Timer{ID: fmt.Sprintf("%s/%07d", name, i), Due: due, Queue: name}
	}
	o.scheduleAside(timers[:orderedOnDisk])
	o.awaitFar(o.stock.left + orderedOnDisk*9/10)
	o.awaitCheckpoints()
	o.scheduleAside(timers[orderedOnDisk:])
	for _, p := range o.cluster.Nodes {
		o.kill(p)
	}
	o.pause(max(2*horizon, time.Until(first.Add(orderedSpread*3/4))))

	o.nemesis.fault("start all nodes")
	o.do(o.cluster.Start)
	o.aside(o.cluster, func(cl *client.Client) error {
		deliveries, err := workOff(o.ctx, cl, name, len(timers))
		o.log("%d deliveries of %d timers that were due around the start", len(deliveries), len(timers))
		return errors.Join(err, judgeOrder(deliveries))
	})
	o.restartAll()
}

// awaitCheckpoints waits until each node has a snapshot with what is on its disk now. The first that it completes may have
// been begun before.
func (o *operator) awaitCheckpoints() {
	const taken = "carillon_shard_snapshots_total"
	before := map[string]float64{}
	for _, p := range o.cluster.Nodes {
		o.do(func() error {
			metrics, err := p.Metrics(o.ctx)
			before[p.Name] = metrics[taken][`shard="0"`]
			return err
		})
	}
	for _, p := range o.cluster.Nodes {
		o.until(p.Name+" has taken snapshots", func(client.ClusterStatus) bool {
			metrics, err := p.Metrics(o.ctx)
			return err == nil && metrics[taken][`shard="0"`] >= before[p.Name]+2
		})
	}
}

// workOff acks the deliveries of a queue until so many timers have come.
func workOff(ctx context.Context, cl *client.Client, queue string, timers int) ([]client.Delivery, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	var mu sync.Mutex
	var deliveries []client.Delivery
	seen := map[string]bool{}
	err := cl.Work(ctx, queue, func(_ context.Context, d client.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		deliveries = append(deliveries, d)
		seen[d.ID] = true
		if len(seen) == timers {
			cancel()
		}
		return nil
	}, client.WorkOptions{Concurrency: 64})
	if err == nil && len(seen) < timers {
		err = fmt.Errorf("only %d of %d timers of the queue %s have come", len(seen), timers, queue)
	}
	return deliveries, err
}

// judgeOrder checks the deliveries of one shard and queue: none is early, and each leader starts first attempts in the order of
// their due times. The next leader begins again with those that were not acked.
func judgeOrder(deliveries []client.Delivery) error {
	firsts := slices.DeleteFunc(slices.Clone(deliveries), func(d client.Delivery) bool { return d.Attempt > 1 })
	slices.SortFunc(firsts, func(a, b client.Delivery) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), a.HandedOut.Compare(b.HandedOut), a.Due.Compare(b.Due))
	})
	for i, d := range firsts {
		if d.HandedOut.Before(d.Due) {
			return fmt.Errorf("%s was dispatched %v before it was due", d.ID, d.Due.Sub(d.HandedOut))
		}
		if i > 0 && firsts[i-1].Epoch == d.Epoch && firsts[i-1].Due.After(d.Due) {
			before := firsts[i-1]
			return fmt.Errorf("%s is due %v before %s, but was dispatched %v after it, at %s",
				d.ID, before.Due.Sub(d.Due), before.ID, d.HandedOut.Sub(before.HandedOut), judge.Clock(d.HandedOut.UnixMilli()))
		}
	}
	return nil
}
