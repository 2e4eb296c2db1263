package raftfsm

import (
	"strconv"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An Advance moves a timer without a delivery, to times that the leader has computed: past runs that were missed or become
// timers of their own, to a corrected due time, or to the run that a changed calendar or clock calls for.

// advance moves a recurring timer on from due times that were missed, or that become timers of their own.
func (sm *machine) advance(t *target, m *logv1.Advance) Result {
	s := sm.s
	if r := sm.s.checkUnchanged(t, m.Revision, m.Attempt); r != nil {
		return *r
	}
	if m.Rearm != nil {
		return sm.applyRearm(t, m.Rearm)
	}
	e := s.edit(t)
	if e.extra.Repeat == nil && !e.extra.Paused && m.Next != nil && s.table.header(&t.record).leeway() > 0 {
		return sm.correctDue(t, e, m.Next)
	}
	if e.extra.Repeat == nil || e.extra.Paused {
		return *stale(t)
	}
	n, spawn := m.Next, m.SpawnMs
	if r := s.checkNext(t, n); r != nil {
		return *r
	}
	if r := e.validSpawn(t.id, spawn); r != nil {
		return *r
	}
	sm.recordSkipped(t, e, n)
	sm.recordAdvance(t, e, m)
	n = s.withExtraRun(e, n)
	repeat := e.extra.Repeat
	if repeat.MaxCount > 0 {
		spawn = spawn[:min(int64(len(spawn)), max(0, repeat.MaxCount-repeat.Fired))]
	}
	present := e.event()
	repeat.Fired += int64(len(spawn))
	for _, due := range spawn {
		run := present
		if due != EventTime(present) {
			run = &logv1.Event{Id: t.id, CreatedMs: e.body.created, DueMs: due}
		}
		sm.spawn(t, e, run, n)
	}
	return sm.moveToNextRun(t, e, n, life{})
}

// correctDue gives a touched or local-time timer the true due time that the leader has found.
func (sm *machine) correctDue(t *target, e *edit, n *logv1.Next) Result {
	if r := validNext(n); r != nil {
		return *r
	}
	e.record.nextDue, e.body.due = n.DueMs, n.DueMs
	if e.extra.Local != nil {
		e.extra.Local.DueMs = n.DueMs
	}
	return sm.put(t, e)
}

// validSpawn checks which due times become timers.
func (e *edit) validSpawn(id string, spawn []int64) *Result {
	if len(spawn) == 0 {
		return nil
	}
	if e.extra.Repeat.Overlap != overlapAllow {
		return invalid("spawn", "the overlap policy is %d", e.extra.Repeat.Overlap)
	}
	if len(spawn) > MaxCatchUp {
		return invalid("spawn", "%d due times; at most %d are allowed", len(spawn), MaxCatchUp)
	}
	for _, due := range spawn {
		if due < minDueMillis || due > maxDueMillis {
			return invalid("spawn", "%d is not in the years 1 to 9999", due)
		}
	}
	return nil
}

// spawn makes a timer of one run, unless that has one already. n is where the recurring timer goes on.
func (sm *machine) spawn(parent *target, e *edit, run *logv1.Event, n *logv1.Next) {
	s, due := sm.s, EventTime(run)
	t, free := s.placeForRun(parent, run)
	if !free {
		return
	}
	x := e.body.settings()
	if s.level >= EventLevel { // the run may become a timer a second time, after a restore
		x.Event = storedEvent(run, ownEvent(t.id, s.now(), due, nil))
	}
	x.WindowMs = 0 // it is used up
	s.markRunOf(x, parent, e)
	if !e.continues(n) {
		x.RunOf = nil // the recurring timer ends, so its last runs have a health and a deadline of their own
	}
	if limit := lateLimit(e.extra.Repeat); limit > 0 && s.level >= recurringLevel && !e.firedByHand() {
		// The run may still wait for a consumer, so the misfire policy goes with it. Its place in the window is no
		// lateness.
		x.LateLimitMs = limit + e.body.due - e.extra.Repeat.TickMs
	}
	b := e.body
	b.id = t.id
	b.due = due
	b.created = s.now()
	b.lastError = ""
	b.extra = encodeExtra(x)
	sm.addLike(&t, e, &b, x, due)
}

// placeForRun finds the ID under which a run becomes a timer; it is not free if the run is that timer already.
//
// Another timer may have the run's usual ID: a client's own, or a run of the recurring timer whose ID differs only in
// its braces. The due time then gets leading zeros, so that it reads as the same number. If the ID has no room for
// them, a later time stands in.
func (s *state) placeForRun(parent *target, run *logv1.Event) (t target, free bool) {
	prefix, ok := RunIDPrefix(parent.id)
	if !ok {
		return target{}, false // the schedule was checked with the longest
	}
	due := EventTime(run)
	for taken := 0; ; taken++ {
		id := prefix + strings.Repeat("0", taken) + strconv.FormatInt(due, 10)
		if len(id) > MaxIDBytes {
			id = prefix + strconv.FormatInt(due+int64(taken), 10)
		}
		t = s.find(parent.namespace, id)
		if !t.found || s.level < EventLevel || sameRun(s.edit(&t).event(), run) {
			return t, !t.found
		}
	}
}

// recordSkipped notes the due times of a recurring timer that are not fired.
func (sm *machine) recordSkipped(t *target, e *edit, n *logv1.Next) {
	sm.recordSkippedRuns(t, e, n)
	k := n.GetSkipped()
	if k == nil {
		return
	}
	sum := e.extra.Repeat.GetSkipped()
	e.extra.Repeat.Skipped = &logv1.Skipped{
		Overlap: sum.GetOverlap() + k.Overlap, Misfire: sum.GetMisfire() + k.Misfire, Merged: sum.GetMerged() + k.Merged,
		Late: sum.GetLate() + k.Late, LastMs: sm.s.now(),
	}
	sm.observer.runsSkipped(k)
}

// needsNoCatchUp reports whether the due time of a recurring timer can stay as it is: it is still to come, or has been
// decided about.
func (e *edit) needsNoCatchUp(now int64) bool {
	r := e.extra.Repeat
	return e.body.due < r.TickMs || e.body.due > now || inBacklog(r, r.TickMs)
}

// inBacklog reports whether a due time was missed and is to be fired all the same. A backlog of 0 is none: it does not
// reach back before 1970.
func inBacklog(r *logv1.Repeat, due int64) bool { return r.BacklogMs != 0 && due <= r.BacklogMs }

// onTimeMillis is how late a due time may be under misfire none, unless it has a bound of its own. It equals the
// constant in shard/rules.go.
const onTimeMillis = 1000

// lateLimit is how late a run may be taken up, in milliseconds; 0 means any lateness.
func lateLimit(r *logv1.Repeat) int64 {
	if r.MaxLateMs == 0 && r.Misfire == misfireNone {
		return onTimeMillis
	}
	return r.MaxLateMs
}

// applyRearm gives a timer the times that the leader has computed.
func (sm *machine) applyRearm(t *target, m *logv1.Rearm) Result {
	e := sm.s.edit(t)
	if refused := sm.s.setRearmedTimes(t, e, m); refused != nil {
		return *refused
	}
	return sm.put(t, e)
}

// setRearmedTimes writes the leader's times into the edit of a target. It changes nothing if they are for another revision.
func (s *state) setRearmedTimes(t *target, e *edit, m *logv1.Rearm) (refused *Result) {
	if m.Revision != t.record.revision || (m.Repeat == nil) != (e.extra.Repeat == nil) {
		return stale(t)
	}
	if r := validNext(&logv1.Next{TickMs: m.DueMs, DueMs: m.NextDueMs}); r != nil {
		return r
	}
	run, busy := e.event(), e.extra.Repeat != nil && e.isBusy()
	e.extra.Repeat, e.extra.LeftMs = m.Repeat, m.LeftMs
	e.body.due, e.record.nextDue = m.DueMs, m.NextDueMs
	if busy {
		s.keepEvent(e, run)
	}
	if failure := e.lastFailure(); failure != nil {
		failure.AtMs = min(failure.AtMs, s.now()) // so the back-off is corrected only once
	}
	return nil
}

// armedAt marks a run as the first that the rule has after an instant.
func armedAt(tick, after int64) *logv1.Armed {
	return &logv1.Armed{TickMs: tick, AfterMs: min(after, tick-1)}
}

// markArmed is called before a recurring timer moves on to a tick that the leader has computed by the rule. After a run
// fired by hand the tick stays, and so does its mark.
func (s *state) markArmed(r *logv1.Repeat, tick int64) {
	if s.level >= recurringLevel && tick != r.TickMs {
		r.Armed = armedAt(tick, max(s.now(), r.TickMs))
	}
}

// markResumed is called when a frozen timer has been resumed. Its next run is the client's choice, so it is never moved
// to a run of the rule. But it was counted from the leader's clock, and must be counted again if that clock was ahead.
func (s *state) markResumed(r *logv1.Repeat) {
	if s.level >= recurringLevel {
		r.Armed = resumedAt(r.TickMs, s.now())
	}
}

// resumedAt marks a run as the one that a frozen timer got when it was resumed at an instant.
func resumedAt(tick, now int64) *logv1.Armed {
	return &logv1.Armed{TickMs: tick, AfterMs: now, ChosenMs: tick}
}

// armedOf is the mark of the next run; nil if a client has moved that run.
func armedOf(r *logv1.Repeat) *logv1.Armed {
	if r.Armed == nil || r.Armed.TickMs != r.TickMs {
		return nil
	}
	return r.Armed
}
