package raftfsm

import (
	"cmp"
	"encoding/binary"
	"iter"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
	"github.com/carillon-timers/carillon/wheel/minheap"
)

// The records of all queues lie in one order in the store, by time. The loader must be able to pass over a queue that has
// no workers, so from laneLevel on each record also has a key in a lane: the records of one queue that come back in one
// order. Each lane has its own cursor.
//
//	class        its records                                     come back
//	a priority   the timers that are dispatched at it            as its credit allows (table_far_credit.go)
//	spawnClass   recurring timers whose runs become timers       the same; they need no consumer
//	alarmClass   a second key of timers with an expiry or a      just before that, wherever they wait in their queue
//	             deadline
//	parkedClass  paused timers, dead letters and undo copies     only when a call names them
//
// The records that were spilled below laneLevel are in no lane. They form one more, the unindexed lane, whose keys are
// those of the records themselves. far_index.go gives them their keys, and moves its cursor to the end.

// laneLevel is the feature level from which a store has lanes, and takes records in any state.
const laneLevel = 5

// laneClass is a priority, or one of these. The numbers are in the store.
type laneClass uint8

const (
	parkedClass laneClass = 240 + iota
	alarmClass
	spawnClass
)

func (c laneClass) isPriority() bool { return c < parkedClass }

type laneKey struct {
	queueKey
	class laneClass
}

func (k laneKey) compare(other laneKey) int {
	return cmp.Or(k.queueKey.compare(other.queueKey), cmp.Compare(k.class, other.class))
}

func (k laneKey) public() Lane {
	return Lane{Namespace: k.namespace, Queue: k.queue, Priority: uint8(k.class)}
}

func (l Lane) key() laneKey {
	return laneKey{queueKey: queueKey{namespace: l.Namespace, queue: l.Queue}, class: laneClass(l.Priority)}
}

// sideRecordQueue stands for all queues in the lane of a job's undo copies, which are dropped in one order.
const sideRecordQueue = "-"

func sideRecordLane(namespace string) laneKey {
	return laneKey{queueKey: queueKey{namespace: namespace, queue: sideRecordQueue}, class: parkedClass}
}

// lanePlaces say where a record is in the lanes of its namespace. The zero value is nowhere.
type lanePlaces struct {
	queue string
	class laneClass
	wake  int64
	// alarm is 0 if the record has none.
	alarm int64
}

// lanePlacesOf is where a record belongs. That depends on nothing else.
func lanePlacesOf(p *profile, r *record, c *body) lanePlaces {
	places := lanePlaces{queue: p.queue, wake: r.nextDue}
	switch {
	case p.isSideRecord():
		places.queue, places.class = sideRecordQueue, parkedClass
	case p.parked:
		places.class = parkedClass
	case p.extra:
		h := headerOf(r, c)
		places.class, places.wake, places.alarm = laneClass(h.Priority), r.nextDue-h.touchLeeway(), h.Expiry
		if h.Spawns {
			places.class = spawnClass
		}
		if d, open := deadlineIn(p, c); open {
			places.alarm = min(cmp.Or(places.alarm, d.at), d.at)
		}
	}
	return places
}

func (v *view) lanePlacesOf(r *record) lanePlaces {
	p := &v.profiles[r.profile]
	if !p.extra {
		return lanePlacesOf(p, r, nil)
	}
	c := v.body(r)
	return lanePlacesOf(p, r, &c)
}

func (c *farRecord) lanePlaces() lanePlaces { return lanePlacesOf(&c.profile, &c.record, &c.body) }

// each yields the lanes of a record, and its position in each.
func (p lanePlaces) each(namespace string, accepted uint64) iter.Seq2[laneKey, position] {
	return func(yield func(laneKey, position) bool) {
		queue := queueKey{namespace: namespace, queue: p.queue}
		if p.queue == "" || !yield(laneKey{queueKey: queue, class: p.class}, position{wake: p.wake, accepted: accepted}) {
			return
		}
		if p.alarm != 0 {
			yield(laneKey{queueKey: queue, class: alarmClass}, position{wake: p.alarm, accepted: accepted})
		}
	}
}

func (c *farRecord) eachLane() iter.Seq2[laneKey, position] {
	return c.lanePlaces().each(c.profile.namespace, c.record.accepted)
}

// laneEntry is a key of a lane and its value:
//
//	key    q, namespace and queue each behind its length, the class in 1 byte, the position in the lane, the ID
//	value  uvarint: the record's weight; varint: the wake time of its record key minus that in the lane
type laneEntry struct {
	lane laneKey
	at   position
	id   string
	// weight is that of farRecord, and recordWake the wake time in its key.
	weight, recordWake int64
}

func (c *farRecord) laneEntry(lane laneKey, at position) laneEntry {
	return laneEntry{lane: lane, at: at, id: c.body.id, weight: c.weight(), recordWake: c.at.wake}
}

func (e *laneEntry) name() string { return farName(e.lane.namespace, e.id) }

func (e *laneEntry) recordAt() position { return position{wake: e.recordWake, accepted: e.at.accepted} }

func (e *laneEntry) appendKey(b []byte) []byte { return append(e.lane.appendKey(b, e.at), e.id...) }

func (e *laneEntry) appendValue(b []byte) []byte {
	return binary.AppendVarint(binary.AppendUvarint(b, uint64(e.weight)), e.recordWake-e.at.wake)
}

// appendKey appends the first key that a lane can have at a position.
func (k laneKey) appendKey(b []byte, at position) []byte {
	b = wire.AppendText(wire.AppendText(append(b, lanePrefix...), k.namespace), k.queue)
	return at.append(append(b, byte(k.class)))
}

// read reads a key and its value. The texts belong to the key.
func (e *laneEntry) read(key, value []byte) (err error) {
	defer recoverAsDamage(key, &err)
	b := key[len(lanePrefix):]
	e.lane.namespace, b = wire.CutText(b)
	e.lane.queue, b = wire.CutText(b)
	e.lane.class, e.at, e.id = laneClass(b[0]), positionFrom(b[1:]), wire.AsText(b[1+positionBytes:])
	weight, value := wire.CutUvarint(value)
	shift, _ := wire.CutVarint(value)
	e.weight, e.recordWake = int64(weight), e.at.wake+shift
	return nil
}

// scanLaneKeys visits the entries with keys from one on and below another, the hidden ones too, until visit returns false.
// An entry is valid until visit returns.
func scanLaneKeys(store farstore.View, from, below []byte, visit func(*laneEntry) bool) error {
	var e laneEntry
	var unreadable error
	err := store.Scan(from, below, func(key, value []byte) bool {
		unreadable = e.read(key, value)
		return unreadable == nil && visit(&e)
	})
	return cmp.Or(unreadable, err)
}

// scanLane is scanLaneKeys for one lane, from a position on.
func scanLane(store farstore.View, lane laneKey, from position, visit func(*laneEntry) bool) error {
	return scanLaneKeys(store, lane.appendKey(nil, from), lane.appendKey(nil, lastPosition), visit)
}

// lane is what a replica knows of one lane. Guarded by FSM.mu.
type lane struct {
	key laneKey
	// next is the cursor: no visible record of the lane comes before it. nextWeight is that of the record there; 0 if the
	// loader has to look, because it may have gone.
	next       position
	nextWeight int64
	// waiters are the timers in the table that wait for the cursor to pass them.
	waiters minheap.Heap[*waiter]

	laneCredit
	// overdue is how many visible records come before counted. None of the others wakes before uncounted. The leader's
	// loader moves counted along with the time.
	overdue   int64
	counted   position
	uncounted int64
	// offerAt is when the leader next offers the lane's backlog to consumers, and offerEvery the pause after that.
	offerAt, offerEvery int64
}

// waiter is a timer that must not overtake the far timers of a lane.
type waiter struct {
	lane *lane
	at   position
	slot uint32
	// index is its place among the waiters of the lane.
	index int
}

func (w *waiter) Less(other *waiter) bool { return w.at.before(other.at) }

func newLane(key laneKey, next position) *lane {
	l := &lane{key: key, next: next, counted: firstPosition, uncounted: next.wake}
	l.waiters.OnMove = func(w *waiter, index int) { w.index = index }
	return l
}

// openLane adds a lane.
func (c *farTimers) openLane(key laneKey, next position) *lane {
	key.queueKey = key.queueKey.clone()
	l := newLane(key, next)
	c.lanes[key] = l
	return l
}

// enterLanes brings the cursors of a record's lanes back to it. The store has its keys.
func (c *farTimers) enterLanes(namespace string, places lanePlaces, accepted uint64) {
	for key, at := range places.each(namespace, accepted) {
		l := c.lanes[key]
		if l == nil {
			l = c.openLane(key, at)
		}
		c.moveBack(l, at)
	}
}

// moveBack brings a cursor back to a record, unless it is before that.
func (c *farTimers) moveBack(l *lane, to position) {
	c.soonest = min(c.soonest, l.loadTime(to))
	if !to.before(l.next) {
		return
	}
	l.next, l.nextWeight = to, 0
	l.uncounted = min(l.uncounted, to.wake)
	if to.before(l.headEnd) {
		l.forgetHead() // its timers wait for this one now, and must not use up its credit
	}
}

// loadTime is when a record at a position of the lane must be in memory.
func (l *lane) loadTime(at position) int64 {
	if l.key.class == parkedClass {
		return lastPosition.wake
	}
	return at.wake
}

// countInLanes follows a record that becomes visible or, with a sign of -1, hidden.
func (c *farTimers) countInLanes(r *farRecord, sign int64) {
	if len(c.lanes) == 0 {
		return
	}
	for key, at := range r.eachLane() {
		switch l := c.lanes[key]; {
		case l == nil:
		case at == l.next && sign < 0:
			l.nextWeight = 0
			fallthrough
		default:
			l.countOverdue(at, sign)
		}
	}
}

func (l *lane) countOverdue(at position, sign int64) {
	switch {
	case at.before(l.counted):
		l.overdue += sign
	case sign > 0:
		l.uncounted = min(l.uncounted, at.wake)
	}
}

// moveOn notes that no visible record of a lane is before a position, and arms the timers that have waited for that.
func (live *liveState) moveOn(l *lane, to position) {
	c := &live.s.far
	l.next = to
	for l.waiters.Len() > 0 && l.waiters.Min().at.before(to) {
		slot := l.waiters.Pop().slot
		delete(c.waiters, slot)
		r := live.s.table.at(slot)
		live.arm(slot, &r)
	}
	if to == lastPosition && l != c.unindexed {
		delete(c.lanes, l.key)
	}
}

// laneBefore is the lane whose far timers a timer of a lane must wait for; nil if there is none.
func (c *farTimers) laneBefore(key laneKey, at position) *lane {
	if !at.before(c.unindexed.next) && c.queues[key.queueKey] != nil {
		return c.unindexed
	}
	if l := c.lanes[key]; l != nil && !at.before(l.next) {
		return l
	}
	return nil
}

// wait has a slot armed once the cursor of a lane has passed a position.
func (c *farTimers) wait(l *lane, slot uint32, at position) {
	c.forgetSlot(slot)
	w := &waiter{lane: l, at: at, slot: slot}
	c.waiters[slot] = w
	l.waiters.Push(w)
}

// forgetSlot forgets that the timer in a slot waits for a lane, or belongs to the head of one.
func (c *farTimers) forgetSlot(slot uint32) {
	if w := c.waiters[slot]; w != nil {
		w.lane.waiters.Remove(w.index)
		delete(c.waiters, slot)
	}
	c.leaveHead(slot)
}

// cursors copies the cursors of the lanes.
func (c *farTimers) cursors() map[laneKey]position {
	cursors := make(map[laneKey]position, len(c.lanes))
	for key, l := range c.lanes {
		cursors[key] = l.next
	}
	return cursors
}

// firstWake is an instant before which no far timer wakes or is due.
func (c *farTimers) firstWake(now int64) int64 {
	first, lead := lastPosition.wake, int64(0)
	for key, l := range c.lanes {
		if kindOf(key.namespace) == timerRecord {
			first = min(first, l.next.wake)
		}
	}
	for _, counts := range c.queues {
		lead = max(lead, counts.lead)
		if counts.frozen > 0 {
			first = min(first, now)
		}
	}
	return min(first-lead, c.unindexed.next.wake)
}
