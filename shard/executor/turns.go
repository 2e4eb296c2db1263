package executor

import (
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Turns decides which ready list a consumer's credit goes to: among those of a queue on all shards for its workers,
// among those of a host for its webhooks. The order is fairShare's. One taker at a time asks a list, which keeps the
// list's own order. Turns is guarded by a mutex of the consumer.
//
// Permits go the same way as credit. If lists raced for each permit that becomes free, the quickest would always win.
// So when a list finds its queue at a limit, all lists of that queue keep their places and none is asked until a source
// reports ready again.
//
// A list whose timers a Gate has all refused is passed over until one of their routes is open, or it reports ready again.
//
// A list whose next timers are being loaded from disk leaves the ring until it reports ready again. Meanwhile the lower
// priorities of its queue are not asked, on any shard. Other queues, as those of other namespaces at one host, go on.
type Turns struct {
	// lists holds each list that may have something or is being asked; ring has those that are not being asked, in
	// turn.
	lists map[listID]*turn
	ring  []*turn
	// asking counts the lists that are being asked, by priority.
	asking byPriority
	share  fairShare
	// limited has the queues (Queue.Stream) that are at a limit.
	limited map[Queue]bool
	// loading counts the lists that wait for the disk, by queue (Queue.Stream).
	loading map[Queue]byPriority
	// events counts what may have lifted a limit, so that a taker notices if that happened while it asked.
	events uint64
}

// byPriority counts lists.
type byPriority [raftfsm.MaxPriority + 1]int

// highest is the highest priority that has a list; 0 if none has.
func (counts *byPriority) highest() uint8 {
	priority := uint8(raftfsm.MaxPriority)
	for priority > 0 && counts[priority] == 0 {
		priority--
	}
	return priority
}

// listID names one ready list.
type listID struct {
	source Source
	queue  Queue
}

type turn struct {
	listID
	// asked is true while the list is being asked: it is not in the ring then. again is true if it became ready
	// meanwhile.
	asked, again bool
	// loading is true while it waits for the disk. It is not in the ring then either.
	loading bool
	// refused are the routes that all its timers wait for; empty if it may have others.
	refused []Route
}

// isEligible reports whether it is worth asking the list through a gate, which may be nil.
func (l *turn) isEligible(gate Gate) bool {
	return gate == nil || len(l.refused) == 0 || slices.ContainsFunc(l.refused, gate.Open)
}

// fetch asks the list's source.
func (l *turn) fetch(gate Gate, most int) Taken {
	if gate != nil {
		if source, ok := l.source.(GatedSource); ok {
			return source.TakeThrough(gate, l.queue, most)
		}
	}
	return l.source.Take(l.queue, most)
}

// Ready notes that a list has something, and that its queue may be within its limits again. It reports whether a consumer
// should be woken: not for a list that is being asked, because its taker looks again.
func (t *Turns) Ready(src Source, q Queue) bool {
	t.events++
	wasLimited := t.isLimited(q)
	if wasLimited {
		delete(t.limited, q.Stream())
	}
	id := listID{source: src, queue: q}
	switch l := t.lists[id]; {
	case l == nil:
		if t.lists == nil {
			t.lists = map[listID]*turn{}
		}
		l = &turn{listID: id}
		t.lists[id] = l
		t.ring = append(t.ring, l)
	case l.asked:
		l.again = true
		return wasLimited
	case l.loading:
		t.endLoading(l)
		t.ring = slices.Insert(t.ring, 0, l) // it is still its turn
	default:
		l.refused = nil
	}
	return true
}

func (t *Turns) isLimited(q Queue) bool { return len(t.limited) > 0 && t.limited[q.Stream()] }

// isHeld reports whether a list must wait for a limit of its queue, or for a higher priority that is being loaded.
func (t *Turns) isHeld(q Queue) bool {
	if len(t.loading) > 0 {
		if loading := t.loading[q.Stream()]; q.Priority < loading.highest() {
			return true
		}
	}
	return t.isLimited(q)
}

// Loading reports whether the next timers of a list are on their way from the disk. That list will report ready.
func (t *Turns) Loading() bool { return len(t.loading) > 0 }

func (t *Turns) beginLoading(l *turn) {
	if t.loading == nil {
		t.loading = map[Queue]byPriority{}
	}
	counts := t.loading[l.queue.Stream()]
	counts[l.queue.Priority]++
	t.loading[l.queue.Stream()] = counts
	l.loading = true
}

func (t *Turns) endLoading(l *turn) {
	counts := t.loading[l.queue.Stream()]
	counts[l.queue.Priority]--
	t.loading[l.queue.Stream()] = counts
	if counts == (byPriority{}) {
		delete(t.loading, l.queue.Stream())
	}
	l.loading = false
}

// Waiting reports whether a list is there to be asked. While a list of a higher priority is being asked, which may have
// more, the others are not: its taker comes back for them, or wakes another.
func (t *Turns) Waiting() bool { return t.WaitingAt(nil) }

// WaitingAt is Waiting for the lists that may have something that a gate lets enter.
func (t *Turns) WaitingAt(gate Gate) bool {
	least := t.asking.highest()
	return slices.ContainsFunc(t.ring, func(l *turn) bool {
		return l.queue.Priority >= least && !t.isHeld(l.queue) && l.isEligible(gate)
	})
}

// Idle reports whether no list has something, nor is being asked.
func (t *Turns) Idle() bool { return len(t.lists) == 0 }

// Take asks the list whose turn it is for at most so many timers. Waiting must be true. The mutex is held, but not
// while the list is asked.
func (t *Turns) Take(mu *sync.Mutex, most int) Taken { return t.TakeThrough(nil, mu, most) }

// TakeThrough is Take for the timers that a gate lets enter. WaitingAt must be true.
func (t *Turns) TakeThrough(gate Gate, mu *sync.Mutex, most int) (taken Taken) {
	passedOver := t.Loading()
	next := t.share.choose(len(t.ring), func(i int) (uint8, bool) {
		l := t.ring[i]
		eligible := l.isEligible(gate)
		passedOver = passedOver || !eligible
		return l.queue.Priority, eligible && !t.isHeld(l.queue)
	})
	most = t.share.allows(next, most)
	l, events := t.ring[next.index], t.events
	t.ask(mu, next.index, func() { taken = l.fetch(gate, most) })

	if next.kind == uncontested && !passedOver {
		t.share = fairShare{}
	}
	t.share.count(next, taken.Count())
	if taken.Limited && t.events == events {
		if t.limited == nil {
			t.limited = map[Queue]bool{}
		}
		t.limited[l.queue.Stream()] = true
	}
	hasMore := taken.Limited || taken.Count() >= most
	switch {
	case taken.Loading && !l.again:
		t.beginLoading(l)
	case taken.Limited && taken.Count() == 0:
		t.ring = slices.Insert(t.ring, 0, l) // it is still its turn
	case len(taken.Refused) > 0:
		if !hasMore && !l.again {
			l.refused = taken.Refused
		}
		// At the end, a list that is often asked for other routes would never be the first when a refused route opens.
		t.ring = slices.Insert(t.ring, rand.N(len(t.ring)+1), l)
	default:
		t.requeue(l, hasMore)
	}
	return taken
}

// Probe forgets the lists that have nothing any more, as far as their sources can say. The mutex is held, but not while
// one is asked.
func (t *Turns) Probe(mu *sync.Mutex) {
	for n := len(t.ring); n > 0 && len(t.ring) > 0; n-- {
		l, hasMore := t.ring[0], true
		t.ask(mu, 0, func() {
			if source, ok := l.source.(interface{ Waiting(q Queue) bool }); ok {
				hasMore = source.Waiting(l.queue)
			}
		})
		t.requeue(l, hasMore)
	}
}

// ask takes a list out of the ring and calls its source without the mutex.
//
// If the source panics the mutex stays unlocked, so the caller's unlock ends the process, also where a panic is
// survived elsewhere: the source may hold its own lock for ever, and its timers would stop without a word while this
// node goes on leading.
func (t *Turns) ask(mu *sync.Mutex, at int, call func()) {
	l := t.ring[at]
	t.ring = slices.Delete(t.ring, at, at+1)
	l.asked, l.again, l.refused = true, false, nil
	t.asking[l.queue.Priority]++
	mu.Unlock()
	call()
	mu.Lock()
	t.asking[l.queue.Priority]--
	l.asked = false
}

// requeue puts a list that was asked at the end of the ring. One that has no more is forgotten until it reports ready.
func (t *Turns) requeue(l *turn, hasMore bool) {
	if hasMore || l.again {
		t.ring = append(t.ring, l)
		return
	}
	delete(t.lists, l.listID)
}

// Forget drops the lists of a shard that this node keeps no more. That shard may have been the one to report the end of
// a limit, so the other lists are to be asked again.
func (t *Turns) Forget(shard uint32) {
	t.events++
	clear(t.limited)
	t.ring = slices.DeleteFunc(t.ring, func(l *turn) bool { return l.source.Shard() == shard })
	for id, l := range t.lists {
		switch {
		case l.source.Shard() != shard:
		case l.asked:
			l.again = true // it must not begin to wait for a load whose end nobody reports
		case l.loading:
			t.endLoading(l)
			delete(t.lists, id)
		default:
			delete(t.lists, id)
		}
	}
}
