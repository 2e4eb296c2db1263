package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// A run on a day that its rule excepts never fires, also if a client has put it there. The client must hear that at once,
// and the timer must show the run that will really come. Only the leader knows the calendars, so it writes that run into
// the command (cmd_excepted.go).

// exceptedAt says what follows if the run of an edited timer is at a tick; nil unless that is on an excepted day.
func (l *leader) exceptedAt(t *target, e *edit, tick int64) *logv1.Excepted {
	r := e.extra.Repeat
	if l.s.level < exceptedLevel || r.GetExcept() == "" || l.o.Repeats == nil || !l.ready(r) || !l.excluded(r, tick) {
		return nil
	}
	excepted := &logv1.Excepted{Revision: t.record.revision, TickMs: tick}
	if next, ok := l.o.Repeats.Next(r, tick); ok && (e.extra.ExpiryMs == 0 || next < e.extra.ExpiryMs) {
		excepted.Next = l.nextAt(t, e, next, true)
	}
	return excepted
}

// exceptedByMove is exceptedAt for a reschedule. The day of a frozen timer's run is open until its resume.
func (l *leader) exceptedByMove(m *logv1.Reschedule) *logv1.Excepted {
	t := l.s.find(space(m.Namespace), m.Id)
	if !t.pending || !l.s.table.header(&t.record).Repeats || m.DueMs < minDueMillis || m.DueMs > maxDueMillis {
		return nil
	}
	if e := l.s.edit(&t); !e.extra.Frozen {
		return l.exceptedAt(&t, e, m.DueMs)
	}
	return nil
}

// exceptedByResume is exceptedAt for the resume of a frozen timer.
func (l *leader) exceptedByResume(t *target) *logv1.Excepted {
	if !t.pending {
		return nil
	}
	if e := l.s.edit(t); e.extra.Frozen {
		return l.exceptedAt(t, e, l.logClock()+e.extra.LeftMs)
	}
	return nil
}

// exceptedByApply is exceptedAt for the run that an apply leaves waiting. A run that a consumer has goes on.
func (l *leader) exceptedByApply(t *target, m *logv1.Schedule, next, now int64) *logv1.Excepted {
	if !t.pending || m.Extra.GetRepeat().GetExcept() == "" || l.outRevision(t) != 0 {
		return nil
	}
	e := l.s.edit(t)
	if l.s.redeclare(e, m, now, next).Answer != AnswerChanged || e.extra.Frozen || e.extra.OutRevision != 0 {
		return nil
	}
	return l.exceptedAt(t, e, e.extra.Repeat.TickMs)
}

// leaveExceptedFirstRun moves the first run of a new timer off an excepted day that the client has chosen.
func (l *leader) leaveExceptedFirstRun(m *logv1.Schedule) {
	r := m.Extra.Repeat
	if m.Imported != nil || m.DueMs < minDueMillis || m.DueMs > maxDueMillis {
		return
	}
	unplaced := &edit{extra: &logv1.Extra{Repeat: r, ExpiryMs: m.Extra.ExpiryMs}} // prepareSettings adds the window
	if next := l.exceptedAt(&target{}, unplaced, m.DueMs).GetNext(); next != nil {
		displace(r, next.TickMs, l.now)
		m.DueMs = next.TickMs
	}
}
