package executor

import (
	"cmp"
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
	// linePoll is how often a line asks whose key may be out on another shard, and linePollEach longer for each line that there is.
	linePoll, linePollEach = 10 * time.Millisecond, 100 * time.Microsecond
)

type line struct {
	entries
	key raftfsm.Key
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

// permit is what a delivery counts for.
type permit struct {
	throttle *Throttle
	queue    Queue
	key      raftfsm.Key
	answer   Answer
	awaited  bool
	// answered says that its answer is on its way into the log. lease ends it if its timer has changed without one.
	answered bool
	lease    *time.Timer
}

// Awaited says that an answer may make room under a limit, so that it is in a hurry.
func (e *Exec) Awaited() bool { return e.awaited.Load() > 0 }

// Throttled says that deliveries with a permit are out.
func (e *Exec) Throttled() bool { return e.permitted.Load() > 0 }

func (e *Exec) throttleOf(q Queue) *Throttle {
	if e.o.Limiter == nil {
		return nil
	}
	return e.o.Limiter.Throttle(q.Stream())
}

// admit decides about an entry that has left its list; if it does not pass it is put back, or into its line. The throttle may have gone.
func (e *Exec) admit(l *readyList, entry readyEntry, throttle *Throttle, now reading) passage {
	key := e.o.Table.Key(entry.slot)
	waiting := l.byKey[key]
	if waiting != nil {
		if first, ok := e.first(l, &waiting.entries); ok && first.before(entry) {
			waiting.push(entry)
			l.lined++
			return keyHolds
		}
	}
	e.release(entry.ref(), false) // of a completion that was lost
	verdict, wait := throttle.admit(key, e, e.loop.clock.start.Add(now.since))
	switch verdict {
	case queueHolds:
		l.push(entry)
		e.retryIn(now, wait)
	case keyHolds:
		if waiting == nil {
			if waiting = (&line{key: key}); l.byKey == nil {
				l.byKey = map[raftfsm.Key]*line{}
			}
			l.byKey[key] = waiting
			heap.Push(&l.lines, waiting)
		}
		waiting.push(entry)
		l.lined++
		l.lines.set(waiting, now.since+cmp.Or(wait, linePoll+time.Duration(len(l.lines))*linePollEach))
	default:
		if throttle != nil {
			e.grant(entry.ref(), permit{throttle: throttle, queue: l.queue, key: key})
		}
		if waiting != nil {
			e.call(l, waiting, now)
		}
	}
	return verdict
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
		return
	}
	waiting.pop()
	l.lined--
	l.push(first)
	l.lines.set(waiting, now.since+lookAgain) // should the entry go stale
}

// Answer names the delivery that one is to. The revision alone does not: timers share it that a restore has brought together from several shards,
// or that one entry has made at feature level 0.
type Answer struct {
	Namespace, ID string
	Revision      uint64
}

// expect lets the answer to a delivery find its permit, if it has one.
func (e *Exec) expect(ref raftfsm.Ref, r *raftfsm.Record) {
	if p, ok := e.permits[ref]; ok {
		p.answer = Answer{r.Namespace, r.ID, r.Revision}
		e.permits[ref], e.permitOf[p.answer] = p, ref
	}
}

// Answered is told of each answer to a delivery, also of one that is stale, before it is proposed.
func (e *Exec) Answered(a Answer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ref := e.permitOf[a]
	if p, ok := e.permits[ref]; p.lease != nil {
		e.release(ref, false)
	} else if p.answered = true; ok {
		e.permits[ref] = p
	}
}

// leavePermit ends the permit of a slot whose timer has changed. If no answer has done that a handler still runs, and keeps it.
func (e *Exec) leavePermit(slot uint32, s *slotState) {
	ref := raftfsm.Ref{Slot: slot, Revision: s.revision}
	p, ok := e.permits[ref]
	if !ok || p.answered || s.state != stateOut {
		e.release(ref, false)
		return
	}
	answer := p.answer
	p.lease = time.AfterFunc(time.Duration(s.at-e.loop.clock.read().millis)*time.Millisecond, func() { e.Answered(answer) })
	e.permits[ref] = p
}

func (e *Exec) grant(ref raftfsm.Ref, p permit) {
	if p.awaited = p.throttle.tight(p.key); p.awaited {
		e.awaited.Add(1)
	}
	e.permits[ref] = p
	e.permitted.Add(1)
}

// release ends the permit of a delivery, if it has one; one that is unused has not counted for a rate.
func (e *Exec) release(ref raftfsm.Ref, unused bool) {
	p, ok := e.permits[ref]
	if !ok {
		return
	}
	delete(e.permitOf, p.answer)
	if delete(e.permits, ref); p.lease != nil {
		p.lease.Stop()
	}
	if e.permitted.Add(-1); p.awaited {
		e.awaited.Add(-1)
	}
	p.throttle.release(p.key, unused)
	for q := p.queue.Stream(); q.Priority <= raftfsm.MaxPriority && p.key != 0; q.Priority++ {
		if l := e.lists[q]; l != nil && l.byKey[p.key] != nil {
			l.lines.set(l.byKey[p.key], 0)
			e.news = append(e.news, q)
			e.wake()
		}
	}
}

func (e *Exec) releaseAll() {
	for ref := range e.permits {
		e.release(ref, false)
	}
}
