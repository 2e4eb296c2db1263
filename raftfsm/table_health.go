package raftfsm

import (
	"cmp"

	"github.com/carillon-timers/carillon/wheel/minheap"
)

// The table counts the timers that are failing or missed by their queue, and knows whose deadline is next. Both follow
// from the records, so no snapshot has them. A plain timer that has not failed is in neither.

// deadline is when a timer becomes missed, and the instant from which that counts.
type deadline struct{ since, at int64 }

// deadlineOf is the deadline of a timer, if it has one that is open. It counts from the oldest due time that no success
// has followed, but not from before the timer could have been delivered. The runs of a recurring timer share its deadline.
func (v *view) deadlineOf(r *record) (d deadline, open bool) {
	h := v.reportingOf(r)
	if h.succeedWithin == 0 || h.missed || h.isRun || v.profiles[r.profile].parked && !h.standsIn {
		return deadline{}, false
	}
	c := v.body(r)
	since := max(cmp.Or(h.awaited, c.due), c.created, h.resumed, h.lastSuccess)
	return deadline{since: since, at: since + h.succeedWithin}, true
}

// countHealth counts a timer that is not parked in or, if n is -1, out.
func (s *state) countHealth(p *profile, r *record, n int64) {
	h := s.table.reportingOf(r)
	if h.succeedWithin > 0 {
		s.indexDeadline(p.namespace, r, n)
	}
	if !h.failing(r) && !h.missed {
		return
	}
	key := queueKey{namespace: p.namespace, queue: p.queue}
	counts := s.unhealthy[key]
	if h.failing(r) {
		counts.Failing += n
	}
	if h.failing(r) && h.recurs {
		counts.FailingSchedules += n
	}
	if h.missed {
		counts.Missed += n
	}
	if counts == (QueueHealth{}) {
		delete(s.unhealthy, key)
		return
	}
	s.unhealthy[key] = counts
}

func (s *state) indexDeadline(namespace string, r *record, n int64) {
	d, open := s.table.deadlineOf(r)
	if !open {
		return
	}
	deadlines := s.deadlines[namespace]
	if deadlines == nil {
		deadlines = newDeadlineHeap()
		s.deadlines[namespace] = deadlines
	}
	slot := s.table.slotOf(r)
	if n > 0 {
		deadlines.Push(deadlineItem{at: d.at, slot: slot})
		return
	}
	removed := deadlines.Remove(deadlines.places[slot])
	delete(deadlines.places, removed.slot)
	if deadlines.Len() == 0 {
		delete(s.deadlines, namespace)
	}
}

// deadlineHeap has the open deadlines of one namespace, because each may have a test clock of its own.
type deadlineHeap struct {
	minheap.Heap[deadlineItem]
	// places has the index of each slot's item.
	places map[uint32]int
}

type deadlineItem struct {
	at   int64
	slot uint32
}

func (d deadlineItem) Less(other deadlineItem) bool { return d.at < other.at }

func newDeadlineHeap() *deadlineHeap {
	h := &deadlineHeap{places: map[uint32]int{}}
	h.OnMove = func(item deadlineItem, index int) { h.places[item.slot] = index }
	return h
}

// eachUntil calls visit for the slots whose deadline is no later than an instant, until it returns false.
func (h *deadlineHeap) eachUntil(now int64, visit func(slot uint32) bool) {
	items := h.Items()
	var walk func(i int) bool
	walk = func(i int) bool {
		if i >= len(items) || items[i].at > now {
			return true
		}
		return visit(items[i].slot) && walk(2*i+1) && walk(2*i+2)
	}
	walk(0)
}
