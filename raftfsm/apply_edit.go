package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// What all commands are made of: a command finds its target, edits a copy, and puts that back or ends the timer. Each of
// these steps also pushes the op for the wheel and tells the observer.

// edit is a pending timer that a command is about to change.
type edit struct {
	record record
	body   body
	// extra is what few timers have, for the command to change. It is never nil.
	extra *logv1.Extra
	// profile is what it shares with others.
	profile profile
}

func (s *state) edit(t *target) *edit {
	e := &edit{record: t.record, body: s.table.body(&t.record), profile: s.table.profiles[t.record.profile]}
	e.extra = e.body.decodedExtra()
	if e.extra == nil {
		e.extra = &logv1.Extra{}
	}
	endRevision(e.extra)
	return e
}

// endRevision clears the fields that hold for only one revision of a timer.
func endRevision(x *logv1.Extra) {
	x.TokenRevision = 0
	if x.Touched != nil {
		x.Touched.SlackMs = 0
	}
}

// put writes the edited timer in the target's place, under a new revision.
func (sm *machine) put(t *target, e *edit) Result {
	sm.s.seal(e)
	return sm.change(t, &e.record, &e.body)
}

// putUnderToken is put for a timer that may be ready or in flight, and stays so: its token stays valid.
func (sm *machine) putUnderToken(t *target, e *edit) (revision uint64) {
	e.extra.TokenRevision = sm.s.table.tokenRevision(&t.record)
	sm.s.seal(e)
	return sm.rewrite(t, &e.record, &e.body).Revision
}

// seal ends an edit: the timer gets a new revision, and its record and body are ready to be written.
func (s *state) seal(e *edit) {
	e.record.revision = s.revise()
	e.body.extra = encodeExtra(e.extra)
	e.profile.mark(e.extra)
	e.record.profile = s.table.intern(s.seed, &e.profile)
}

// add puts a new timer in the target's place, also in that of one that finished. Its profile has been counted.
func (sm *machine) add(t *target, r *record, c *body) {
	if seq, ok := sm.s.findFinished(t); ok {
		sm.s.forgetFinished(seq)
	}
	sm.s.insert(t, r, c)
	sm.observer.timerAdded(t.slot, t.key())
	sm.arm(t.slot, r)
}

// addLike adds a timer that shares the target, policy, and content type of another. It is due at the time of its body.
func (sm *machine) addLike(t *target, like *edit, b *body, x *logv1.Extra, due int64) Result {
	s := sm.s
	p := s.table.profiles[like.record.profile]
	p.namespace = t.namespace
	p.mark(x)
	s.accepted++
	r := record{nextDue: due, accepted: s.accepted, revision: s.revise(), profile: s.table.intern(s.seed, &p)}
	sm.add(t, &r, b)
	return Result{Revision: r.revision, Due: r.nextDue}
}

// change puts a changed timer in the target's place. Its profile has been counted. A delivery of the timer as it was no
// longer counts.
func (sm *machine) change(t *target, r *record, c *body) Result {
	sm.observer.tokenEnded(t.slot)
	return sm.rewrite(t, r, c)
}

// rewrite is the part of change that leaves a delivery in flight alone.
func (sm *machine) rewrite(t *target, r *record, c *body) Result {
	sm.observer.timerChanging(*t)
	sm.s.replace(t, r, c)
	sm.arm(t.slot, r)
	return Result{Revision: r.revision, Due: r.nextDue}
}

// end takes a pending timer out of the table. The caller gives the last delivery in l, and the rest of the timer's life
// comes from e, which may be nil for a plain timer.
func (sm *machine) end(t *target, e *edit, how State, firing bool, l life) Result {
	if l.unanswered {
		sm.s.leaveStandIn(t, e)
	}
	if how != Dead { // it has the revision of its letter
		sm.s.revise()
	}
	if e != nil {
		l.fired = e.extra.Repeat.GetFired()
		l.failures = e.extra.Failures
		t.record.attempt = e.record.attempt
		l.deadRuns = e.extra.Repeat.GetDeadRuns()
		l.health = e.extra.Health
		l.firstCreated = e.extra.FirstCreatedMs
	}
	sm.s.finish(t, how, firing, l)
	sm.s.remove(t)
	sm.observer.timerRemoved(t.slot, t.key())
	sm.disarm(t.slot)
	sm.observer.timerEnded(t.slot, how)
	sm.s.invalidateUndoCopies(t, sm.s.revision) // last, since a copy may come from the store into the slot
	return Result{Revision: sm.s.revision}
}

// refile makes an edited record ready for the place of a target.
func (s *state) refile(t *target, e *edit, revision uint64) {
	s.accepted++
	e.body.id = t.id
	e.body.extra = encodeExtra(e.extra)
	e.profile.namespace = t.namespace
	e.profile.mark(e.extra)
	e.record.accepted = s.accepted
	e.record.revision = revision
	e.record.profile = s.table.intern(s.seed, &e.profile)
}

// accept gives the timer a new due time, and a new place in the order of acceptance.
func (s *state) accept(e *edit, due int64) {
	s.accepted++
	e.record.accepted = s.accepted
	e.record.nextDue = due
	e.body.due = due
}

// setDue makes the timer due at an instant. A frozen timer gets the time left that goes with it.
func (e *edit) setDue(due int64) {
	if e.extra.Frozen {
		e.extra.LeftMs = max(0, e.extra.LeftMs+due-e.record.nextDue)
	}
	e.record.nextDue, e.body.due = due, due
}

// dueBy is the due time of a record, or the one that the leader prepared for its revision.
func (r *record) dueBy(knownDue *logv1.KnownDue) int64 {
	if knownDue == nil || knownDue.Revision != r.revision {
		return r.nextDue
	}
	return knownDue.DueMs
}

// adoptDue gives an edited timer the due time that the leader prepared for it, if there is one.
func (e *edit) adoptDue(knownDue *logv1.KnownDue) {
	due := e.record.dueBy(knownDue)
	if due == e.record.nextDue {
		return
	}
	e.record.nextDue, e.body.due = due, due
	if e.extra.Local != nil {
		e.extra.Local.DueMs = due
	}
}

// resetAttempts forgets the failed attempts.
func (e *edit) resetAttempts() {
	e.record.attempt = 0
	e.body.lastError = ""
	e.extra.Failures = nil
	if r := e.extra.Repeat; r != nil {
		r.ImportedBackoff = false
	}
}

// updateTimeLeft notes how much time is left of a frozen timer, and does nothing for any other.
func (s *state) updateTimeLeft(e *edit) {
	if e.extra.Frozen {
		e.extra.LeftMs = max(0, e.record.nextDue-s.now())
	}
}

func (e *edit) lastFailure() *logv1.Failure {
	if n := len(e.extra.Failures); n > 0 {
		return e.extra.Failures[n-1]
	}
	return nil
}

func (e *edit) event() *logv1.Event { return eventOf(e.body.id, e.body.created, e.body.due, e.extra) }

func (e *edit) ownEvent() *logv1.Event {
	return ownEvent(e.body.id, e.body.created, e.body.due, e.extra.Repeat)
}

// keepEvent makes the present run of an edited timer the run that had an event before the edit.
func (s *state) keepEvent(e *edit, run *logv1.Event) {
	if s.level < EventLevel {
		return
	}
	// An extra run that needs no stored event leaves that of a moved run behind it alone.
	if kept := storedEvent(run, e.ownEvent()); kept != nil || e.extra.Repeat == nil {
		e.extra.Event = kept
	}
}

// moveEvent is keepEvent for a run to which a client has given a new time; begun says that it may have had an attempt.
//
// A run of a recurring timer that has not come, and is brought forward, cannot keep its event: the rule reaches its old
// time again. Nor can it take that of a time in the past, which an earlier run may have had. It counts as an extra run.
func (s *state) moveEvent(e *edit, run *logv1.Event, begun bool) {
	own := e.ownEvent()
	switch r := e.extra.Repeat; {
	case r == nil || begun || run.DueMs <= max(s.now(), own.DueMs):
		s.keepEvent(e, run)
	case own.DueMs <= s.now():
		own.Early = r.Fired + 1
		s.keepEvent(e, own)
	}
}

// hasMovedRun reports whether the present run of a recurring timer has come and a client has moved it to a later time.
func (e *edit) hasMovedRun(now int64) bool {
	kept := keptEvent(e.body.due, e.extra)
	return kept != nil && kept.DueMs <= now
}

// dropEvent is called before a recurring timer moves on to a tick. The event of a moved run outlasts an extra run
// before it.
func (e *edit) dropEvent(next int64) {
	tick := e.extra.Repeat.TickMs
	if kept := e.extra.Event; kept != nil && (next != tick || EventTime(kept) != tick) {
		e.extra.Event = nil
	}
}

// keepWebhookEvent lets the dead letter of a webhook say which run it was.
func (s *state) keepWebhookEvent(x *logv1.Extra, e *logv1.Event) {
	if s.level >= 1 && x.Webhook != "" {
		x.Event = e
	}
}
