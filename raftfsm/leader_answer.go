package raftfsm

import "slices"

// Answer answers, at an instant of the leader's clock, what needs no entry: touches within their slack, applies that
// change nothing, and plans. It has a place for each command, nil for those that are to be proposed. The caller must
// find afterwards that it still leads under the epoch. It is not ok if the table does not lead under it.
func (f *FSM) Answer(epoch uint64, now int64, cmds []*Command) (answers []*Result, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.giveBack(f.fetchForLeader(cmds))
	if !f.leads() || epoch != f.s.epoch {
		return nil, false
	}
	f.prefetchForPrepare(cmds)
	answers = make([]*Result, len(cmds))
	written := map[uint64]bool{} // no command overtakes one about its timer
	for i, cmd := range cmds {
		var c command
		c.of(cmd)
		borrowed := f.borrow()
		t, m := f.s.find(c.namespace, c.id), cmd.GetSchedule()
		if f.o.TestClock != nil {
			now = f.o.TestClock(c.namespace)
		}
		switch barred := f.refuseFenced(&c); {
		case barred != nil:
			answers[i] = barred
		case m.GetApply().GetPlan():
			answers[i] = f.plan(&t, m, now)
		case written[t.hash] || f.remembers(&c):
		case m.GetTouch() != nil && m.IsDelay:
			answers[i] = f.absorb(&t, m, now)
		case m.GetApply() != nil:
			if r := f.plan(&t, m, now); r.Answer == AnswerUnchanged || r.Answer == AnswerEnded && !t.pending {
				answers[i] = r
			}
		}
		if answers[i] == nil {
			written[t.hash] = true
		}
		f.giveBack(borrowed)
	}
	f.push()
	return answers, f.poison == nil
}

// MayAnswer says that Answer is worth asking for a command.
func MayAnswer(c *Command) bool {
	m := c.GetSchedule()
	return m != nil && (m.Touch != nil || m.Apply != nil)
}

// remembers says that a write has been applied before. Called with mu held.
func (f *FSM) remembers(c *command) (ok bool) {
	if len(c.requestID) > 0 {
		_, ok = f.s.findRequest(c.requestKey())
	}
	return ok
}

// yieldMillis is how long a timer at its bound is left to its consumers between two touches that are written.
const yieldMillis = 25

// Yields says that commands should wait a moment: a touch locks its timer's delivery, and one after the other would
// keep it from firing at its bound. The same goes for applies.
func (f *FSM) Yields(now int64, cmds []*Command) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.o.TestClock == nil && slices.ContainsFunc(cmds, func(c *Command) bool {
		defer f.giveBack(f.borrow())
		m := c.GetSchedule()
		if m.GetTouch() == nil {
			return m.GetApply() != nil && f.applyYields(m, now)
		}
		t := f.s.find(space(m.Namespace), m.Id)
		if !t.pending || t.record.nextDue > now {
			return false
		}
		written, flags := f.s.edit(&t).extra.Touched, f.lead.flags.at(t.slot)
		waitsAtBound := written.GetBoundMs() == t.record.nextDue && flags&slotInFlight == 0
		return waitsAtBound && (flags&slotLockCount != 0 || now < written.GetAtMs()+yieldMillis)
	})
}
