package executor

import (
	"context"
	"math"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Deliveries in flight and their permits are in the leader's memory alone. At a planned change of leader (a stop, a
// transfer, a split) the old leader lists them and the new one takes them over, so that nothing is delivered twice and
// no limit is exceeded.

// InFlight is what consumers have of a shard and have not answered.
type InFlight struct {
	Deliveries []InFlightDelivery
	// Permits also has those of deliveries whose timers have been cancelled or changed since.
	Permits []HeldPermit
}

// InFlightDelivery is a delivery that a consumer has and has not answered.
type InFlightDelivery struct {
	Token raftfsm.Token
	// Left is how long its lease still lasts, in milliseconds; 0 if it is over.
	Left int64
}

// HeldPermit is the permit of such a delivery.
type HeldPermit struct {
	Answer
	// Queue is the name of the queue, in the answer's namespace.
	Queue string
	Key   raftfsm.Key
	// Left is how long the delivery's lease still lasts, in milliseconds.
	Left int64
}

// Empty reports whether there is nothing to hand over.
func (f InFlight) Empty() bool { return len(f.Deliveries) == 0 && len(f.Permits) == 0 }

// Age shortens all leases by the milliseconds that have passed since they were listed.
func (f InFlight) Age(millis int64) {
	for i := range f.Deliveries {
		f.Deliveries[i].Left = max(0, f.Deliveries[i].Left-millis)
	}
	for i := range f.Permits {
		f.Permits[i].Left = max(0, f.Permits[i].Left-millis)
	}
}

// Tokens returns the tokens of the deliveries.
func (f InFlight) Tokens() []raftfsm.Token {
	tokens := make([]raftfsm.Token, len(f.Deliveries))
	for i := range f.Deliveries {
		tokens[i] = f.Deliveries[i].Token
	}
	return tokens
}

// Suspend stops dispatching and moving leases until resume is called.
func (e *Exec) Suspend() (resume func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.suspended++
	return func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.suspended-- // who was refused meanwhile is told again in a while
	}
}

// AwaitProposals returns when the commands of earlier Takes have their outcomes, or the context ends. A change of
// leader before that would leave it unknown whether at-most-once timers were completed, and lose the record of a key's
// last use.
func (e *Exec) AwaitProposals(ctx context.Context) {
	e.mu.Lock()
	if e.proposing > 0 && e.proposed == nil {
		e.proposed = make(chan struct{})
	}
	proposed := e.proposed
	e.mu.Unlock()
	if proposed == nil {
		return
	}
	select {
	case <-proposed:
	case <-ctx.Done():
	}
}

// stopped reports whether nothing is dispatched and no lease is moved. The caller holds mu.
func (e *Exec) stopped() bool { return e.frozen || e.suspended > 0 }

// Freeze lists what is in flight. Until Thaw, or a change of role, nothing is dispatched and no lease is moved, so the
// list stays whole: all that becomes of it is that it is answered.
func (e *Exec) Freeze() InFlight {
	e.mu.Lock()
	e.frozen = true
	e.mu.Unlock()
	return e.InFlight(raftfsm.Part{})
}

// Thaw goes on after Freeze.
func (e *Exec) Thaw() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.frozen = false // who found it frozen is told again in a while
}

// InFlight lists what is in flight of a part of the timers.
func (e *Exec) InFlight(part raftfsm.Part) (f InFlight) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.loop.clock.read()
	e.slots.each(stateInFlight, func(slot uint32, s *slotState) {
		if !part.Has(s.record.Namespace, s.record.ID) {
			return
		}
		t := e.token(s.record)
		t.Epoch, t.DispatchedAt = e.epochOf(slot, s), s.dispatchedAt()
		f.Deliveries = append(f.Deliveries, InFlightDelivery{Token: t, Left: s.leaseLeft(now.millis)})
	})
	for answer, ref := range e.permitOf {
		p := e.permits[ref]
		if p.answered || !part.Has(answer.Namespace, answer.ID) {
			continue
		}
		left := max(0, p.leaseEnd-now.millis)
		if s := e.slots.get(ref.Slot); p.lease == nil && s != nil {
			left = s.leaseLeft(now.millis)
		}
		f.Permits = append(f.Permits, HeldPermit{Answer: answer, Queue: p.queue.Name, Key: p.key, Left: left})
	}
	return f
}

// ReleasePermits ends the permits of a part of the timers that another shard has taken over: their answers go there.
func (e *Exec) ReleasePermits(part raftfsm.Part) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for answer, ref := range e.permitOf {
		if part.Has(answer.Namespace, answer.ID) {
			e.release(ref, transferred)
		}
	}
}

// Adopt is LeadOn for the new shard of a split, which already leads when it opens. It does nothing on a follower.
func (e *Exec) Adopt(f InFlight) {
	e.mu.Lock()
	if e.leading {
		e.beginTerm()
		e.takeOver(f)
	}
	e.mu.Unlock()
	e.wake()
}

// inheritedSlot is a slot that was dispatched under an earlier epoch: its timer then, and that epoch.
type inheritedSlot struct {
	ref   raftfsm.Ref
	epoch uint64
}

// noSlot stands in the Ref of a permit that was taken over without its timer.
const noSlot = math.MaxUint32

// takeOver keeps out what was in flight when the leader before handed over. The table has it as dispatched; the wheel
// brings the slots out because they are due, and then keeps them to the ends of their leases. The caller holds mu.
func (e *Exec) takeOver(f InFlight) {
	now := e.loop.clock.read()
	e.tookOver, e.inherited = now.since, nil
	if f.Empty() {
		return
	}
	e.inherited = make(map[uint32]inheritedSlot, len(f.Deliveries))
	for i, ref := range e.o.Table.Locate(f.Tokens(), nil) {
		if ref.Revision != 0 {
			e.takeOverDelivery(ref, f.Deliveries[i], now)
		}
	}
	for i, held := range f.Permits {
		_, counted := e.permitOf[held.Answer]
		queue := Queue{Namespace: held.Namespace, Name: held.Queue}
		ref := raftfsm.Ref{Slot: noSlot, Revision: uint64(i)}
		if !counted && held.Left > 0 && e.takeOverPermit(ref, permit{queue: queue, key: held.Key}, held.Answer) {
			e.keepUntil(ref, now.millis+min(held.Left, raftfsm.MaxLeaseMillis))
		}
	}
}

func (e *Exec) takeOverDelivery(ref raftfsm.Ref, delivery InFlightDelivery, now reading) {
	record := e.o.Table.Record(ref.Slot)
	if !isOf(record, ref) {
		return
	}
	s := newSlotState(ref, stateInFlight, delivery.Token.DispatchedAt)
	s.record = record
	s.moveEnd(now.millis + min(delivery.Left, raftfsm.MaxLeaseMillis))
	e.slots.put(ref.Slot, s)
	e.inherited[ref.Slot] = inheritedSlot{ref: ref, epoch: delivery.Token.Epoch}
	if e.takeOverPermit(ref, permit{queue: queueOf(record), key: e.o.Table.Key(ref.Slot)}, answerTo(record)) {
		p := e.permits[ref]
		p.throttle.started(p.key, e.loop.clock.instant(min(now.since, now.sinceAt(delivery.Token.DispatchedAt))))
	}
}

// takeOverPermit counts a delivery of the leader before. It says no if the queue has no limits.
func (e *Exec) takeOverPermit(ref raftfsm.Ref, p permit, answer Answer) bool {
	p.throttle = e.throttleOf(p.queue)
	if p.throttle == nil {
		return false
	}
	p.throttle.inherit(p.key)
	e.grant(ref, p)
	e.indexPermit(ref, answer)
	return true
}
