package executor

import (
	"math"

	"github.com/carillon-timers/carillon/raftfsm"
)

// Out is a delivery that a consumer has and has not answered.
type Out struct {
	Token raftfsm.Token
	// Left is how long its lease still lasts, in milliseconds; 0 if it is over.
	Left int64
}

// before is of a slot that was handed out under an epoch before: its revision then, and that epoch.
type before struct{ revision, epoch uint64 }

// Freeze lists what is out. Until Thaw, or a change of role, nothing is handed out and no lease is moved, so the list stays whole: all
// that becomes of it is that it is answered.
func (e *Exec) Freeze() []Out {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.frozen = true
	now := e.loop.clock.read()
	out := make([]Out, 0, e.slots.count[stateOut])
	e.slots.each(stateOut, func(slot uint32, s *slotState) {
		t := e.token(s.record)
		t.Epoch, t.HandedOut = e.epochOf(slot, s), s.handed()
		left := max(0, s.at-now.millis)
		if s.lapsed {
			left = 0
		}
		out = append(out, Out{t, left})
	})
	return out
}

// Thaw goes on after Freeze.
func (e *Exec) Thaw() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.frozen = false // who found it frozen is told again in a while
}

// takeOver keeps out what was out when the leader before handed over. The table has it as handed out; the wheel brings the slots out
// because they are due, and then keeps them to the ends of their leases. The caller holds mu.
func (e *Exec) takeOver(out []Out) {
	e.inherited = nil
	if len(out) == 0 {
		return
	}
	now := e.loop.clock.read()
	tokens := make([]raftfsm.Token, len(out))
	for i := range out {
		tokens[i] = out[i].Token
	}
	e.inherited = make(map[uint32]before, len(out))
	for i, ref := range e.o.Table.Locate(tokens, make([]raftfsm.Ref, 0, len(out))) {
		if ref.Revision == 0 {
			continue
		}
		record, t := e.o.Table.Record(ref.Slot), &out[i].Token
		if record == nil || record.Revision != ref.Revision {
			continue
		}
		end := now.millis + min(out[i].Left, raftfsm.MaxLeaseMillis)
		e.slots.put(ref.Slot, slotState{
			revision: ref.Revision, at: end, record: record, span: uint32(min(max(0, end-t.HandedOut), math.MaxUint32)), state: stateOut,
		})
		if throttle := e.throttleOf(queueOf(record)); throttle != nil {
			key := e.o.Table.Key(ref.Slot)
			throttle.inherit(key)
			e.grant(ref, permit{throttle: throttle, queue: queueOf(record), key: key})
			e.expect(ref, record)
		}
		e.inherited[ref.Slot] = before{ref.Revision, t.Epoch}
	}
}

// epochOf is the epoch of the delivery that is out. The caller holds mu.
func (e *Exec) epochOf(slot uint32, s *slotState) uint64 {
	if b, ok := e.inherited[slot]; ok && b.revision == s.revision {
		return b.epoch
	}
	return e.epoch
}

// Extend moves the ends of leases to so many milliseconds from now; 0 means the timer's own lease. It returns the new ends, Unix
// milliseconds, in the order of the tokens: 0 if the token is stale, because the delivery is settled, its lease is over or this
// Exec knows nothing of it. It returns nil while it is frozen.
func (e *Exec) Extend(tokens []raftfsm.Token, leases []int64) []int64 {
	ends := make([]int64, len(tokens))
	e.mu.Lock()
	if e.frozen {
		e.mu.Unlock()
		return nil
	}
	now := e.loop.clock.read()
	rearm := len(e.rearm)
	for i, ref := range e.o.Table.Locate(tokens, make([]raftfsm.Ref, 0, len(tokens))) {
		s := e.slots.get(ref.Slot)
		if ref.Revision == 0 || s == nil || s.state != stateOut || s.revision != ref.Revision || tokens[i].Epoch != e.epochOf(ref.Slot, s) ||
			s.lapsed || s.at <= now.millis {
			continue
		}
		lease := leases[i]
		if lease <= 0 {
			lease = s.record.Retry.Lease
		}
		ends[i] = now.millis + min(lease, raftfsm.MaxLeaseMillis)
		if ends[i] < s.at {
			e.rearm = append(e.rearm, ref.Slot) // else the wheel brings it out earlier, and it is put back
		}
		s.moveEnd(ends[i])
	}
	rearm = len(e.rearm) - rearm
	e.mu.Unlock()
	if rearm > 0 {
		e.wake()
	}
	return ends
}
