package executor

import (
	"math/rand/v2"
	"time"

	"github.com/carillon-timers/carillon/wheel/minheap"
)

// A Take may be refused for a reason that passes by itself, and the Deliverer must then be told of the list again. A
// shard may have 10,000 ready lists beside one that a rate stops every millisecond. So each list has a time of its own,
// and only what stops the whole shard, as a lost lease does, has the Deliverer told of all lists.

// retry is when the Deliverer is to be told of a list again, on the loop's monotonic clock.
type retry struct {
	queue Queue
	at    time.Duration
	// index is its place in the heap.
	index int
}

// Less puts the retry first whose time comes next.
func (r *retry) Less(other *retry) bool { return r.at < other.at }

// retries has at most one retry for each list. Guarded by its Exec's mu.
type retries struct {
	heap    minheap.Heap[*retry]
	byQueue map[Queue]*retry
	// lastAtQuota is the turn of the last retry that waits for the delivery rate of a namespace.
	lastAtQuota map[string]time.Duration
}

// add sets the time of a list, unless it has an earlier one.
func (rs *retries) add(q Queue, at time.Duration) {
	switch r := rs.byQueue[q]; {
	case r == nil:
		if rs.byQueue == nil {
			rs.byQueue = map[Queue]*retry{}
			rs.heap.OnMove = func(r *retry, index int) { r.index = index }
		}
		r = &retry{queue: q, at: at}
		rs.byQueue[q] = r
		rs.heap.Push(r)
	case at < r.at:
		r.at = at
		rs.heap.Fix(r.index)
	}
}

// next is the time of the first retry, in the form of Exec.nextRetry.
func (rs *retries) next() int64 {
	if rs.heap.Len() == 0 {
		return 0
	}
	return max(1, int64(rs.heap.Min().at))
}

// retryListIn has the Deliverer told of one list after a while, unless that is to be sooner. The caller holds mu.
func (e *Exec) retryListIn(q Queue, now reading, wait time.Duration) {
	e.retries.add(q, now.since+wait)
	if next := e.retries.next(); e.nextRetry.Swap(next) != next {
		e.wake()
	}
}

// quotaRetryGap is the least time between the retries of two lists that wait for the delivery rate of one namespace.
const quotaRetryGap = 250 * time.Microsecond

// retryAtQuota is retryListIn for a list that the delivery rate of its namespace holds back. The time is random, so that
// no queue is always the first to ask. Thousands of such lists take turns, and do not all ask 50 times a second.
func (e *Exec) retryAtQuota(q Queue, now reading) {
	rs := &e.retries
	at := now.since + leaseRetry/2 + rand.N(leaseRetry)
	turn := max(now.since, rs.lastAtQuota[q.Namespace]) + quotaRetryGap
	if rs.byQueue[q] == nil {
		if rs.lastAtQuota == nil {
			rs.lastAtQuota = map[string]time.Duration{}
		}
		rs.lastAtQuota[q.Namespace] = turn
	}
	e.retryListIn(q, now, max(at, turn)-now.since)
}

// markRetriesReady has the Deliverer told of a slice of the lists whose time has come, and reports whether there may be
// more. The caller holds mu.
func (e *Exec) markRetriesReady(now reading, w *work) (hasMore bool) {
	rs, marked := &e.retries, 0
	for ; marked < noticeSlice && rs.heap.Len() > 0 && rs.heap.Min().at <= now.since; marked++ {
		q := rs.heap.Pop().queue
		delete(rs.byQueue, q)
		w.ready = append(w.ready, task{exec: e, queue: q})
	}
	if marked > 0 {
		e.nextRetry.Store(rs.next())
		if rs.heap.Len() == 0 {
			rs.lastAtQuota = nil
		}
	}
	return marked == noticeSlice
}

// wake has the Deliverer told of the list at once. It takes no lock of the Exec, because a Throttle is called under that
// of any Exec.
func (l execList) wake() {
	l.exec.unblocked.Push(l.queue)
	l.exec.wake()
}

// retryAllIn has the Deliverer told of all that is ready after a while, unless that is to be sooner.
func (e *Exec) retryAllIn(now reading, wait time.Duration) {
	for at := max(1, int64(now.since+wait)); ; {
		set := e.retryAt.Load()
		if set != 0 && set <= at {
			return
		}
		if e.retryAt.CompareAndSwap(set, at) {
			e.wake()
			return
		}
	}
}

// retryWait is how long it is until the next retry, of one list or of all, if there is any.
func (e *Exec) retryWait(now reading) (time.Duration, bool) {
	at := e.retryAt.Load()
	if next := e.nextRetry.Load(); next != 0 && (at == 0 || next < at) {
		at = next
	}
	if at == 0 {
		return 0, false
	}
	return max(0, time.Duration(at)-now.since), true
}
