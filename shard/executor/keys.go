package executor

import (
	"slices"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Timers of one key may wait in several ready lists: of different priorities, or of different shards if the key is no
// hash tag. When the key is below its limits again, the Throttle wakes the list whose turn it is by fairShare, and
// refuses the others.
//
// All that is here is guarded by the Throttle's mu.

// turnTimeout is how long a key stays unused for a list that does not come for its turn, as that of a shard without its
// lease.
const turnTimeout = recheckInterval

// keyUse is what is known of a key.
type keyUse struct {
	inFlight int
	// last is when its last delivery was to start, refused when one had to wait for the rate last.
	last, refused time.Time
	// others are the nodes that wait for its rate, too, and when they said so.
	others map[string]time.Time
	// waiters are the ready lists that have a key queue for the key, in turn.
	waiters []keyWaiter
	share   fairShare
}

// execList names a ready list of an Exec.
type execList struct {
	exec  *Exec
	queue Queue
}

type keyWaiter struct {
	execList
	// woken is true if it was told to come for its turn. awaitedSince is when another list was first refused for its
	// sake.
	woken        bool
	awaitedSince time.Time
}

// keyTurn tells an Exec that a key queue's turn has come.
type keyTurn struct {
	queue Queue
	key   raftfsm.Key
}

func (k *keyUse) find(list execList) int {
	return slices.IndexFunc(k.waiters, func(w keyWaiter) bool { return w.execList == list })
}

// join notes that a list has asked for the key, and returns its place. A list that waits already keeps its place.
func (k *keyUse) join(list execList) int {
	i := k.find(list)
	if i < 0 {
		k.waiters = append(k.waiters, keyWaiter{execList: list})
		return len(k.waiters) - 1
	}
	k.waiters[i] = keyWaiter{execList: list}
	return i
}

func (k *keyUse) remove(list execList) {
	if i := k.find(list); i >= 0 {
		k.waiters = slices.Delete(k.waiters, i, i+1)
	}
}

func (k *keyUse) choose(now time.Time) choice {
	return k.share.choose(len(k.waiters), func(i int) (uint8, bool) {
		w := &k.waiters[i]
		return w.queue.Priority, w.awaitedSince.IsZero() || now.Sub(w.awaitedSince) < turnTimeout
	})
}

// takeTurn reports whether it is the request's turn at a key that is below its limits. If not, the list whose turn it is
// gets woken.
func (k *keyUse) takeTurn(a permitRequest, now time.Time) bool {
	if len(k.waiters) == 0 {
		return true
	}
	place := k.join(a.list)
	next := k.choose(now)
	if next.index != place {
		w := &k.waiters[next.index]
		if w.awaitedSince.IsZero() {
			w.awaitedSince = now
		}
		w.wake(a.key)
		return false
	}
	k.share.count(next, 1)
	k.remove(a.list)
	if a.hasMore {
		k.join(a.list)
	}
	return true
}

// wakeNext wakes the list whose turn it is, if any waits.
func (k *keyUse) wakeNext(key raftfsm.Key, now time.Time) {
	if next := k.choose(now); next.index >= 0 {
		k.waiters[next.index].wake(key)
	}
}

// wake takes no lock of the Exec, because the Throttle is called under that of any Exec.
func (w *keyWaiter) wake(key raftfsm.Key) {
	if w.woken {
		return
	}
	w.woken = true
	w.exec.keyTurns.Push(keyTurn{queue: w.queue, key: key})
	w.exec.wake()
}
