package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// Most touches, and applies that change nothing, are answered from the leader's memory and need no entry.

// answer is FSM.Answer.
func (l *leader) answer(now int64, cmds []*Command) (answers []*Result) {
	l.prefetchForPrepare(cmds)
	answers = make([]*Result, len(cmds))
	written := map[uint64]bool{} // no command overtakes one about its timer
	for i, cmd := range cmds {
		var c command
		c.setFrom(cmd)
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
			if r := l.plan(&t, m, now); r.Answer == AnswerUnchanged || r.Answer == AnswerEnded && !t.found {
				answers[i] = r
			}
		}
		if answers[i] == nil {
			written[t.hash] = true
		}
		l.s.giveBack(borrowed)
	}
	l.forgetPlaced() // a plan may have placed a run
	return answers
}

// MayAnswer reports whether Answer is worth asking for a command.
func MayAnswer(c *Command) bool {
	m := c.GetSchedule()
	return m != nil && (m.Touch != nil || m.Apply != nil)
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
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	if !t.found || t.record.nextDue > now {
		return false
	}
	written, touch := l.s.edit(&t).extra.Touched, l.flags.At(t.slot)
	waitsAtBound := written.GetBoundMs() == t.record.nextDue && touch&inflight.InFlight == 0
	return waitsAtBound && (touch&inflight.LockCount != 0 || now < written.GetAtMs()+yieldMillis)
}

// unwrittenTouch is the last touch of a timer that was not written.
type unwrittenTouch struct {
	due, at int64
	// closed is the revision for which a correction is on its way.
	closed uint64
}

func (l *leader) rememberTouch(slot uint32, touch unwrittenTouch) {
	if l.touches == nil {
		l.touches = map[uint32]unwrittenTouch{}
	}
	l.touches[slot] = touch
}

// hasUnwrittenTouch reports whether the leader knows of a touch that the record does not have, or is about to write one.
func (l *leader) hasUnwrittenTouch(slot uint32, r *record, c *body) bool {
	touch, ok := l.touches[slot]
	if !ok {
		return false
	}
	written := c.decodedExtra().GetTouched()
	return touch.closed == r.revision || written.GetSlackMs() > 0 && touch.at >= written.AtMs
}

// absorb answers a touch that need not be written, and returns nil for any other.
func (l *leader) absorb(t *target, m *logv1.Schedule, now int64) *Result {
	if !t.found || t.record.attempt > 0 || l.s.table.profiles[t.record.profile].parked {
		return nil
	}
	r, c := &t.record, l.s.table.body(&t.record)
	x, touch := c.decodedExtra(), l.touches[t.slot]
	written := x.GetTouched()
	if written == nil || touch.closed == r.revision || written.BoundMs == 0 && m.Touch.MaxWaitMs != 0 {
		return nil
	}
	due, answer := capAtBound(l.addDelay(now, m.DelayMs), written.BoundMs)
	switch {
	case due < r.nextDue-written.SlackMs || due > r.nextDue,
		due <= now && (l.flags.At(t.slot) != 0 || l.mayBeInFlight(l.s.epoch, t)),
		l.wasDispatched(t.slot),
		!m.Touch.KeepFirst && len(l.s.differences(r, &c, x, m)) > 0:
		return nil
	}
	if due < l.touchedDue(t.slot, r, written) {
		l.arm(t.slot, r) // else the wheel brings it out early enough
	}
	l.rememberTouch(t.slot, unwrittenTouch{due: due, at: max(now, written.AtMs)})
	return &Result{Revision: r.revision, Due: due, Answer: answer}
}

// prepareTouch keeps the timer from firing until the touch is applied.
func (l *leader) prepareTouch(epoch uint64, m *logv1.Schedule) {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	m.Touch.AtMs = l.now
	m.OutRevision = l.revisionInFlight(&t)
	m.Hold = l.lockDelivery(epoch, &t)
	if l.o.TestClock != nil {
		m.Touch.SlackMs = 0
	}
}

// Of two kinds of timers the leader knows the due time better than the log: those that are touched, and those at a
// local time, whose zone's rules may have changed. Shortly before the true due time an Advance corrects the record, so
// nothing fires by what only one process knows.

// trueDue is when a timer is due by all that this replica knows.
func (l *leader) trueDue(slot uint32, r *record, h Header) int64 {
	if h.leeway() == 0 || !l.leads() {
		return r.nextDue
	}
	c := l.s.table.body(r)
	switch x := c.decodedExtra(); {
	case h.slack > 0:
		return l.touchedDue(slot, r, x.Touched)
	case x.Local.DueMs == r.nextDue && r.attempt == 0 && l.o.Rules != nil:
		return l.o.Rules.Instant(x.Local)
	}
	return r.nextDue
}

// prepareCorrection finds the true due time. Touches that come after it are written.
func (l *leader) prepareCorrection(t *target) *logv1.Next {
	touch := l.touches[t.slot]
	touch.closed = t.record.revision
	l.rememberTouch(t.slot, touch)
	return &logv1.Next{DueMs: l.trueDue(t.slot, &t.record, l.s.table.header(&t.record))}
}

// touchedDue is when a timer is due by its last touch, if this leader has seen that.
func (l *leader) touchedDue(slot uint32, r *record, written *logv1.Touched) int64 {
	due := r.nextDue - written.SlackMs
	switch touch := l.touches[slot]; {
	case touch.at >= written.AtMs:
		return min(max(due, touch.due), r.nextDue)
	case r.revision <= l.revisionBeforeEpoch:
		return r.nextDue
	}
	return due
}

// knownDueLevel is the feature level of Command.known_due.
const knownDueLevel = 4

// prepareKnownDue writes the true due time into a command that keeps or answers its timer's due time: a pause, a change
// that a job may have to undo, and a schedule that leaves an existing timer alone.
func (l *leader) prepareKnownDue(epoch uint64, m *Command) {
	m.KnownDue = nil
	keeps := m.GetSchedule().GetIfExists() == ifExistsKeep
	if !keeps && m.Job == "" && m.GetPause() == nil && m.GetUndo() == nil {
		return
	}
	if l.s.level < knownDueLevel || epoch != l.s.epoch {
		return
	}
	var c command
	c.setFrom(m)
	t := l.s.find(c.namespace, c.id)
	if !t.found {
		return
	}
	due := l.trueDue(t.slot, &t.record, l.s.table.header(&t.record))
	if due == t.record.nextDue {
		return
	}
	m.KnownDue = &logv1.KnownDue{Revision: t.record.revision, DueMs: due}
	if !keeps {
		// A touch that was only remembered from here on would be lost, and the timer would fire early.
		touch := l.touches[t.slot]
		touch.closed = t.record.revision
		l.rememberTouch(t.slot, touch)
	}
}
