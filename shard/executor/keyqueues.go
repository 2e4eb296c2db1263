package executor

import (
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// A timer whose key is at a limit must not block the other keys of its ready list, and must not be overtaken by later
// timers of its own key. So it moves into a queue for that key, and later timers of the key wait behind it. When the
// key queue's time has come, its first entry goes back into the list and asks again; if it passes, the next follows.
//
// The caller of all that is not exported here holds the Exec's mu.

const (
	// keyQueueSlice is how many entries are put into key queues and route queues at once.
	keyQueueSlice = 4096
	// recheckInterval is the longest that anything waits for a limit without asking: that may have been changed.
	recheckInterval = time.Second
)

// keyQueue has the entries of one ready list that wait for one key.
type keyQueue struct {
	entries
	key raftfsm.Key
	// throttle is where it waits for its turn at the key; nil if the queue has no limits any more.
	throttle *Throttle
	// at is its time, by the loop's monotonic clock; index its place in the heap.
	at    time.Duration
	index int
}

// Less puts the key queue first whose time comes next.
func (q *keyQueue) Less(other *keyQueue) bool { return q.at < other.at }

// wakeAt sets the time of one of the list's key queues.
func (l *readyList) wakeAt(waiting *keyQueue, at time.Duration) {
	waiting.at = at
	l.keyQueues.Fix(waiting.index)
}

func (e *Exec) throttleOf(q Queue) *Throttle {
	if e.o.Limiter == nil {
		return nil
	}
	return e.o.Limiter.Throttle(q.Stream())
}

// admit decides about an entry that has left its list; if it does not pass it is put back, or into its key queue. The
// throttle may have gone.
func (e *Exec) admit(l *readyList, entry readyEntry, throttle *Throttle, now reading) admission {
	a := permitRequest{
		list:     execList{exec: e, queue: l.queue},
		key:      e.o.Table.Key(entry.slot),
		tookOver: e.loop.clock.instant(e.tookOver),
		backlog:  1 + l.len() - l.stale,
	}
	waiting := l.byKey[a.key]
	if waiting != nil {
		var first readyEntry
		first, a.hasMore = e.first(l, &waiting.entries)
		if a.hasMore && first.Less(entry) {
			waiting.push(entry)
			l.blocked++
			return keyBlocks
		}
	}
	if a.key != 0 {
		a.earlierStart = e.earlierStart(entry.slot, throttle.gaps().key, now)
	}
	e.release(e.refOf(entry), used) // of a completion that was lost
	verdict, wait := throttle.admit(a, e.loop.clock.instant(now.since))
	switch verdict {
	case queueBlocks:
		l.push(entry)
		e.retryListIn(l.queue, now, wait)
	case keyBlocks:
		if waiting == nil {
			waiting = l.addKeyQueue(a.key)
		}
		waiting.throttle = throttle
		waiting.push(entry)
		l.blocked++
		l.wakeAt(waiting, now.since+wait)
	default:
		if throttle != nil {
			e.grant(e.refOf(entry), permit{throttle: throttle, queue: l.queue, key: a.key})
		}
		if waiting != nil {
			e.wakeKeyQueue(l, waiting, now)
		}
	}
	return verdict
}

func (l *readyList) addKeyQueue(key raftfsm.Key) *keyQueue {
	if l.byKey == nil {
		l.byKey = map[raftfsm.Key]*keyQueue{}
		l.keyQueues.OnMove = func(q *keyQueue, index int) { q.index = index }
	}
	waiting := &keyQueue{key: key}
	l.byKey[key] = waiting
	l.keyQueues.Push(waiting)
	return waiting
}

// wakeKeyQueues calls those whose time has come.
func (e *Exec) wakeKeyQueues(l *readyList, now reading) {
	for n := 0; n < keyQueueSlice && l.keyQueues.Len() > 0 && l.keyQueues.Min().at <= now.since; n++ {
		e.wakeKeyQueue(l, l.keyQueues.Min(), now)
	}
}

// wakeKeyQueue puts the first of a key queue back into the list, or ends a key queue that is empty.
func (e *Exec) wakeKeyQueue(l *readyList, waiting *keyQueue, now reading) {
	first, ok := e.first(l, &waiting.entries)
	if !ok {
		l.keyQueues.Remove(waiting.index)
		delete(l.byKey, waiting.key)
		waiting.throttle.leave(waiting.key, execList{exec: e, queue: l.queue})
		return
	}
	waiting.pop()
	l.blocked--
	l.push(first)
	l.wakeAt(waiting, now.since+recheckInterval) // should the entry go stale
}
