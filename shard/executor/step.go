package executor

import (
	"math"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/wheel"
)

// step is what the baton holder does with one shard in a turn. It sets wheelState.next and wheelState.busy to say when
// the shard wants its next turn.
func (e *Exec) step(now reading, w *work) {
	ws := &e.wheelState
	ws.mu.Lock()
	defer ws.mu.Unlock()
	e.dirty.Store(false)
	ws.next, ws.busy = never, false
	if ws.removed {
		return
	}
	term, leading, earlier := e.drainSignals(now, w)
	if e.applyOps(now, w) {
		ws.busy = true
	}
	e.rearmEarlier(earlier)
	if len(ws.former) > 0 {
		e.rearmFormer()
		ws.busy = true
	}
	switch {
	case !leading:
		e.retryAt.Store(0)
		ws.offered = nil
	case ws.caughtUp() && len(ws.former) == 0:
		// A timer that is due since the batch was drained may come after one whose op is still in the feed.
		now.millis = min(now.millis, ws.drainedAt)
		e.advance(now, term, w)
	}
	e.stats.armed.Store(int64(ws.wheel.Len()))
	e.stats.backlog.Store(int64(len(ws.ops) - ws.opsAt + e.feed.Len()))
}

// drainSignals takes over what other goroutines left for the baton holder, and notices a change of role.
func (e *Exec) drainSignals(now reading, w *work) (term uint64, leading bool, earlier []uint32) {
	ws := &e.wheelState
	e.mu.Lock()
	defer e.mu.Unlock()
	earlier, e.rearm = e.rearm, nil
	for _, q := range e.toNotify {
		w.ready = append(w.ready, task{exec: e, queue: q})
	}
	e.toNotify = e.toNotify[:0]
	ws.woken = e.unblocked.Drain(ws.woken)
	for _, q := range ws.woken {
		w.ready = append(w.ready, task{exec: e, queue: q})
	}
	ws.busy = e.markRetriesReady(now, w)
	if e.backlogged.Load() {
		e.sweepBacklogs(now)
	}
	ws.turns = e.keyTurns.Drain(ws.turns)
	for _, turn := range ws.turns {
		if l := e.lists[turn.queue]; l != nil && l.byKey[turn.key] != nil {
			l.wakeAt(l.byKey[turn.key], 0)
			e.markReady(l, w)
		}
	}
	ws.former = append(ws.former, e.former...)
	e.former = nil
	if ws.term != e.term {
		ws.term, ws.drained, ws.began = e.term, false, ws.wheel.Now()
	}
	return e.term, e.leading, earlier
}

// applyOps applies a slice of what was pushed to the wheel. It reports whether there may be more.
func (e *Exec) applyOps(now reading, w *work) bool {
	ws := &e.wheelState
	if ws.opsAt == len(ws.ops) {
		e.waiting.Store(0)
		ws.offered = append(ws.offered, e.offers.Drain(nil)...) // first, so that the batch has what was loaded for them
		ws.ops, ws.opsAt = e.feed.Drain(ws.ops), 0
		ws.drained, ws.drainedAt = true, now.millis
		if len(ws.ops) == 0 {
			return false
		}
	}
	n := min(len(ws.ops)-ws.opsAt, opsSlice)
	ops := ws.ops[ws.opsAt : ws.opsAt+n]
	for _, op := range ops {
		e.apply(op, now)
	}
	ws.opsAt += n
	w.ops += n
	e.reconcile(ops)
	return true
}

func (e *Exec) apply(op raftfsm.Op, now reading) {
	ws := &e.wheelState
	switch op.Kind {
	case raftfsm.Arm:
		ws.wheel.Arm(op.Slot, op.When)
	case raftfsm.Disarm:
		ws.wheel.Disarm(op.Slot)
	case raftfsm.Reset:
		ws.newWheel(now.millis)
		ws.former, ws.formerAt = nil, 0
		ws.drained = false
		e.reset()
	}
}

// reset forgets all slots, because the table was restored. What is due comes out of the wheel anew, and in order.
func (e *Exec) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.firing.Store(false)
	e.limit = 0
	e.slots, e.former, e.rearm, e.proposedSlots = new(slotTable), nil, nil, 0
	e.dropAllLists()
	e.releaseAll(used)
}

// reconcile makes the executor forget what it knew of slots that ops have changed: the timer's lease was answered, or
// it was moved. It asks the table, because a slot may have been emptied, filled and even dispatched again before the
// ops that say so came here.
//
// A ready slot that was disarmed is forgotten even if the table has its timer again. That timer was spilled and loaded,
// and would overtake the timers that were loaded before it and have yet to leave the wheel.
func (e *Exec) reconcile(ops []raftfsm.Op) {
	ws := &e.wheelState
	e.mu.Lock()
	defer e.mu.Unlock()
	tracked := ws.slot[:0]
	for i := range ops {
		op := &ops[i]
		switch s := e.slots.get(op.Slot); {
		case s == nil:
		case s.state == stateReady && op.Kind == raftfsm.Disarm:
			e.forget(op.Slot, s)
		default:
			tracked = append(tracked, op.Slot)
		}
	}
	ws.slot = tracked
	if len(tracked) == 0 {
		return
	}
	ws.infos = e.o.Table.Describe(tracked, ws.infos[:0])
	e.forgetChanged(tracked, ws.infos)
}

// rearmEarlier moves slots to where they are to leave the wheel (the end of a lease), earlier than it would bring them
// out.
func (e *Exec) rearmEarlier(slots []uint32) {
	if len(slots) == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, slot := range slots {
		s := e.slots.get(slot)
		if s != nil && (s.state == stateInFlight || s.state == stateLocked) && e.wheelState.wheel.Armed(slot) {
			e.wheelState.wheel.Arm(slot, wheel.Tick(s.at))
		}
	}
}

// rearmFormer makes a slice of the slots that were ready, locked or in flight in a former epoch due again. In which
// order does not matter: a new leader dispatches nothing before all of them are in the ready lists, which sort.
func (e *Exec) rearmFormer() {
	ws := &e.wheelState
	var hasMore bool
	ws.slot, ws.formerAt, hasMore = ws.former[0].drain(ws.formerAt, rearmSlice, ws.slot[:0])
	ws.infos = e.o.Table.Describe(ws.slot, ws.infos[:0])
	for i := range ws.infos {
		info := &ws.infos[i]
		// Of a slot that is free or that the wheel does not hold an op is on its way.
		if info.OK && ws.wheel.Armed(ws.slot[i]) {
			ws.wheel.Arm(ws.slot[i], wheel.Tick(info.NextDue))
		}
	}
	if !hasMore {
		ws.former[0] = nil
		ws.former, ws.formerAt = ws.former[1:], 0
	}
}

// advance brings a slice of what is due out of the wheel, if the leader holds its lease.
func (e *Exec) advance(now reading, term uint64, w *work) {
	ws := &e.wheelState
	if !e.o.LeaseHeld() {
		e.retryAt.Store(int64(now.since + leaseRetry))
		return
	}
	if ws.wheel.Now() > wheel.Tick(now.millis) {
		e.rewind(now)
		ws.busy = true
		return
	}
	n, hasMore := ws.wheel.Advance(wheel.Tick(now.millis), ws.due[:])
	if n > 0 {
		e.emit(ws.due[:n], now, term, w)
		w.fired += n
	}
	if hasMore {
		ws.busy = true
		if at := ws.wheel.Now(); at > ws.began {
			e.raiseLimit(int64(at), term)
		}
		return
	}
	if next, ok := ws.wheel.Next(); ok {
		ws.next = max(int64(next), now.millis+1)
	}
	at := e.retryAt.Load()
	retry := at > 0 && int64(now.since) >= at && e.retryAt.CompareAndSwap(at, 0)
	caughtUp := e.raiseLimit(never, term)
	if caughtUp {
		e.findBacklogs(now, term)
	}
	if caughtUp || retry {
		e.markAllReady(term, w)
	}
	if len(ws.offered) > 0 {
		e.markOffersReady(now, term, w)
	}
}

// raiseLimit lets Take dispatch what is due before limit. The wheel brings out nothing earlier any more, but what is
// accepted late. It reports whether that is everything, for the first time.
func (e *Exec) raiseLimit(limit int64, term uint64) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != term || e.limit == never {
		return false
	}
	e.limit = limit
	e.firing.Store(limit > 0)
	return limit == never
}

// markAllReady has the Deliverer told of all queues that have something ready.
func (e *Exec) markAllReady(term uint64, w *work) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != term {
		return
	}
	for q := range e.backlogs { // first, so that a lower priority in memory does not overtake them
		if e.lists[q] == nil {
			w.ready = append(w.ready, task{exec: e, queue: q})
		}
	}
	for _, l := range e.lists {
		e.markReady(l, w)
	}
	for q := range e.limited {
		if !e.hasDue(q) {
			w.ready = append(w.ready, task{exec: e, queue: q})
		}
	}
}

// emit decides what becomes of slots that have come out of the wheel, and puts each of them into it again.
func (e *Exec) emit(due []wheel.Due, now reading, term uint64, w *work) {
	ws := &e.wheelState
	micros := e.loop.clock.read().nanos / 1000
	ws.slot = ws.slot[:0]
	for _, d := range due {
		ws.slot = append(ws.slot, d.ID)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != term {
		for _, d := range due {
			ws.wheel.Arm(d.ID, d.When)
		}
		return
	}
	ws.infos = e.o.Table.Describe(ws.slot, ws.infos[:0])
	e.forgetChanged(ws.slot, ws.infos)
	for i := range ws.infos {
		if info := &ws.infos[i]; info.OK { // else its Disarm is on its way
			slot := ws.slot[i]
			ws.wheel.Arm(slot, wheel.Tick(e.place(slot, info, now.millis, micros, w)))
		}
	}
}

// forgetChanged forgets slots whose timers have changed or gone. The caller holds mu. It is a pass of its own also
// because the cache misses of the states overlap in it.
func (e *Exec) forgetChanged(slots []uint32, infos []raftfsm.DueInfo) {
	for i := range infos {
		if s, info := e.slots.get(slots[i]), &infos[i]; s != nil && (!info.OK || info.Ref != s.ref(slots[i])) {
			e.forget(slots[i], s)
		}
	}
}

// place decides what becomes of one slot and returns when it is to come out of the wheel next. The caller holds mu.
func (e *Exec) place(slot uint32, info *raftfsm.DueInfo, now, micros int64, w *work) int64 {
	if info.Spawns || info.Corrects || info.Expiry != 0 {
		if at, ok := e.unattended(slot, info, now, w); ok {
			return at
		}
	}
	if info.NextDue > now {
		return expiring(info, now, info.NextDue) // It was moved, and its Arm is on its way, or it is to expire before it is due.
	}
	s := e.slots.get(slot)
	switch {
	case s != nil && s.proposed && s.at > now:
		return s.at
	case s != nil && s.state == stateInFlight:
		return e.lease(slot, s, info, now, w)
	case s != nil && s.state == stateReady:
		// It waits for a consumer. Ask less and less often.
		e.markReady(s.list, w)
		s.at = expiring(info, now, later(now, max(info.Lease, min(now-info.NextDue, readyRearmMax))))
		return s.at
	case info.Dispatched:
		return e.adopt(slot, info, now)
	case info.Locked:
		at := later(now, min(info.Lease, lockedRearmMax))
		if s != nil {
			s.at = at
		} else {
			e.slots.put(slot, newSlotState(info.Ref, stateLocked, at))
		}
		return at
	}
	if s != nil {
		e.clearProposed(s) // The command that it waited for was lost.
	}
	l := e.list(dueQueue(info))
	at := expiring(info, now, later(now, info.Lease))
	late := min(max(0, micros-info.NextDue*1000), math.MaxUint32)
	e.serial++
	l.push(readyEntry{due: info.NextDue, accepted: info.Accepted, slot: slot, late: uint32(late), serial: e.serial})
	ready := newSlotState(info.Ref, stateReady, at)
	ready.list, ready.serialOrAge = l, e.serial
	e.slots.put(slot, ready)
	e.markReady(l, w)
	return at
}

// adopt takes over a slot that the table has dispatched under this epoch although the executor does not know of it any
// more: Lead was called twice for one epoch. The table would not dispatch it again, so its lease begins anew.
func (e *Exec) adopt(slot uint32, info *raftfsm.DueInfo, now int64) int64 {
	at := later(now, info.Lease)
	if record := e.o.Table.Record(slot); isOf(record, info.Ref) {
		s := newSlotState(info.Ref, stateInFlight, at)
		s.record, s.serialOrAge = record, uint32(at-now)
		e.slots.put(slot, s)
	}
	return at
}

// isOf reports whether a record, which may be nil, is the one that a Ref names.
func isOf(r *raftfsm.Record, ref raftfsm.Ref) bool {
	return r != nil && r.Revision == ref.Revision && r.Accepted == ref.Accepted
}

// lease settles the lease of a slot that is in flight, if it is over; if that is lost it is settled again.
func (e *Exec) lease(slot uint32, s *slotState, info *raftfsm.DueInfo, now int64, w *work) int64 {
	if s.at > now {
		return s.at
	}
	if info.Locked {
		return later(now, min(info.Lease, lockedRearmMax)) // An answer is on its way.
	}
	e.stats.lapsed.Add(1)
	s.lapsed = true
	retry := &logv1.Retry{
		Namespace:  s.record.Namespace,
		Id:         s.record.ID,
		Revision:   s.revision,
		Attempt:    s.record.Attempt,
		TokenEpoch: e.epochOf(slot, s),
		HandedMs:   s.dispatchedAt(),
		Error:      "lease lapsed",
		Lapsed:     true,
	}
	if retry.TokenEpoch != e.epoch && s.record.Extra.GetWebhook() != "" {
		// A post ends before its lease: the node that made it has stopped, and nobody has failed.
		retry.Error = "the node that posted it stopped before the answer came"
		retry.Returned = true
	}
	w.settle(e, &raftfsm.Command{Kind: &logv1.Command_Retry{Retry: retry}})
	s.moveEnd(later(now, min(info.Lease, settleAgainMax)))
	return s.at
}

// expiring is when a slot that has nothing to do before at is to leave the wheel: not later than it expires. A locked
// slot is armed when its lock ends.
func expiring(info *raftfsm.DueInfo, now, at int64) int64 {
	if info.Expiry == 0 || info.Locked {
		return at
	}
	return min(at, max(info.Expiry, now+1))
}

// later adds milliseconds to a tick: at least one, so that nothing comes out of the wheel twice in one turn.
func later(now, millis int64) int64 {
	return now + max(1, millis)
}

// markReady has the Deliverer told of a queue, once in a turn.
func (e *Exec) markReady(l *readyList, w *work) {
	if l.markedTurn == w.turn {
		return
	}
	l.markedTurn = w.turn
	w.ready = append(w.ready, task{exec: e, queue: l.queue})
}

// rewind makes the wheel anew, because service time has followed a clock that was set back, and a wheel does not turn
// back. What was ready or out by the time of before is due again when its time comes; a delivery that is in flight
// stays good, and its lease begins anew then. All slots are armed at once: 10^6 take some tenths of a second, which a
// clock that is set back costs once.
func (e *Exec) rewind(now reading) {
	ws := &e.wheelState
	slots := slices.Collect(ws.wheel.All())
	ws.newWheel(now.millis)
	for slots := range slices.Chunk(slots, rearmSlice) {
		ws.infos = e.o.Table.Describe(slots, ws.infos[:0])
		for i := range ws.infos {
			if info := &ws.infos[i]; info.OK { // else its Disarm is on its way
				ws.wheel.Arm(slots[i], wheel.Tick(expiring(info, now.millis, info.NextDue)))
			}
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.beginTerm()
}
