package metrics

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

const (
	// namedQueues is how many queues have series of their own.
	namedQueues = 50
	// sizeDecay is how much of a queue's size is left at the next scrape.
	sizeDecay = 0.9
)

// largestQueues bounds the number of series: the largest queues are named, and the rest are summed up as "other".
//
// Each event is counted once, under the name that its queue has at the next scrape, so no counter falls. A new series
// shows 0 for one scrape, because a rate does not see the value that a series starts with.
type largestQueues struct {
	mu    sync.Mutex
	named map[executor.Queue]*queueStats // guarded by mu
}

type queueStats struct {
	executor.Counts
	ready    int64
	inFlight int64
	overdue  time.Duration
	// failingSchedules are those of failing that recur.
	failing, failingSchedules, missed int64
	// lastDead is the time of the last scrape that found new dead letters, in Unix seconds. With several scrapers, only one
	// sees a new counter at 0. The others would miss a queue's first dead letters if they had nothing but the counter.
	lastDead int64
	// size ranks the queue. It sums what was due, in flight, failing and fired at recent scrapes.
	size float64
}

func queueTable(q *queueStats) table {
	var t table
	t.add("queue_ready", q.ready,
		"Due timers that wait for delivery, in memory or on disk, on the shards that this node leads. "+
			"The 50 largest queues are named, and the rest are summed up as other.")
	t.add("queue_in_flight", q.inFlight, "Deliveries that wait for an ack or nack.")
	t.add("queue_overdue_seconds", q.overdue, "How long the oldest due timer has been waiting.")
	t.add("queue_failing_timers", q.failing, "Timers that have failed and not succeeded since. Paused ones do not count.")
	t.add("queue_failing_schedules", q.failingSchedules, "Those of them that recur.")
	t.add("queue_missed_timers", q.missed, "Timers without a success within their succeed_within, until the next.")
	t.add("queue_fired_total", q.Fired, "Deliveries dispatched. The counters of a new queue stay at 0 for one scrape.")
	t.add("queue_failed_total", q.Failed, "Deliveries that were nacked or whose lease expired.")
	t.add("queue_dead_total", q.Dead, "Failed deliveries that made their timer a dead letter.")
	t.add("queue_last_dead_timestamp_seconds", q.lastDead,
		"When a scrape last found new dead letters of the queue on this node, in Unix time; 0 if none has.")
	t.add("queue_lateness_seconds", latency(q.Late), "Time from a timer's due time to its first delivery.")
	return t.withLabels("namespace", "queue")
}

// update adds the events since the last scrape, and returns the queues to export.
func (l *largestQueues) update(
	counts map[executor.Queue]executor.Counts, depths map[executor.Queue]*logv1.QueueDepth, now time.Time,
) map[executor.Queue]queueStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	sizes := map[executor.Queue]float64{executor.Other: math.Inf(1)}
	for queue, stats := range l.named {
		sizes[queue] += sizeDecay * stats.size
	}
	for queue, events := range counts {
		sizes[publicQueue(queue)] += float64(events.Fired)
	}
	for queue, depth := range depths {
		sizes[publicQueue(queue)] += float64(depth.Ready + depth.Out + depth.Failing + depth.Missed)
	}
	bySize := slices.SortedFunc(maps.Keys(sizes), func(a, b executor.Queue) int { return cmp.Compare(sizes[b], sizes[a]) })
	named := map[executor.Queue]*queueStats{}
	for _, queue := range bySize[:min(len(bySize), 1+namedQueues)] {
		named[queue] = &queueStats{size: sizes[queue]}
		if before := l.named[queue]; before != nil {
			named[queue].Add(before.Counts)
			named[queue].lastDead = before.lastDead
		}
	}
	statsOf := func(queue executor.Queue) *queueStats {
		return cmp.Or(named[publicQueue(queue)], named[executor.Other])
	}
	for queue, events := range counts {
		statsOf(queue).Add(events)
		if events.Dead > 0 {
			statsOf(queue).lastDead = now.Unix()
		}
	}
	for queue, depth := range depths {
		stats := statsOf(queue)
		stats.ready += depth.Ready
		stats.inFlight += depth.Out
		stats.failing += depth.Failing
		stats.failingSchedules += depth.FailingSchedules
		stats.missed += depth.Missed
		stats.overdue = max(stats.overdue, time.Duration(depth.OverdueMs)*time.Millisecond)
	}
	exported := map[executor.Queue]queueStats{}
	for queue, stats := range named {
		shown := *stats
		if isNew := l.named != nil && l.named[queue] == nil; isNew {
			shown.Counts = executor.Counts{}
		}
		exported[queue] = shown
	}
	l.named = named
	return exported
}

func publicQueue(stored executor.Queue) executor.Queue {
	return executor.Queue{Namespace: stored.Namespace, Name: raftfsm.PublicQueue(stored.Name)}
}
