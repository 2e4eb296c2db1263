package raftfsm

import (
	"cmp"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
	"github.com/carillon-timers/carillon/wheel/minheap"
)

// The table counts the timers that are failing or missed by their queue, and knows whose deadline is next. Both follow
// from the records, so no snapshot has them. A plain timer that has not failed is in neither.

// Numbers of the fields of logv1.Extra, Reporting, NoticeTarget and Health that are read without decoding the message.
const (
	extraReportingField = 9
	extraHealthField    = 31
	extraRunOfField     = 32
	extraAwaitsField    = 41

	reportingKeepRunsField      = 1
	reportingSucceedWithinField = 2
	reportingNotifyField        = 3

	noticeTargetWebhookField = 2

	healthLastSuccessField = 1
	healthFailuresField    = 4
	healthAwaitedField     = 5
	healthResumedField     = 6
	healthMissedField      = 7
)

// reportingHeader has the few fields of a timer's Reporting and Health that the table needs at each change.
type reportingHeader struct {
	recurs, isRun, missed         bool
	standsIn                      bool
	keepRuns, succeedWithin       int64
	failures                      int64
	lastSuccess, awaited, resumed int64
}

// reportingOf reads them; a plain timer costs no look at its blob.
func (v *view) reportingOf(r *record) (h reportingHeader) {
	if !v.profiles[r.profile].extra {
		return h
	}
	wire.EachField(v.body(r).extra, func(field, _ uint64, bytes []byte) {
		switch field {
		case extraRepeatField:
			h.recurs = true
		case extraRunOfField:
			h.isRun = true
		case extraAwaitsField:
			h.standsIn = true
		case extraReportingField:
			wire.EachField(bytes, h.readReporting)
		case extraHealthField:
			wire.EachField(bytes, h.readHealth)
		}
	})
	return h
}

func (h *reportingHeader) readReporting(field, value uint64, _ []byte) {
	switch field {
	case reportingKeepRunsField:
		h.keepRuns = int64(value)
	case reportingSucceedWithinField:
		h.succeedWithin = int64(value)
	}
}

func (h *reportingHeader) readHealth(field, value uint64, _ []byte) {
	switch field {
	case healthLastSuccessField:
		h.lastSuccess = int64(value)
	case healthFailuresField:
		h.failures = int64(value)
	case healthAwaitedField:
		h.awaited = int64(value)
	case healthResumedField:
		h.resumed = int64(value)
	case healthMissedField:
		h.missed = true
	}
}

// failing says that the timer, unless it is parked, has failed and not succeeded since.
func (h *reportingHeader) failing(r *record) bool { return r.attempt > 0 || h.failures > 0 }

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

// QueueHealth counts the timers of a queue that need attention. FailingSchedules are those of Failing that recur.
type QueueHealth struct{ Failing, FailingSchedules, Missed int64 }

type queueKey struct{ namespace, queue string }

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

// EachUnhealthyQueue tells of the queues that have failing or missed timers; of those of all namespaces if none is named.
func (f *FSM) EachUnhealthyQueue(namespace string, tell func(namespace, queue string, health QueueHealth)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, health := range f.s.unhealthy {
		if namespace == "" || key.namespace == namespace {
			tell(key.namespace, key.queue, health)
		}
	}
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
	slot := blobSlot(s.table.slabs[r.where.slab()][r.where.offset():])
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
