package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A Schedule creates a timer, or replaces, keeps or touches the one that has its ID. For an apply see cmd_declare.go.

// Values of Schedule.if_exists.
const (
	ifExistsFail    = 0
	ifExistsReplace = 1
	ifExistsKeep    = 2
)

// schedule applies a Schedule. It writes its result in place and does without once: a Result is large, and this is the
// most frequent command.
func (sm *machine) schedule(c *command, m *logv1.Schedule, r *Result) {
	if refused := sm.s.refuseSchedule(c, m); refused != nil {
		*r = *refused
		return
	}
	if !sm.s.replayResult(c, r) {
		sm.applySchedule(c, m, r)
		sm.s.rememberResult(c, r)
	}
}

// applySchedule applies a Schedule that is valid and is no repetition of an earlier request.
func (sm *machine) applySchedule(c *command, m *logv1.Schedule, result *Result) {
	s := sm.s
	t := target{namespace: c.namespace, id: c.id, hash: c.hash}
	s.lookUp(&t)
	switch r := scheduleDecided(&t, m); {
	case m.Touch != nil:
		*result = sm.touch(&t, c, m)
	case m.Apply != nil:
		*result = sm.declare(&t, c, m)
	case r != nil:
		*result = *r
		if r.Code == OK { // the timer is kept
			result.Due = t.record.dueBy(c.knownDue)
		}
	default:
		if t.found {
			sm.reportInFlight(&t, m.Firing, result)
		}
		if m.Imported != nil {
			s.setImportedState(m)
		}
		result.Revision = sm.create(&t, c, m)
		result.Due = m.DueMs
		result.Warning = firstRunWarning(m)
	}
}

// scheduleDecided is the result of a schedule that changes nothing; nil if it does.
func scheduleDecided(t *target, m *logv1.Schedule) *Result {
	old := &t.record
	switch {
	case !t.found && m.ExpectedRevision != 0:
		return &Result{Code: RevisionMismatch, Detail: revisionText(0)}
	case !t.found:
		return nil
	case m.ExpectedRevision != 0 && m.ExpectedRevision != old.revision:
		return &Result{Code: RevisionMismatch, Revision: old.revision, Detail: revisionText(old.revision)}
	case m.IfExists == ifExistsKeep:
		return &Result{Revision: old.revision, Due: old.nextDue, Answer: AnswerKept}
	case m.IfExists == ifExistsFail:
		return &Result{Code: AlreadyExists, Revision: old.revision, Detail: revisionText(old.revision)}
	}
	return nil
}

// create puts the timer of a schedule in the target's place, and returns its revision.
func (sm *machine) create(t *target, c *command, m *logv1.Schedule) uint64 {
	if t.found {
		sm.s.inheritNotices(t, m)
	}
	var r record
	var b body
	sm.recordOf(c, m, &r, &b)
	if t.found {
		sm.change(t, &r, &b)
	} else {
		sm.add(t, &r, &b)
	}
	return r.revision
}

// recordOf fills in the two parts of a new timer.
func (sm *machine) recordOf(c *command, m *logv1.Schedule, r *record, b *body) {
	s := sm.s
	s.accepted++
	r.nextDue = m.DueMs
	r.accepted = s.accepted
	r.revision = s.revise()
	r.profile = s.profileOf(c.namespace, m)
	b.id = c.id
	b.due = m.DueMs
	b.created = s.now()
	b.payload = m.Payload
	b.extra = encodeExtra(m.Extra)
	b.headers, b.labels = s.encodePairs(m)
}

// firstRunWarning is for a schedule that creates its timer.
func firstRunWarning(m *logv1.Schedule) Warning {
	if m.Extra.GetRepeat().GetArmed().GetChosenMs() != 0 {
		return WarnExcepted
	}
	return 0
}

// A schedule that is repeated is prepared anew, so its due time may now lie after its expiry or its end. It must get
// its first answer all the same.

// outlivedLevel is the feature level from which such a schedule gets its first answer.
const outlivedLevel = 4

// outlived reports whether a prepared schedule has no due time before its expiry or its end.
func outlived(m *logv1.Schedule) bool {
	expiry, r := m.Extra.GetExpiryMs(), m.Extra.GetRepeat()
	return m.First || expiry != 0 && expiry <= m.DueMs || r.GetHasEnd() && r.EndMs < r.TickMs
}

// refuseSchedule is validSchedule for a schedule that may be a repetition. If it returns nil for one that is outlived,
// the answer is remembered.
func (s *state) refuseSchedule(c *command, m *logv1.Schedule) *Result {
	refused := s.validSchedule(c, m)
	if refused != nil && s.level >= outlivedLevel && outlived(m) && len(c.requestID) > 0 {
		if _, ok := s.findRequest(c.requestKey()); ok {
			return nil
		}
	}
	return refused
}

// An exported timer is more than its settings: it may be paused or frozen, have a touch's bound, have its place in a
// window, back off, have counted runs, and be amid a run whose deduplication key a consumer knows. No series of ordinary
// commands rebuilds all of that, and the timer could fire between two of them. A Schedule therefore carries the state
// (logv1.Imported), and the timer is created with it.

// validImported checks the state that a schedule carries.
func (s *state) validImported(m *logv1.Schedule) *Result {
	in, repeat := m.Imported, m.Extra.GetRepeat()
	switch {
	case m.Touch != nil || m.Apply != nil:
		return invalid("imported", "not in a touch or an apply")
	case in.Frozen && !in.Paused, !in.Frozen && in.LeftMs != 0, in.LeftMs < 0, in.LeftMs > MaxAheadMillis+1:
		return invalid("imported.time_left", "%d ms; 0 to %d are allowed, for a paused timer", in.LeftMs, int64(MaxAheadMillis))
	case in.BoundMs != 0 && (repeat != nil || in.BoundMs < minDueMillis || in.BoundMs > maxDueMillis):
		return invalid("imported.bound", "%d; the years 1 to 9999 are allowed, for a timer that fires once", in.BoundMs)
	case in.Fired < 0 || in.DeadRuns < 0 || in.DeadRuns > in.Fired, repeat.GetMaxCount() > 0 && in.Fired >= repeat.MaxCount:
		return invalid("imported.fired", "%d runs, %d of them dead; fewer than max_count are allowed", in.Fired, in.DeadRuns)
	case in.Backoff && repeat == nil:
		return invalid("imported.backoff", "only with a repeat")
	case len(in.Event.GetId()) > MaxIDBytes:
		return invalid("imported.origin.id", "%d bytes; at most %d are allowed", len(in.Event.Id), MaxIDBytes)
	case !in.Placed:
		return nil
	case in.TickMs < minDueMillis || in.TickMs > maxDueMillis:
		return invalid("imported.rule_due", "%d is not in the years 1 to 9999", in.TickMs)
	}
	return s.validDue(in.DueMs, false)
}

// setImportedState writes the state that a schedule carries into the timer that it is about to create.
func (s *state) setImportedState(m *logv1.Schedule) {
	in := m.Imported
	m.Extra = cmp.Or(m.Extra, &logv1.Extra{})
	x := m.Extra
	if in.Placed {
		m.DueMs = in.DueMs
	}
	if in.Paused {
		x.Paused, x.PausedMs = true, s.now()
		x.Frozen, x.LeftMs = in.Frozen, in.LeftMs
	}
	if in.BoundMs != 0 {
		x.Touched = &logv1.Touched{BoundMs: in.BoundMs, AtMs: s.now(), FirstMs: s.now()}
	}
	if x.Repeat != nil {
		s.setImportedRuns(x.Repeat, in)
	}
	if run := in.Event; run != nil {
		run.Id = cmp.Or(run.Id, m.Id)
		x.Event = storedEvent(run, ownEvent(m.Id, s.now(), m.DueMs, x.Repeat))
	}
}

// setImportedRuns is the part of setImportedState for a recurring timer.
func (s *state) setImportedRuns(r *logv1.Repeat, in *logv1.Imported) {
	if in.Placed {
		r.TickMs = in.TickMs
	}
	r.Fired, r.DeadRuns = in.Fired, in.DeadRuns
	r.ImportedBackoff = in.Backoff
	if in.Skipped != nil {
		r.Skipped = in.Skipped
		r.Skipped.LastMs = s.now()
	}
}

// A touch that is written makes the timer due a slack later than it asks. Touches that stay within that are only
// remembered by the leader, which fires by the last of them (leader_touch.go). Whoever has just the log, be it a new
// leader or a backup, fires late by the slack at most, and never early.

// capAtBound is the due time that a touch gets, and its answer.
func capAtBound(due, bound int64) (int64, uint32) {
	if bound != 0 && due >= bound {
		return bound, AnswerAtBound
	}
	return due, AnswerMoved
}

// touch applies a touch that the leader has written into the log.
func (sm *machine) touch(t *target, c *command, m *logv1.Schedule) Result {
	if !t.found {
		if end := sm.s.finishedItem(t); end != nil && (end.state == Fired || end.state == Dead) {
			return sm.touchFirst(t, c, m, AnswerFiredBefore)
		}
		return sm.touchFirst(t, c, m, AnswerMade)
	}
	e := sm.s.edit(t)
	switch {
	case e.extra.Repeat != nil:
		return *invalid("id", "the timer repeats; only one that fires once can be touched")
	case m.OutRevision == sm.s.table.tokenRevision(&t.record):
		return sm.touchFirst(t, c, m, AnswerFiredBefore)
	case !m.Touch.KeepFirst:
		sm.s.adopt(e, m)
	case e.extra.ExpiryMs != 0:
		return *invalid("keep_first", "the timer has an expiry, which a touch cannot keep")
	}
	written, due, answer := writtenTouch(m, e.extra.Touched)
	if t.record.attempt > 0 { // what has failed comes with the next firing
		written, due, _ = writtenTouch(m, nil)
		answer = AnswerFiredBefore
		e.resetAttempts()
	}
	if e.extra.Paused {
		written.SlackMs = 0
	}
	e.extra.Touched = written
	e.extra.Local = nil
	e.extra.Event = nil
	e.extra.OutRevision = 0
	sm.s.accept(e, due+written.SlackMs)
	sm.s.updateTimeLeft(e)
	return Result{Revision: sm.put(t, e).Revision, Due: due, Answer: answer}
}

// touchFirst creates the timer of a touch, or replaces one that is being delivered.
func (sm *machine) touchFirst(t *target, c *command, m *logv1.Schedule, answer uint32) Result {
	written, due, _ := writtenTouch(m, nil)
	m.Extra = cmp.Or(m.Extra, &logv1.Extra{})
	m.Extra.Touched, m.DueMs = written, due+written.SlackMs
	return Result{Revision: sm.create(t, c, m), Due: due, Answer: answer}
}

// writtenTouch is what is kept of a touch; before is what was kept of the previous touch, or nil.
func writtenTouch(m *logv1.Schedule, before *logv1.Touched) (written *logv1.Touched, due int64, answer uint32) {
	bound, first := before.GetBoundMs(), cmp.Or(before.GetFirstMs(), m.Touch.AtMs)
	if bound == 0 && m.Touch.MaxWaitMs > 0 {
		bound = first + m.Touch.MaxWaitMs
	}
	due, answer = capAtBound(m.DueMs, bound)
	latest, _ := capAtBound(due+m.Touch.SlackMs, bound)
	return &logv1.Touched{BoundMs: bound, SlackMs: latest - due, AtMs: m.Touch.AtMs, FirstMs: first}, due, answer
}
