package executor

import (
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/wheel/minheap"
)

// readyEntry is a slot that is due and waits to be taken: 32 bytes, no payload.
type readyEntry struct {
	due      int64
	accepted uint64
	slot     uint32
	// late is how late it came out of the wheel, in microseconds, at most 2^32-1.
	late uint32
	// serial is also in the state of the slot, for as long as the entry is live. A Ref would not tell: a timer that was
	// spilled may come back into the same slot, and get a second entry while its first is still in the list.
	serial uint32
}

// Less orders entries by due time, then by acceptance.
func (a readyEntry) Less(b readyEntry) bool {
	if a.due != b.due {
		return a.due < b.due
	}
	return a.accepted < b.accepted
}

// readyList holds what is due in one queue. Guarded by its Exec's mu.
type readyList struct {
	queue Queue
	entries
	// keyQueues have the entries whose keys are at a limit; byKey finds them (keyqueues.go).
	keyQueues minheap.Heap[*keyQueue]
	byKey     map[raftfsm.Key]*keyQueue
	// routeQueues have the entries whose routes a Gate has refused; ties finds them by hash tag and key (routequeues.go).
	routeQueues []*routeQueue
	ties        map[raftfsm.Key]*tie
	// blocked counts the entries in both kinds of queues.
	blocked int
	// stale counts entries whose slot has moved on; they are dropped when they come up, or all at once when they are
	// many.
	stale int
	// markedTurn is the turn in which the Deliverer was last to be told.
	markedTurn uint64
}

// staleKept is how many stale entries are put up with in any case.
const staleKept = 64

func (l *readyList) len() int { return l.entries.len() + l.blocked }

// isEmpty reports whether the list has no live entry.
func (l *readyList) isEmpty() bool { return l.len() == l.stale }

// dropStale rebuilds the list without the entries for which live says no, if they are more than half of it. Its cost is
// that of one step for each entry that became stale since the last time.
func (l *readyList) dropStale(live func(readyEntry) bool) {
	if l.stale <= staleKept || l.stale <= l.len()/2 {
		return
	}
	l.keep(live)
	l.stale, l.blocked = 0, 0
	for _, queue := range l.keyQueues.Items() {
		queue.keep(live)
		l.blocked += queue.len()
	}
	for _, queue := range l.routeQueues {
		queue.keep(live)
		l.blocked += queue.len()
	}
}

// entries are in the order of (due, acceptance). What comes in order is nearly all; the rest, accepted late with a due
// time in the past, lies in a heap. The smaller head is next.
type entries struct {
	inOrder []readyEntry
	heap    minheap.Heap[readyEntry]
}

func (l *entries) len() int { return len(l.inOrder) + l.heap.Len() }

func (l *entries) push(e readyEntry) {
	if n := len(l.inOrder); n == 0 || l.inOrder[n-1].Less(e) {
		l.inOrder = append(l.inOrder, e)
		return
	}
	l.heap.Push(e)
}

// heapNext reports whether the next entry is the heap's.
func (l *entries) heapNext() bool {
	return l.heap.Len() > 0 && (len(l.inOrder) == 0 || l.heap.Min().Less(l.inOrder[0]))
}

// head returns the next entry without taking it.
func (l *entries) head() (readyEntry, bool) {
	switch {
	case l.len() == 0:
		return readyEntry{}, false
	case l.heapNext():
		return l.heap.Min(), true
	}
	return l.inOrder[0], true
}

// pop takes the entry that head returned.
func (l *entries) pop() {
	if !l.heapNext() {
		l.inOrder = l.inOrder[1:]
		return
	}
	l.heap.Pop()
}

func (l *entries) keep(live func(readyEntry) bool) {
	var fresh entries
	for _, part := range [][]readyEntry{l.inOrder, l.heap.Items()} {
		for _, e := range part {
			if live(e) {
				fresh.push(e)
			}
		}
	}
	*l = fresh
}
