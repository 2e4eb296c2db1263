package raftfsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The changes that a client can make to a pending timer: cancel, reschedule, fire, pause and resume.

// validChange checks what all changes by clients have.
func validChange(c *command) *Result {
	if r := validKey(c.namespace, c.id); r != nil {
		return r
	}
	return validRequestID(c.requestID)
}

// expect refuses a revision that is not the record's; 0 is any.
func (r *record) expect(revision uint64) *Result {
	if revision == 0 || revision == r.revision {
		return nil
	}
	return &Result{Code: RevisionMismatch, Revision: r.revision, Detail: revisionText(r.revision)}
}

// reportInFlight says in the answer to a change by a client that a delivery of the timer as it is before is, or may be,
// under way. firing is what the leader has written into the command, so all replicas keep it with the answer. A
// delivery can have begun since Prepare: only the caller that waits is told of that.
func (sm *machine) reportInFlight(t *target, firing bool, r *Result) {
	r.inFlight = sm.observer.wasDispatched(t.slot)
	if sm.s.level > 0 && (firing || sm.s.table.profiles[t.record.profile].parked && sm.s.edit(t).extra.OutRevision != 0) {
		r.Answer = AnswerFiring
	}
}

// withReport adds what reportInFlight has found, and a warning, to the answer, if the change was made.
func (r Result) withReport(out Result) Result {
	if r.Code == OK {
		r.Answer = out.Answer
		r.inFlight = out.inFlight
		r.Warning = cmp.Or(r.Warning, out.Warning)
	}
	return r
}

// cancel ends a timer. m.Firing is the leader's word that a consumer may have it.
func (sm *machine) cancel(t *target, c *command, m *logv1.Cancel) Result {
	if r := validKey(t.namespace, t.id); r != nil {
		return *r
	}
	if r := validRequestID(c.requestID); r != nil {
		return *r
	}
	dispatched := t.found && sm.observer.wasDispatched(t.slot)
	r := sm.once(c, func() Result { return sm.applyCancel(t, m) })
	// Only a released delivery lock lets a timer be dispatched between Prepare and here. The caller that waits is told;
	// what is remembered is what all replicas know.
	if dispatched && r.Code == OK && !sm.s.unchanged(t) {
		r.Answer = AnswerFiring
	}
	return r
}

func (sm *machine) applyCancel(t *target, m *logv1.Cancel) Result {
	s := sm.s
	if r := s.cancelDecided(t, m); r != nil {
		if !t.found {
			s.invalidateUndoCopies(t, s.revision+1)
		}
		return *r
	}
	var e *edit
	firing := m.Firing
	if s.table.profiles[t.record.profile].extra {
		e = s.edit(t)
		firing = firing || e.extra.OutRevision != 0
		sm.recordCancel(t, e)
	}
	r := sm.end(t, e, Cancelled, firing, life{})
	r.Answer = AnswerCancelled
	if firing {
		r.Answer = AnswerFiring
	}
	return r
}

// cancelDecided is the result of a cancel that changes nothing; nil if it does.
func (s *state) cancelDecided(t *target, m *logv1.Cancel) *Result {
	if t.found {
		return t.record.expect(m.ExpectedRevision)
	}
	it := s.knownEnd(t)
	switch {
	case it == nil:
		return &Result{Code: NotFound}
	case it.state == Dead || it.state == Expired:
		r := s.notPending(t)
		return &r
	}
	return &Result{Revision: it.revision, Answer: it.answer()}
}

// notPending is the answer to a change of a timer that is not there, or finished.
func (s *state) notPending(t *target) Result {
	it := s.knownEnd(t)
	if it == nil {
		return Result{Code: NotFound}
	}
	return Result{Code: NotPending, Revision: it.revision, State: it.state, Detail: it.state.String()}
}

// knownEndLevel is the feature level from which changes find an ended timer by its receipt or dead letter. From that
// level on refusals are remembered, so all replicas must give the same one.
const knownEndLevel = 4

// knownEnd says how a timer that is not pending has ended; nil if that is forgotten. It looks where Get looks, so that
// a cancel never says "not found" of a timer that Get shows.
func (s *state) knownEnd(t *target) *finishedItem {
	if s.level < knownEndLevel {
		return s.finishedItem(t)
	}
	it := s.finishedOrReceipt(t)
	if it != nil || s.dead == 0 {
		return it
	}
	letter := s.newestLetter(t.namespace, t.id)
	if letter == nil {
		return nil
	}
	return &finishedItem{state: Dead, revision: letter.Revision}
}

// answer is that of a Cancel that comes after the end.
func (it *finishedItem) answer() uint32 {
	switch {
	case it.state == Fired:
		return AnswerFired
	case it.firing:
		return AnswerFiring
	}
	return AnswerCancelled
}

// reschedule gives a timer another due time or, with m.Now, fires it by hand.
func (sm *machine) reschedule(c *command, m *logv1.Reschedule) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	if !m.Now {
		if r := sm.s.validDue(m.DueMs, m.IsDelay); r != nil {
			return *r
		}
	}
	return sm.once(c, func() Result { return sm.applyReschedule(c, m) })
}

func (sm *machine) applyReschedule(c *command, m *logv1.Reschedule) Result {
	s := sm.s
	t := s.findHash(c.namespace, c.id, c.hash)
	if !t.found {
		return s.notPending(&t)
	}
	if r := t.record.expect(m.ExpectedRevision); r != nil {
		return *r
	}
	e := s.edit(&t)
	var out Result
	sm.reportInFlight(&t, m.Firing, &out)
	if m.Now {
		return sm.fireNow(&t, e, c, m).withReport(out)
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
	e.resetAttempts()
	e.extra.OutRevision = 0
	s.updateTimeLeft(e)
	out.Warning = e.leaveExceptedDay(c.excepted, s.now())
	return sm.put(&t, e).withReport(out)
}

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

// fireAfterwards is fireNow for a recurring timer whose present run is due. A run that is sure to start later stands
// for the extra run. One that has started, or that the misfire policy may drop, does not.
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

// pause parks a timer; with m.Freeze, the time that it has left stands still too. The leader has written two things
// into the command. m.Firing says that a consumer may have the timer, whose token then stays valid (OutRevision).
// knownDue is the true due time, where that is not the stored one (read.go).
func (sm *machine) pause(t *target, c *command, m *logv1.Pause) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	return sm.once(c, func() Result { return sm.applyPause(t, m, c.knownDue) })
}

func (sm *machine) applyPause(t *target, m *logv1.Pause, knownDue *logv1.KnownDue) Result {
	s := sm.s
	if !t.found {
		return s.notPending(t)
	}
	if r := t.record.expect(m.ExpectedRevision); r != nil {
		return *r
	}
	e := s.edit(t)
	if e.extra.Paused && s.copyAt(t, t.record.revision).found { // the pause is the client's from now on
		return sm.put(t, e)
	}
	if e.extra.Paused {
		return Result{Revision: t.record.revision, Due: t.record.nextDue}
	}
	e.adoptDue(knownDue)
	e.extra.Paused = true
	e.extra.PausedMs = s.now()
	e.extra.Frozen = m.Freeze
	if m.Firing {
		e.extra.OutRevision = s.table.tokenRevision(&t.record)
	}
	s.updateTimeLeft(e)
	var out Result
	sm.reportInFlight(t, m.Firing, &out)
	return sm.put(t, e).withReport(out)
}

// resume arms a paused timer again. If a recurring timer has missed runs meanwhile, m.Next is where the leader has it
// go on.
func (sm *machine) resume(t *target, c *command, m *logv1.Resume) Result {
	if r := validChange(c); r != nil {
		return *r
	}
	return sm.once(c, func() Result { return sm.applyResume(t, m, c.excepted) })
}

func (sm *machine) applyResume(t *target, m *logv1.Resume, excepted *logv1.Excepted) Result {
	s := sm.s
	if !t.found {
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
	case !e.needsNoCatchUp(s.now()):
		n := m.Next
		if m.Revision != t.record.revision {
			n = nil // it was for what the timer was before
		}
		if r := s.checkNext(t, n); r != nil {
			return *r
		}
		sm.recordSkipped(t, e, n)
		s.markArmed(repeat, n.TickMs)
		repeat.ImportedBackoff = false // it is over, and the misfire policy may have dropped its run
		repeat.TickMs = n.TickMs
		repeat.BacklogMs = n.BacklogMs
		due = n.DueMs
		ended = n.Ended
	}
	if ended {
		return sm.end(t, e, Fired, false, life{})
	}
	var out Result
	sm.reportInFlight(t, false, &out)
	x.Paused = false
	x.PausedMs = 0
	x.Frozen = false
	x.LeftMs = 0
	x.OutRevision = 0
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
	return sm.put(t, e).withReport(out)
}

// exceptedLevel is the feature level of Command.excepted.
const exceptedLevel = 5

// leaveExceptedDay moves an edited timer on from a run that the leader has found on an excepted day (leader_calendar.go).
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
