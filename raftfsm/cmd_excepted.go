package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// exceptedLevel is the feature level of Command.excepted.
const exceptedLevel = 5

// leaveExceptedDay moves an edited timer on from a run that the leader has found on an excepted day (leader_excepted.go).
// If the timer has changed since, the run stays, and is dropped when it is due.
func (e *edit) leaveExceptedDay(x *logv1.Excepted, now int64) Warning {
	r := e.extra.Repeat
	switch {
	case x == nil || r == nil || x.Revision != e.record.revision || x.TickMs != r.TickMs || e.isBusy():
		return 0
	case x.Next == nil:
		return WarnExceptedLast
	}
	displace(r, x.Next.TickMs, now)
	e.setDue(x.Next.DueMs)
	return WarnExcepted
}

// displace gives a rule the tick after its present one, which is on an excepted day. That comes back if a calendar
// frees its day in time.
func displace(r *logv1.Repeat, next, now int64) {
	r.Armed = armedAt(next, now)
	r.Armed.ChosenMs = r.TickMs
	r.TickMs, r.BacklogMs = next, 0
}

// firstRunWarning is for a schedule that creates its timer.
func firstRunWarning(m *logv1.Schedule) Warning {
	if m.Extra.GetRepeat().GetArmed().GetChosenMs() != 0 {
		return WarnExcepted
	}
	return 0
}
