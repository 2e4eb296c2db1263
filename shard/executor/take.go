package executor

import (
	"github.com/carillon-timers/carillon/raftfsm"
)

// takeBuffers is what Take uses again from call to call.
type takeBuffers struct {
	entries   []readyEntry
	refs      []raftfsm.Ref
	decisions []raftfsm.Decision
	commands  []verdictCommand
	refused   []Route
}

// takeStop says why a Take has ended before it had enough.
type takeStop uint8

const (
	// notStopped: it has enough, or the list has no more that can be dispatched.
	notStopped takeStop = iota
	// stoppedEarly: the next timer is not due by the wall clock, which has run back since the timer left the wheel.
	stoppedEarly
	// stoppedAtLimit: the queue is paused, at its concurrency, or at the delivery rate of its namespace.
	stoppedAtLimit
	// stoppedToLoad: the next timers are on their way from the disk.
	stoppedToLoad
)

// takeResult is what a Take has found under the lock.
type takeResult struct {
	deliveries []Delivery
	// count is the credit that was used: for the deliveries, and for at-most-once timers that are to be completed.
	count int
	stop  takeStop
}

// Take implements Source. Takes of one shard follow one another, so what two subscribers take at once is in order too.
func (e *Exec) Take(q Queue, max int) Taken { return e.TakeThrough(nil, q, max) }

// TakeThrough implements GatedSource. A nil gate lets all timers enter.
func (e *Exec) TakeThrough(gate Gate, q Queue, max int) Taken {
	if max <= 0 || !e.firing.Load() {
		return Taken{}
	}
	e.mu.Lock()
	now := e.loop.clock.read()
	// The deliveries start at now, so the lease is checked after that: any stall before it may have outlasted the lease.
	if e.stopped() || !e.o.LeaseHeld() {
		e.mu.Unlock()
		e.retryAllIn(now, leaseRetry)
		return Taken{}
	}
	rearm := len(e.rearm)
	r := e.takeAllowed(gate, q, max, now)
	rearm = len(e.rearm) - rearm
	switch r.stop {
	case stoppedAtLimit, stoppedToLoad:
		e.limited[q] = true
	case stoppedEarly:
		e.retryListIn(q, now, leaseRetry)
	}
	commands, refused := e.buffers.commands, e.buffers.refused
	e.buffers.commands, e.buffers.refused = nil, nil
	if len(commands) > 0 {
		e.proposing++
	}
	e.mu.Unlock()

	e.o.Meter.fired(q.Stream(), r.deliveries, e.microsIn(q.Namespace, now))
	if rearm > 0 {
		e.wake()
	}
	taken := Taken{
		Deliveries: r.deliveries,
		Limited:    r.stop == stoppedAtLimit,
		Loading:    r.stop == stoppedToLoad,
		Refused:    refused,
	}
	if len(commands) > 0 {
		taken.Completion = e.propose(q, commands)
	}
	return taken
}

// takeAllowed is takeLocked within the limit of the queue's namespace.
func (e *Exec) takeAllowed(gate Gate, q Queue, max int, now reading) takeResult {
	allowed, limited := 0, false
	if e.o.Limiter != nil && e.hasDue(q) {
		allowed, limited = e.o.Limiter.Allow(q.Namespace)
	}
	if !limited {
		return e.takeLocked(gate, q, max, now)
	}
	r := e.takeLocked(gate, q, min(max, allowed), now)
	e.o.Limiter.Spend(q.Namespace, r.count)
	if allowed < max && e.hasDue(q) {
		e.retryAtQuota(q, now)
		if r.count >= allowed {
			r.stop = stoppedAtLimit
		}
	}
	return r
}

// takeLocked dispatches up to max timers, and demands more from the disk if it runs out of them. The caller holds mu.
func (e *Exec) takeLocked(gate Gate, q Queue, max int, now reading) takeResult {
	r := e.takeListed(gate, q, max, now)
	l := e.lists[q]
	if r.count < max && l != nil && l.blocked == l.len() && e.o.OnDisk() {
		e.o.Table.LookAhead(q.lane())
	}
	ranOut := r.count < max && l == nil
	b := e.backlogs[q]
	if b == nil && ranOut && e.o.OnDisk() {
		b = e.demandUnoffered(q, now)
	}
	if b == nil {
		return r
	}
	if r.count > 0 || len(e.buffers.commands) > 0 {
		b.pause = 0
	}
	if ranOut {
		r.stop = e.demand(q, b, now)
	}
	return r
}

// takeListed dispatches up to max timers of a ready list. The caller holds mu.
func (e *Exec) takeListed(gate Gate, q Queue, max int, now reading) (r takeResult) {
	l := e.lists[q]
	if e.limit == 0 || l == nil {
		return r
	}
	if max > 0 {
		r.deliveries = make([]Delivery, 0, min(max, l.len()))
	}
	t, throttle := &e.buffers, e.throttleOf(q)
	e.countEarly(q.Stream(), throttle)
	gaps := throttle.gaps()
	e.wakeKeyQueues(l, now)
	e.reopenRouteQueues(l)
	for r.count < max && r.stop == notStopped && len(t.commands) < dispatchSlice {
		r.stop = e.pick(l, min(max-r.count, dispatchSlice), gate, throttle, now)
		if len(t.refs) == 0 {
			break
		}
		t.decisions = e.o.Table.Dispatch(e.epoch, now.millis, t.refs, t.decisions[:0])
		for i := range t.decisions {
			switch decision := t.decisions[i]; decision.Verdict {
			case raftfsm.Refused:
				e.refuse(t.refs[i], t.entries[i])
				e.release(t.refs[i], unused)
			case raftfsm.Deliver:
				e.logUse(decision.Record, gaps, now)
				r.deliveries = append(r.deliveries, e.dispatch(t.entries[i], decision.Record, now))
				r.count++
			case raftfsm.Ahead:
				e.logUse(decision.Record, gaps, now)
				e.addCommand(decision, t.entries[i], now)
				r.count++
			default:
				e.addCommand(decision, t.entries[i], now)
				e.release(t.refs[i], unused)
			}
		}
	}
	clear(t.decisions)
	if l.isEmpty() {
		e.dropList(l)
	} else if l.keyQueues.Len() > 0 {
		e.retryListIn(q, now, l.keyQueues.Min().at-now.since)
	}
	return r
}

// pick pops up to n entries that are not stale, and that the gate and the throttle let pass, into taken.
func (e *Exec) pick(l *readyList, n int, gate Gate, throttle *Throttle, now reading) takeStop {
	t := &e.buffers
	t.entries, t.refs = t.entries[:0], t.refs[:0]
	for blocked := 0; len(t.refs) < n; {
		head, from, ok := e.next(l)
		switch {
		case !ok || head.due >= e.limit:
			return notStopped
		case head.due > floorMillis(now.nanos):
			return stoppedEarly
		case blocked == keyQueueSlice:
			e.retryListIn(l.queue, now, 0)
			return notStopped
		}
		var route Route
		if gate != nil {
			var entered bool
			route, entered = e.enter(l, head, from, gate)
			if !entered {
				blocked++
				continue
			}
		}
		l.popFrom(from)
		if throttle != nil || l.keyQueues.Len() > 0 {
			verdict := e.admit(l, head, throttle, now)
			if verdict != admitted && gate != nil {
				gate.Leave(route)
			}
			switch verdict {
			case queueBlocks:
				return stoppedAtLimit
			case keyBlocks:
				blocked++
				continue
			}
		}
		t.entries = append(t.entries, head)
		t.refs = append(t.refs, e.refOf(head))
	}
	return notStopped
}

// refuse notes a slot that the table did not dispatch. If it is locked it comes back with ReleaseLocks or the fate of
// the command that has locked it; if it has changed, an op is on its way; in any case the wheel has it.
func (e *Exec) refuse(ref raftfsm.Ref, entry readyEntry) {
	e.stats.refused.Add(1)
	s := *e.slots.get(entry.slot)
	s.state, s.list = stateLocked, nil
	e.slots.put(ref.Slot, s)
}

func (e *Exec) dispatch(entry readyEntry, record *raftfsm.Record, now reading) Delivery {
	leaseEnd := now.millis + record.Retry.Lease
	s := *e.slots.get(entry.slot)
	if s.at > leaseEnd {
		e.rearm = append(e.rearm, entry.slot)
	}
	s.state, s.list, s.record, s.at, s.serialOrAge = stateInFlight, nil, record, leaseEnd, uint32(record.Retry.Lease)
	e.slots.put(entry.slot, s)
	e.indexPermit(s.ref(entry.slot), answerTo(record))
	e.observe(entry, record, now)
	d := Delivery{Record: record, Token: e.token(record), DispatchedAt: now.millis, LeaseEnd: leaseEnd}
	d.Token.DispatchedAt = now.millis
	return d
}

// token is that of a delivery under the present epoch. The caller holds mu.
func (e *Exec) token(r *raftfsm.Record) raftfsm.Token {
	return raftfsm.Token{
		Shard: e.o.Shard, Epoch: e.epoch, Revision: r.Revision, Attempt: r.Attempt, Namespace: r.Namespace, ID: r.ID,
	}
}

// microsIn is the time by which the timers of a namespace are late, in Unix microseconds.
func (e *Exec) microsIn(namespace string, now reading) int64 {
	if e.o.TestClock != nil {
		return e.o.TestClock(namespace) * 1000
	}
	return now.nanos / 1000
}

// observe counts a dispatch. A timer that was scheduled in the past is late from its creation on.
func (e *Exec) observe(entry readyEntry, record *raftfsm.Record, now reading) {
	e.stats.fired.Add(1)
	if record.Attempt > 0 {
		e.stats.redelivered.Add(1)
		return
	}
	e.stats.dispatchLate.Observe(e.microsIn(record.Namespace, now) - max(record.NextDue, record.Created)*1000)
	if record.NextDue >= record.Created && e.o.TestClock == nil {
		e.stats.wheelLate.Observe(int64(entry.late))
	}
}
