package hub

import (
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/shard/executor"
)

const (
	// MaxTake bounds the deliveries of one Take, so that the subscribers of a queue share it.
	MaxTake = 64
	// maxSourcesPerTake bounds how often one Take asks a source.
	maxSourcesPerTake = 64
)

// Hub joins the ready lists of the shards (executor.Source) with the subscribers of each queue. It implements
// executor.Deliverer.
type Hub struct {
	mu sync.Mutex
	// queues has the queues with subscribers or ready sources. Guarded by mu.
	queues map[executor.Queue]*queue
	// credits is the sum over all subscribers. Guarded by mu.
	credits int
}

// queue is what the hub knows of one queue. Guarded by Hub.mu.
type queue struct {
	name executor.Queue
	// ready has the sources that may have timers, which are asked in turn.
	ready       executor.Turns
	subscribers int
	// waiting has the subscribers that have credit and found nothing, the longest waiting first.
	waiting []*Subscriber
}

// New returns a hub without queues.
func New() *Hub { return &Hub{queues: make(map[executor.Queue]*queue)} }

// Ready records that a source has timers for a queue, and wakes a waiting subscriber. It does not call the source.
func (h *Hub) Ready(src executor.Source, name executor.Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queueLocked(name.Stream())
	if q.ready.Ready(src, name) {
		q.wakeOne()
	}
}

// Forget drops the sources of a shard that this node no longer has a replica of.
func (h *Hub) Forget(shard uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, q := range h.queues {
		q.ready.Forget(shard)
		q.wakeOne()
		h.dropIfIdleLocked(q)
	}
}

// Take appends up to MaxTake deliveries to out. First come the at-most-once timers that were completed for the
// subscriber, then ready timers as far as its credits go, from the sources in turn.
func (h *Hub) Take(s *Subscriber, out []executor.Delivery) []executor.Delivery {
	h.mu.Lock()
	before := len(out)
	out = h.collectCompletedLocked(s, out)
	collected := len(out) - before
	out, completions := h.takeReadyLocked(s, MaxTake-collected, out)
	h.mu.Unlock()
	h.watchCompletions(s, completions)
	return out
}

// TakeOnce is Take for a caller that does not stay: it spends up to the given credits now and keeps none. used includes
// the at-most-once timers that were taken; AwaitCompleted returns those.
func (h *Hub) TakeOnce(s *Subscriber, credits int) (out []executor.Delivery, used int) {
	h.mu.Lock()
	h.addCreditsLocked(s, credits)
	out, completions := h.takeReadyLocked(s, credits, nil)
	used = credits - s.credits
	h.addCreditsLocked(s, -s.credits)
	h.mu.Unlock()
	h.watchCompletions(s, completions)
	return out, used
}

// takeReadyLocked spends up to limit of the subscriber's credits. It releases h.mu while it asks a source.
func (h *Hub) takeReadyLocked(
	s *Subscriber, limit int, out []executor.Delivery,
) ([]executor.Delivery, []*executor.Completion) {
	q := s.queue
	s.stopWaiting()
	if s.unsubscribed {
		return out, nil
	}
	var completions []*executor.Completion
	reserved := min(s.credits, limit)
	h.addCreditsLocked(s, -reserved)
	for asked := 0; reserved > 0 && asked < maxSourcesPerTake && q.ready.Waiting(); asked++ {
		taken := q.ready.Take(&h.mu, reserved)
		reserved -= taken.Count()
		out = append(out, taken.Deliveries...)
		if c := taken.Completion; c != nil {
			s.completing += c.Count
			s.completingBytes += c.Bytes
			completions = append(completions, c)
		}
	}
	h.addCreditsLocked(s, reserved) // what was not spent
	q.wakeOne()                     // there may be more, for another subscriber
	h.dropIfIdleLocked(q)
	return out, completions
}

// Await registers the subscriber as waiting, and reports whether it may block on Wake. False means that there may be
// something to take already.
func (h *Hub) Await(s *Subscriber) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case len(s.completed) > 0:
		return false
	case s.unsubscribed || s.credits == 0:
		return true // only new credit, a completion or the end of its stream can change that
	case s.queue.ready.Waiting():
		return false
	}
	if !s.waiting {
		s.waiting = true
		s.queue.waiting = append(s.queue.waiting, s)
	}
	return true
}

// Loading reports whether timers for one of the subscribers are on their way from the disk.
func (h *Hub) Loading(subs []*Subscriber) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(subs, func(s *Subscriber) bool { return s.queue.ready.Loading() })
}

// queueLocked finds or creates a queue.
func (h *Hub) queueLocked(name executor.Queue) *queue {
	q := h.queues[name]
	if q == nil {
		q = &queue{name: name}
		h.queues[name] = q
	}
	return q
}

// dropIfIdleLocked forgets a queue that has neither subscribers nor ready sources.
func (h *Hub) dropIfIdleLocked(q *queue) {
	if q.subscribers == 0 && q.ready.Idle() && h.queues[q.name] == q {
		delete(h.queues, q.name)
	}
}

// wakeOne wakes the subscriber that has waited longest, if a source is ready.
func (q *queue) wakeOne() {
	if q.ready.Waiting() && len(q.waiting) > 0 {
		s := q.waiting[0]
		s.stopWaiting()
		s.Signal()
	}
}
