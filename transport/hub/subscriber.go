package hub

import (
	"slices"

	"github.com/carillon-timers/carillon/shard/executor"
)

// Subscriber is one consumer of one queue: a Work stream, or a call of Receive.
type Subscriber struct {
	queue *queue        // set before sharing
	wake  chan struct{} // set before sharing

	// The fields below are guarded by Hub.mu.

	// credits is how many more timers it may take.
	credits int
	// waiting is true if it is in queue.waiting.
	waiting      bool
	unsubscribed bool
	withdrawn    bool
	// completing counts the at-most-once timers that were taken for it and not collected yet.
	completing      int
	completingBytes int
	// completed has the completions of those timers whose outcome is known, in order.
	completed []*executor.Completion
}

// Subscribe adds a subscriber without credits to a queue.
func (h *Hub) Subscribe(name executor.Queue) *Subscriber {
	return h.SubscribeWith(name, make(chan struct{}, 1))
}

// SubscribeWith is Subscribe for a consumer that waits for several queues on one channel, which must have a buffer.
func (h *Hub) SubscribeWith(name executor.Queue, wake chan struct{}) *Subscriber {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queueLocked(name)
	q.subscribers++
	return &Subscriber{queue: q, wake: wake}
}

// Unsubscribe removes a subscriber: Take gives it nothing more, and a wake-up that was meant for it goes to the next.
// It may be called more than once.
func (h *Hub) Unsubscribe(s *Subscriber) {
	defer h.abandonCompleted(s) // after the unlock
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.unsubscribed {
		return
	}
	s.unsubscribed = true
	q := s.queue
	q.subscribers--
	if q.subscribers == 0 {
		q.ready.Probe(&h.mu) // drops the sources that the last subscriber has emptied
	}
	h.revokeCreditsLocked(s)
	h.dropIfIdleLocked(q)
}

// Withdraw revokes the subscriber's unused credits and ignores later grants. A Take that is running still returns its
// deliveries, except for at-most-once timers.
func (h *Hub) Withdraw(s *Subscriber) {
	defer h.abandonCompleted(s) // after the unlock
	h.mu.Lock()
	defer h.mu.Unlock()
	s.withdrawn = true
	h.revokeCreditsLocked(s)
}

// Grant adds credits and wakes the subscriber.
func (h *Hub) Grant(s *Subscriber, credits int) {
	h.mu.Lock()
	h.addCreditsLocked(s, credits)
	h.mu.Unlock()
	s.Signal()
}

// Outstanding returns how many deliveries the subscriber may still get.
func (h *Hub) Outstanding(s *Subscriber) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return s.credits + s.completing
}

// addCreditsLocked adds or subtracts credits, unless the subscriber is leaving.
func (h *Hub) addCreditsLocked(s *Subscriber, credits int) {
	if !s.leaving() {
		s.credits += credits
		h.credits += credits
	}
}

// revokeCreditsLocked takes away all credits of a subscriber, and passes its wake-up on.
func (h *Hub) revokeCreditsLocked(s *Subscriber) {
	h.credits -= s.credits
	s.credits = 0
	s.stopWaiting()
	s.queue.wakeOne()
}

// Queue returns the queue that the subscriber takes from.
func (s *Subscriber) Queue() executor.Queue { return s.queue.name }

// Wake returns the channel that holds a signal when the subscriber should call Take again.
func (s *Subscriber) Wake() <-chan struct{} { return s.wake }

// Signal puts a signal on Wake. It never blocks.
func (s *Subscriber) Signal() {
	select {
	case s.wake <- struct{}{}:
	default: // a signal is there already
	}
}

// leaving reports whether the subscriber wants no more timers. The caller holds Hub.mu.
func (s *Subscriber) leaving() bool { return s.unsubscribed || s.withdrawn }

// stopWaiting removes the subscriber from its queue's waiting list. The caller holds Hub.mu.
func (s *Subscriber) stopWaiting() {
	if !s.waiting {
		return
	}
	s.waiting = false
	i := slices.Index(s.queue.waiting, s)
	s.queue.waiting = slices.Delete(s.queue.waiting, i, i+1)
}
