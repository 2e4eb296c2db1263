package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	bystanderQueue = "healthy"
	// A bystander writes a timer every writeEvery, which is due after writeAhead.
	writeEvery, writeAhead = 50 * time.Millisecond, 500 * time.Millisecond
	// tickID is a timer that recurs every tickEvery.
	tickID, tickEvery = "tick", time.Second
	// distantTimers are due after distantAhead, so that the queue has timers on disk.
	distantTimers, distantAhead = 8, 300 * 24 * time.Hour
	// A bystander waits at most waitLimit for a write or a timer, and failoverLimit around the death of a node.
	waitLimit, failoverLimit = time.Second, 10 * time.Second
)

// interval is the time between two instants.
type interval struct{ from, to time.Time }

func (i interval) length() time.Duration    { return i.to.Sub(i.from) }
func (i interval) overlaps(j interval) bool { return i.from.Before(j.to) && j.from.Before(i.to) }

// wait is how long a bystander has waited for a write or a timer.
type wait struct {
	interval
	what string
	// err is that of a write.
	err error
}

// bystander is a healthy tenant, who must notice nothing of another's bad day.
type bystander struct {
	namespace string
	client    *client.Client
	nodes     []*local.Node

	mu sync.Mutex
	// What follows is guarded by mu. accepted and delivered have the IDs of the timers that fire once.
	accepted           []string
	delivered          map[string]bool
	nextTick           time.Time // zero before the first
	writes, deliveries []wait
}

// startBystander starts the load of a healthy tenant. stop returns when all its timers have come, and is called once.
func startBystander(ctx context.Context, c *local.Cluster, namespace string) (b *bystander, stop func() error, err error) {
	cl, err := client.Dial(ctx, client.Config{Addrs: c.Addrs(), Namespace: namespace})
	if err != nil {
		return nil, nil, err
	}
	b = &bystander{namespace: namespace, client: cl, nodes: c.Nodes, delivered: map[string]bool{}}
	timers := []client.Timer{{ID: tickID, Queue: bystanderQueue, Repeat: client.Repeat{Every: tickEvery}}}
	for i := range distantTimers {
		timers = append(timers, client.Timer{ID: fmt.Sprint("distant-", i), Queue: bystanderQueue, After: distantAhead})
	}
	if _, err := cl.ScheduleBatch(ctx, timers); err != nil {
		return nil, nil, errors.Join(err, cl.Close())
	}
	working, stopWorking := context.WithCancel(ctx)
	writing, stopWriting := context.WithCancel(ctx)
	var worker, writer sync.WaitGroup
	var workErr error
	worker.Go(func() { workErr = cl.Work(working, bystanderQueue, b.handle, client.WorkOptions{}) })
	writer.Go(func() {
		for i := 0; local.Pause(writing, writeEvery) == nil; i++ {
			b.write(ctx, i)
		}
	})
	return b, func() error {
		stopWriting()
		writer.Wait()
		stopped := time.Now()
		err := poll.Every(writeEvery).For(failoverLimit).Retry(ctx, func() error { return b.checkDelivered(stopped) })
		stopWorking()
		worker.Wait()
		return errors.Join(err, workErr, cl.Close())
	}, nil
}

// write schedules a timer through the node whose turn it is.
func (b *bystander) write(ctx context.Context, number int) {
	ctx, cancel := context.WithTimeout(ctx, 2*failoverLimit)
	defer cancel()
	timer := local.Write{Namespace: b.namespace, ID: fmt.Sprint("write-", number), Queue: bystanderQueue, After: writeAhead}
	began := time.Now()
	err := b.nodes[number%len(b.nodes)].ScheduleOnce(ctx, timer)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writes = append(b.writes, wait{interval: interval{from: began, to: time.Now()}, what: "the answer to " + timer.ID, err: err})
	if err == nil {
		b.accepted = append(b.accepted, timer.ID)
	}
}

func (b *bystander) handle(_ context.Context, d client.Delivery) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	due := d.Due
	if d.ID == tickID {
		if !b.nextTick.IsZero() && b.nextTick.Before(due) {
			due = b.nextTick // runs were skipped, and the tenant has waited since the first of them
		}
		b.nextTick = d.Due.Add(tickEvery)
	} else if b.delivered[d.ID] {
		return nil
	}
	b.delivered[d.ID] = true
	b.deliveries = append(b.deliveries, wait{interval: interval{from: due, to: d.Received}, what: "the timer " + d.ID})
	return nil
}

// checkDelivered fails unless each accepted timer has come, and each run of the recurring timer up to an instant.
func (b *bystander) checkDelivered(upTo time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.nextTick.Before(upTo) {
		return fmt.Errorf("the healthy tenant's recurring timer has stopped at %s", b.nextTick.Format(time.TimeOnly))
	}
	for _, id := range b.accepted {
		if !b.delivered[id] {
			return fmt.Errorf("the healthy tenant's timer %s has not come", id)
		}
	}
	return nil
}

// judge fails if a write was refused, or if the tenant has waited too long. During a failover, a write may fail otherwise.
func (b *bystander) judge(failovers []interval) (figures string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var refused, failed []wait
	for _, w := range b.writes {
		if errors.Is(w.err, local.ErrRefused) {
			refused = append(refused, w)
		} else if w.err != nil && !slices.ContainsFunc(failovers, w.overlaps) {
			failed = append(failed, w)
		}
	}
	for _, bad := range [][]wait{refused, failed} {
		if len(bad) > 0 {
			first := bad[0].from.Format(time.TimeOnly)
			err = errors.Join(err, fmt.Errorf("%d writes of the healthy tenant failed, from %s on: %w", len(bad), first, bad[0].err))
		}
	}
	writes, slow := judgeWaits(b.writes, failovers)
	deliveries, late := judgeWaits(b.deliveries, failovers)
	figures = fmt.Sprintf("%d of %d writes refused; writes take %s; lateness %s", len(refused), len(b.writes), writes, deliveries)
	return figures, errors.Join(err, slow, late)
}

// judgeWaits reports the longest wait that is over its limit.
func judgeWaits(waits []wait, failovers []interval) (figures string, err error) {
	var usual []time.Duration
	var inFailover, worst time.Duration
	for _, w := range waits {
		took, limit := w.length().Round(time.Millisecond), waitLimit
		if slices.ContainsFunc(failovers, w.overlaps) {
			inFailover, limit = max(inFailover, took), failoverLimit
		} else {
			usual = append(usual, took)
		}
		if took > max(limit, worst) {
			worst = took
			err = fmt.Errorf("from %s on, the healthy tenant waited %v for %s; %v is allowed",
				w.from.Format(time.TimeOnly), took, w.what, limit)
		}
	}
	if len(usual) == 0 {
		return "unknown", errors.Join(err, errors.New("the healthy tenant was never served outside a failover"))
	}
	slices.Sort(usual)
	p50, p99, most := usual[len(usual)/2], usual[len(usual)*99/100], usual[len(usual)-1]
	return fmt.Sprintf("p50 %v, p99 %v, at most %v, in a failover %v", p50, p99, most, inFailover), err
}
