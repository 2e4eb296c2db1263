package raftfsm

import (
	"cmp"

	"github.com/carillon-timers/carillon/wheel/minheap"
)

// The state counts the timers that are failing or missed by their queue, and knows whose deadline is next in the table. Both
// follow from the records. A plain timer that has not failed is in neither.

// deadline is when a timer becomes missed, and the instant from which that counts.
type deadline struct{ since, at int64 }

// deadlineIn is the deadline of a timer, if it has one that is open. It counts from the oldest due time that no success
// has followed, but not from before the timer could have been delivered. The runs of a recurring timer share its deadline.
func deadlineIn(p *profile, c *body) (d deadline, open bool) {
	h := c.reporting()
	if h.succeedWithin == 0 || h.missed || h.isRun || p.parked && !h.standsIn {
		return deadline{}, false
	}
	since := max(cmp.Or(h.awaited, c.due), c.created, h.resumed, h.lastSuccess)
	return deadline{since: since, at: since + h.succeedWithin}, true
}

// storedDeadline is deadlineIn for a record of a view. The true deadline is no earlier.
func (v *view) storedDeadline(r *record) (d deadline, open bool) {
	p := &v.profiles[r.profile]
	if !p.extra {
		return deadline{}, false
	}
	c := v.body(r)
	return deadlineIn(p, &c)
}

// deadlineOf is the true deadline of a record of the table: none counts from before a restore has ended.
func (s *state) deadlineOf(r *record) (d deadline, open bool) {
	d, open = s.table.storedDeadline(r)
	if late := s.restored - d.since; open && late > 0 {
		d = deadline{since: d.since + late, at: d.at + late}
	}
	return d, open
}

// healthOf is what n timers like this one, which is not parked, add to the health of their queue.
func healthOf(r *record, c *body, n int64) (health QueueHealth) {
	h := c.reporting()
	if h.failing(r) {
		health.Failing = n
	}
	if h.failing(r) && h.recurs {
		health.FailingSchedules = n
	}
	if h.missed {
		health.Missed = n
	}
	return health
}

func (h QueueHealth) plus(more QueueHealth) QueueHealth {
	return QueueHealth{
		Failing:          h.Failing + more.Failing,
		FailingSchedules: h.FailingSchedules + more.FailingSchedules,
		Missed:           h.Missed + more.Missed,
	}
}

// countHealth adds to the health of a queue.
func (s *state) countHealth(key queueKey, more QueueHealth) {
	if more == (QueueHealth{}) {
		return
	}
	if sum := s.unhealthy[key].plus(more); sum != (QueueHealth{}) {
		s.unhealthy[key] = sum
	} else {
		delete(s.unhealthy, key)
	}
}

func (s *state) indexDeadline(namespace string, r *record, n int) {
	d, open := s.table.storedDeadline(r)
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
