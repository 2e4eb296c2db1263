package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func (sm *machine) reschedule(c *command, m *logv1.Reschedule) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	if !m.Now {
		if r := sm.s.validDue(m.DueMs, m.IsDelay); r != nil {
			return *r
		}
	}
	return sm.once(c, func() Result { return sm.rescheduleNow(c, m) })
}

// validChange checks what all changes by clients have.
func validChange(c *command) *Result {
	if r := validKey(c.namespace, c.id); r != nil {
		return r
	}
	return validRequestID(c.requestID)
}

func (sm *machine) rescheduleNow(c *command, m *logv1.Reschedule) Result {
	s := sm.s
	t := s.findHash(c.namespace, c.id, c.hash)
	if !t.pending {
		return s.notPending(&t)
	}
	if r := t.record.expect(m.ExpectedRevision); r != nil {
		return *r
	}
	e := s.edit(&t)
	var out Result
	sm.reportInFlight(&t, m.Firing, &out)
	if m.Now {
		return sm.fireNow(&t, e, c, m).with(out)
	}
	run, begun := e.event(), e.record.attempt > 0 || m.Firing && !e.extra.AtMostOnce
	if r := e.extra.Repeat; r != nil {
		if r.HasEnd && m.DueMs > r.EndMs {
			return *invalid("due", "%d is after the end of the repeat, %d", m.DueMs, r.EndMs)
		}
		r.TickMs, r.BacklogMs = m.DueMs, 0
	}
	if e.extra.ExpiryMs != 0 && m.DueMs >= e.extra.ExpiryMs {
		return *invalid("due", "%d is not before the expiry, %d", m.DueMs, e.extra.ExpiryMs)
	}
	e.extra.Event = nil
	s.accept(e, m.DueMs)
	s.moveEvent(e, run, begun)
	e.renew()
	e.extra.OutRevision = 0
	s.keepLeft(e)
	out.Warning = e.leaveExceptedDay(c.excepted, s.now())
	return sm.put(&t, e).with(out)
}

// with adds what reportInFlight has found, and a warning, to the answer, if the change was made.
func (r Result) with(out Result) Result {
	if r.Code == OK {
		r.Answer, r.inFlight, r.Warning = out.Answer, out.inFlight, cmp.Or(r.Warning, out.Warning)
	}
	return r
}

func (sm *machine) pause(t *target, c *command, m *logv1.Pause) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	return sm.once(c, func() Result { return sm.pauseNow(t, m, c.knownDue) })
}

func (sm *machine) pauseNow(t *target, m *logv1.Pause, known *logv1.KnownDue) Result {
	s := sm.s
	if !t.pending {
		return s.notPending(t)
	}
	if r := t.record.expect(m.ExpectedRevision); r != nil {
		return *r
	}
	e := s.edit(t)
	if e.extra.Paused && s.copyAt(t, t.record.revision).pending { // the pause is the client's from now on
		return sm.put(t, e)
	}
	if e.extra.Paused {
		return Result{Revision: t.record.revision, Due: t.record.nextDue}
	}
	e.adoptDue(known)
	e.extra.Paused, e.extra.PausedMs, e.extra.Frozen = true, s.now(), m.Freeze
	if m.Firing {
		e.extra.OutRevision = s.table.tokenRevision(&t.record)
	}
	s.keepLeft(e)
	var out Result
	sm.reportInFlight(t, m.Firing, &out)
	return sm.put(t, e).with(out)
}

func (sm *machine) resume(t *target, c *command, m *logv1.Resume) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	return sm.once(c, func() Result { return sm.resumeNow(t, m, c.excepted) })
}

func (sm *machine) resumeNow(t *target, m *logv1.Resume, excepted *logv1.Excepted) Result {
	s := sm.s
	if !t.pending {
		return s.notPending(t)
	}
	if r := t.record.expect(m.ExpectedRevision); r != nil {
		return *r
	}
	e := s.edit(t)
	x, repeat := e.extra, e.extra.Repeat
	if !x.Paused {
		return Result{Code: NotPaused, Revision: t.record.revision, Detail: revisionText(t.record.revision)}
	}
	due, fresh := t.record.nextDue, t.record.attempt == 0
	run, frozen := e.event(), x.Frozen
	if x.Frozen {
		due = s.now() + x.LeftMs
	}
	ended := false
	switch {
	case repeat == nil || !fresh:
	case x.Frozen && repeat.ImportedBackoff: // only the back-off was frozen, so the run keeps its time on the rule
	case x.Frozen:
		repeat.TickMs, repeat.BacklogMs = due, 0
		s.markResumed(repeat)
		ended = repeat.HasEnd && due > repeat.EndMs
	case !e.stands(s.now()):
		n := m.Next
		if m.Revision != t.record.revision {
			n = nil // it was for what the timer was before
		}
		if r := s.known(t, n); r != nil {
			return *r
		}
		sm.skip(t, e, n)
		s.markArmed(repeat, n.TickMs)
		repeat.ImportedBackoff = false // it is over, and the misfire policy may have dropped its run
		repeat.TickMs, repeat.BacklogMs, due, ended = n.TickMs, n.BacklogMs, n.DueMs, n.Ended
	}
	if ended {
		return sm.end(t, e, Fired, false, life{})
	}
	var out Result
	sm.reportInFlight(t, false, &out)
	x.Paused, x.PausedMs, x.Frozen, x.LeftMs, x.OutRevision = false, 0, false, 0, 0
	sm.recordResume(t, e)
	first := e.body.due
	s.accept(e, due)
	if !fresh {
		e.body.due = first
	}
	if frozen {
		s.keepEvent(e, run)
		out.Warning = e.leaveExceptedDay(excepted, s.now())
	}
	return sm.put(t, e).with(out)
}
