package shard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/raftfsm/farstore/farstoretest"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/farmover"
	"github.com/carillon-timers/carillon/transport/hub"
)

// backlogged is a cluster whose replicas have memory for a few timers, and whose workers subscribe at a hub.
type backlogged struct {
	*cluster
	hub *hub.Hub
}

func withLittleMemory(t *testing.T, story func(*backlogged)) {
	t.Parallel()
	b := &backlogged{hub: hub.New()}
	inBubble(t, 3, func(_ *testing.T, c *cluster) {
		b.cluster = c
		story(b)
	}, func(c *cluster) {
		ctx := c.t.Context()
		var movers sync.WaitGroup
		c.t.Cleanup(movers.Wait)
		c.deps = func(d *Deps) {
			config := farmover.DefaultConfig()
			config.TimerBudget = 16 << 10
			mover := farmover.New(config, farmover.Deps{Now: time.Now, Logger: c.log})
			movers.Go(func() { mover.Run(ctx) })
			d.Mover, d.FarStores, d.Deliverer = mover, &farstoretest.Stores{}, b.hub
		}
	})
}

// fill schedules timers of 1 KiB that are due in a second, and returns their IDs.
func (b *backlogged) fill(queue string, priority uint32, n int) (ids []string) {
	var cmds []*raftfsm.Command
	for i := range n {
		id := fmt.Sprintf("%s/%d/%04d", queue, priority, i)
		cmd := after(id, time.Second)
		timer := cmd.GetSchedule()
		timer.Queue, timer.Payload, timer.Extra = queue, make([]byte, 1<<10), &logv1.Extra{Priority: priority}
		ids, cmds = append(ids, id), append(cmds, cmd)
	}
	for batch := range slices.Chunk(cmds, 100) {
		b.propose(batch...)
	}
	return ids
}

// awaitSpills waits until the timers are overdue, and most of them are on the leader's disk.
func (b *backlogged) awaitSpills(timers int) {
	b.t.Helper()
	time.Sleep(time.Minute)
	if onDisk := b.leader().shard.Status().State.Far.Timers; int(onDisk) < timers/2 {
		b.t.Fatalf("%d of %d timers are on disk", onDisk, timers)
	}
}

// work takes and acks so many timers of a queue as a streaming worker does. It must get them within a time.
func (b *backlogged) work(queue string, n int, within time.Duration) (ids []string) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), within)
	defer cancel()
	worker := b.hub.Subscribe(executor.Queue{Namespace: "default", Name: queue})
	defer b.hub.Unsubscribe(worker)
	b.hub.Grant(worker, n)
	for len(ids) < n {
		var acks []*raftfsm.Command
		for _, d := range b.hub.Take(worker, nil) {
			ids, acks = append(ids, d.Record.ID), append(acks, completeOf(d))
		}
		if len(acks) > 0 {
			b.propose(acks...)
		} else if b.hub.Await(worker) {
			select {
			case <-worker.Wake():
			case <-ctx.Done():
				b.t.Fatalf("queue %s gave %d of %d timers in %v", queue, len(ids), n, within)
			}
		}
	}
	return ids
}

func (b *backlogged) depthOf(queue string) *logv1.QueueDepth {
	var depth logv1.QueueDepth
	b.leader().shard.Depths("default", func(q executor.Queue) *logv1.QueueDepth {
		if q.Name == queue {
			return &depth
		}
		return &logv1.QueueDepth{}
	})
	return &depth
}

// A queue whose due timers were on disk once showed nothing overdue, and stopped the other queues of its shard.
func TestABacklogOnDiskIsReportedAndGoesToALateWorkerInOrder(t *testing.T) {
	withLittleMemory(t, func(b *backlogged) {
		const timers = 2000
		want := b.fill("down", 0, timers)
		b.awaitSpills(timers)
		leader := b.leader().shard
		const overdueMs = 59_000 - 1 // a due time is rounded up
		if d := b.depthOf("down"); d.Ready != timers || d.OverdueMs < overdueMs || leader.Status().Overdue != timers {
			b.t.Errorf("the queue has %v, and the shard %d overdue timers", d, leader.Status().Overdue)
		}
		last, err := leader.Get(b.t.Context(), "default", want[timers-1])
		if err != nil || leader.BacklogBefore(last.Record) < timers/2 {
			b.t.Errorf("the last timer is said to be in a backlog of %d: %v", leader.BacklogBefore(last.Record), err)
		}

		b.fill("well", 0, 1)
		b.work("well", 1, time.Second+2*time.Millisecond)

		got := b.work("down", timers/2, 5*time.Second)
		old := b.leader()
		b.cut(old)
		b.leader(old)
		got = append(got, b.work("down", timers/2, 5*time.Second)...)
		if !slices.Equal(got, want) {
			b.t.Errorf("the timers came in the order %v", got)
		}
		b.heal()
		time.Sleep(time.Second)
		if d := b.depthOf("down"); d.Ready != 0 || d.OverdueMs != 0 {
			b.t.Errorf("the empty queue has %v", d)
		}
	})
}

func TestPrioritiesHoldInABacklogOnDisk(t *testing.T) {
	withLittleMemory(t, func(b *backlogged) {
		const timers, oneIn = 1000, 16
		b.fill("q", 0, timers)
		high := b.fill("q", 9, timers)
		b.awaitSpills(2 * timers)
		got := b.work("q", 2*timers, 10*time.Second)
		if overtaken := slices.Index(got, high[timers-1]) + 1 - timers; overtaken > timers/(oneIn-1)+1 {
			b.t.Errorf("%d timers of a lower priority went before the last of %d of a higher", overtaken, timers)
		}
	})
}

// With so many queues, most have no timer in memory at all.
func TestQueuesWithoutAHeadInMemoryAreServedAtOnce(t *testing.T) {
	withLittleMemory(t, func(b *backlogged) {
		const queues, timersEach = 200, 3
		var want [queues][]string
		for i := range queues {
			want[i] = b.fill(fmt.Sprint("q", i), 0, timersEach)
		}
		b.awaitSpills(queues * timersEach)
		for i := range queues {
			if got := b.work(fmt.Sprint("q", i), timersEach, 100*time.Millisecond); !slices.Equal(got, want[i]) {
				b.t.Fatalf("got %v, want %v", got, want[i])
			}
		}
	})
}
