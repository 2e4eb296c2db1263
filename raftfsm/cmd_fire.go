package raftfsm

import (
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A client can fire a timer by hand. A timer that fires once, or a run that waits for its retry, is then due at once. A
// recurring timer gets an extra run, which is due before its tick, and goes on at that tick.

// afterwardsLevel is the feature level of Repeat.fire_afterwards.
const afterwardsLevel = 5

// fireNow makes a timer due at once. One that is due, and may be in flight, stays due as it is.
func (sm *machine) fireNow(t *target, e *edit, c *command, m *logv1.Reschedule) Result {
	s := sm.s
	switch {
	case e.extra.Paused:
		return Result{Code: IsPaused, Revision: e.record.revision, Detail: revisionText(e.record.revision)}
	case e.record.nextDue > s.now():
	case e.extra.Repeat != nil && !c.ofJob && s.level >= afterwardsLevel:
		return sm.fireAfterwards(t, e, m.Firing && !e.extra.AtMostOnce)
	default:
		return Result{Revision: e.record.revision, Due: e.record.nextDue}
	}
	run, due := e.event(), min(e.body.due, s.now())
	isExtra := e.extra.Repeat != nil && !e.hasFailed() && !e.hasMovedRun(s.now())
	s.accept(e, s.now())
	e.body.due = due
	if !isExtra {
		s.keepEvent(e, run)
	}
	return sm.put(t, e)
}

// fireAfterwards is fireNow for a recurring timer whose present run is due. A run that is sure to start later stands for the
// extra run. One that has started, or that the misfire policy may drop, does not.
func (sm *machine) fireAfterwards(t *target, e *edit, inFlight bool) Result {
	r := e.extra.Repeat
	result := Result{Revision: e.record.revision, Due: e.record.nextDue, Warning: WarnFiresAfterwards}
	switch {
	case r.FireAfterwards:
	case !inFlight && (e.isBusy() || lateLimit(r) == 0):
		result.Warning = WarnDueAlready
	case inFlight && r.MaxCount > 0 && r.Fired+1 >= r.MaxCount:
		return *invalid("id", "the run under way is the last of its count of %d, so no extra run can follow", r.MaxCount)
	default:
		r.FireAfterwards = true
		result.Revision = sm.putUnderToken(t, e)
	}
	return result
}

// withExtraRun is where a recurring timer goes on from its present run, if a client has asked for another meanwhile.
func (s *state) withExtraRun(e *edit, n *logv1.Next) *logv1.Next {
	r := e.extra.Repeat
	if !r.FireAfterwards {
		return n
	}
	r.FireAfterwards = false
	extra := proto.CloneOf(n)
	extra.DueMs = s.now()
	switch {
	case n.Ended && r.HasEnd: // a tick after the end makes the extra run the last
		extra.Ended, extra.TickMs = false, max(s.now(), r.EndMs)+1
	case n.Ended || n.TickMs <= s.now(): // a run that is caught up with stands for it
		return n
	}
	return extra
}
