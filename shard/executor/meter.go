package executor

import (
	"sync"

	"github.com/carillon-timers/carillon/shard/histogram"
)

// maxMetered bounds the queues that a Meter tells apart between two calls of Drain.
const maxMetered = 2000

// Other stands for the queues that a Meter does not tell apart.
var Other = Queue{Namespace: "other", Name: "other"}

// Meter counts by queue what the shards of a process do while they lead. The zero value is ready; a nil one counts
// nothing.
type Meter struct {
	mu     sync.Mutex
	queues map[Queue]*metered // guarded by mu
}

type metered struct {
	Counts
	late histogram.Histogram
}

// Counts are deliveries, those of them that failed, the dead letters that came of it, and how late first deliveries
// were.
type Counts struct {
	Fired, Failed, Dead uint64
	Late                histogram.Snapshot
}

// Add adds more.
func (c *Counts) Add(other Counts) {
	c.Fired, c.Failed, c.Dead = c.Fired+other.Fired, c.Failed+other.Failed, c.Dead+other.Dead
	c.Late.Merge(other.Late)
}

// of is called with mu held.
func (m *Meter) of(q Queue) *metered {
	if c := m.queues[q]; c != nil {
		return c
	}
	if len(m.queues) >= maxMetered && q != Other {
		return m.of(Other)
	}
	if m.queues == nil {
		m.queues = map[Queue]*metered{}
	}
	m.queues[q] = &metered{}
	return m.queues[q]
}

func (m *Meter) fired(q Queue, deliveries []Delivery, micros int64) {
	if m == nil || len(deliveries) == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.of(q)
	c.Fired += uint64(len(deliveries))
	for i := range deliveries {
		if r := deliveries[i].Record; r.Attempt == 0 {
			c.late.Observe(micros - max(r.NextDue, r.Created)*1000)
		}
	}
}

// Failed counts an attempt that failed.
func (m *Meter) Failed(namespace, queue string, dead bool) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.of(Queue{Namespace: namespace, Name: queue})
	c.Failed++
	if dead {
		c.Dead++
	}
}

// Drain returns what was counted since it was called last.
func (m *Meter) Drain() map[Queue]Counts {
	m.mu.Lock()
	queues := m.queues
	m.queues = nil
	m.mu.Unlock()
	all := make(map[Queue]Counts, len(queues))
	for q, c := range queues {
		c.Late = c.late.Snapshot()
		all[q] = c.Counts
	}
	return all
}
