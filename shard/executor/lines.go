package executor

import (
	"container/heap"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// An entry whose key is at a limit steps out of its ready list into a line, and later ones of the key stand behind it: so they keep their order, and
// are in nobody's way. When a line's time has come its first goes back into the list, and tries again; if it passes, the next follows.
//
// The caller of all that is not exported here holds the Exec's mu.

const (
	// lineSlice is how many entries are put into lines at once.
	lineSlice = 4096
	// lookAgain is the longest that anything waits for a limit without asking: that may have been changed.
	lookAgain = time.Second
)

type line struct {
	entries
	key raftfsm.Key
	// throttle is where it waits for its turn at the key; nil if the queue has no limits any more.
	throttle *Throttle
	// at is its time, by the loop's monotonic clock; index its place in the heap.
	at    time.Duration
	index int
}

// lineHeap has the line first whose time comes next.
type lineHeap []*line

func (h lineHeap) Len() int           { return len(h) }
func (h lineHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h lineHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i]; h[i].index, h[j].index = i, j }
func (h *lineHeap) Push(l any)        { l.(*line).index, *h = len(*h), append(*h, l.(*line)) }
func (h *lineHeap) Pop() any          { *h = slices.Delete(*h, len(*h)-1, len(*h)); return nil }

func (h *lineHeap) set(l *line, at time.Duration) {
	l.at = at
	heap.Fix(h, l.index)
}

func (e *Exec) throttleOf(q Queue) *Throttle {
	if e.o.Limiter == nil {
		return nil
	}
	return e.o.Limiter.Throttle(q.Stream())
}

// admit decides about an entry that has left its list; if it does not pass it is put back, or into its line. The throttle may have gone.
func (e *Exec) admit(l *readyList, entry readyEntry, throttle *Throttle, now reading) passage {
	a := applicant{list: execList{exec: e, queue: l.queue}, key: e.o.Table.Key(entry.slot)}
	waiting := l.byKey[a.key]
	if waiting != nil {
		var first readyEntry
		first, a.hasMore = e.first(l, &waiting.entries)
		if a.hasMore && first.before(entry) {
			waiting.push(entry)
			l.lined++
			return keyHolds
		}
	}
	if a.key != 0 {
		a.earlierStart = e.earlierStart(entry.slot, throttle.keyGap(), now)
	}
	e.release(entry.ref(), used) // of a completion that was lost
	verdict, wait := throttle.admit(a, e.loop.clock.instant(now.since))
	switch verdict {
	case queueHolds:
		l.push(entry)
		e.retryIn(now, wait)
	case keyHolds:
		if waiting == nil {
			waiting = l.addLine(a.key)
		}
		waiting.throttle = throttle
		waiting.push(entry)
		l.lined++
		l.lines.set(waiting, now.since+wait)
	default:
		if throttle != nil {
			e.grant(entry.ref(), permit{throttle: throttle, queue: l.queue, key: a.key})
		}
		if waiting != nil {
			e.call(l, waiting, now)
		}
	}
	return verdict
}

func (l *readyList) addLine(key raftfsm.Key) *line {
	if l.byKey == nil {
		l.byKey = map[raftfsm.Key]*line{}
	}
	waiting := &line{key: key}
	l.byKey[key] = waiting
	heap.Push(&l.lines, waiting)
	return waiting
}

// callLines calls those whose time has come.
func (e *Exec) callLines(l *readyList, now reading) {
	for n := 0; n < lineSlice && len(l.lines) > 0 && l.lines[0].at <= now.since; n++ {
		e.call(l, l.lines[0], now)
	}
}

// call puts the first of a line back into the list, or ends a line that is empty.
func (e *Exec) call(l *readyList, waiting *line, now reading) {
	first, ok := e.first(l, &waiting.entries)
	if !ok {
		heap.Remove(&l.lines, waiting.index)
		delete(l.byKey, waiting.key)
		waiting.throttle.leave(waiting.key, execList{exec: e, queue: l.queue})
		return
	}
	waiting.pop()
	l.lined--
	l.push(first)
	l.lines.set(waiting, now.since+lookAgain) // should the entry go stale
}
