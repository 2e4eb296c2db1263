package raftfsm

import "github.com/carillon-timers/carillon/raftfsm/internal/inflight"

// answer is FSM.Answer.
func (l *leader) answer(now int64, cmds []*Command) (answers []*Result) {
	l.prefetchForPrepare(cmds)
	answers = make([]*Result, len(cmds))
	written := map[uint64]bool{} // no command overtakes one about its timer
	for i, cmd := range cmds {
		var c command
		c.of(cmd)
		borrowed := l.s.borrow()
		t, m := l.s.find(c.namespace, c.id), cmd.GetSchedule()
		if l.o.TestClock != nil {
			now = l.o.TestClock(c.namespace)
		}
		switch barred := l.s.refuseFenced(&c); {
		case barred != nil:
			answers[i] = barred
		case m.GetApply().GetPlan():
			answers[i] = l.plan(&t, m, now)
		case written[t.hash] || l.s.remembers(&c):
		case m.GetTouch() != nil && m.IsDelay:
			answers[i] = l.absorb(&t, m, now)
		case m.GetApply() != nil:
			if r := l.plan(&t, m, now); r.Answer == AnswerUnchanged || r.Answer == AnswerEnded && !t.pending {
				answers[i] = r
			}
		}
		if answers[i] == nil {
			written[t.hash] = true
		}
		l.s.giveBack(borrowed)
	}
	return answers
}

// MayAnswer says that Answer is worth asking for a command.
func MayAnswer(c *Command) bool {
	m := c.GetSchedule()
	return m != nil && (m.Touch != nil || m.Apply != nil)
}

// remembers says that a write has been applied before.
func (s *state) remembers(c *command) (ok bool) {
	if len(c.requestID) > 0 {
		_, ok = s.findRequest(c.requestKey())
	}
	return ok
}

// yieldMillis is how long a timer at its bound is left to its consumers between two touches that are written.
const yieldMillis = 25

// yields is FSM.Yields for one command.
func (l *leader) yields(c *Command, now int64) bool {
	defer l.s.giveBack(l.s.borrow())
	m := c.GetSchedule()
	if m.GetTouch() == nil {
		return m.GetApply() != nil && l.applyYields(m, now)
	}
	t := l.s.find(space(m.Namespace), m.Id)
	if !t.pending || t.record.nextDue > now {
		return false
	}
	written, flags := l.s.edit(&t).extra.Touched, l.flags.At(t.slot)
	waitsAtBound := written.GetBoundMs() == t.record.nextDue && flags&inflight.InFlight == 0
	return waitsAtBound && (flags&inflight.LockCount != 0 || now < written.GetAtMs()+yieldMillis)
}
