package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A recurring timer forgets its failed attempts with each run, so it could fail for ever and look fine. Its Health
// outlasts the runs: the last success, the failures since, and what its Reporting asks for, which is a history of runs,
// a deadline and notices (cmd_notice.go). All of that changes in the entry that settles a delivery, so no failover can
// separate the two.
//
// A run that is a timer of its own counts for the health of its recurring timer, as long as that exists.

// ReportingLevel is the feature level of Reporting and Health.
const ReportingLevel = 4

// monitored is a timer whose health a command changes.
type monitored struct {
	*edit
	target target
	health *logv1.Health
}

// updateHealth changes the health for which the runs of an edited timer count, if any is kept. The caller writes its
// own edit; a parent is written here.
func (sm *machine) updateHealth(t *target, e *edit, change func(monitored)) {
	if sm.s.level < ReportingLevel || e.extra.RunOf != nil && sm.updateParentHealth(t, e.extra.RunOf, change) {
		return
	}
	if e.extra.Repeat != nil || e.extra.Reporting.GetKeepRuns() > 0 || e.hasDeadline() || e.notifies() || e.extra.AwaitsAnswer {
		change(e.monitored(t))
	}
}

// updateParentHealth changes the health of the recurring timer that a run comes from. It returns false if that has ended
// or was replaced.
func (sm *machine) updateParentHealth(run *target, runOf *logv1.RunOf, change func(monitored)) bool {
	parent := sm.s.find(run.namespace, runOf.Id)
	if !parent.found || sm.s.table.body(&parent.record).created != runOf.CreatedMs {
		return false
	}
	e := sm.s.edit(&parent)
	change(e.monitored(&parent))
	sm.putHealth(&parent, e)
	return true
}

func (e *edit) monitored(t *target) monitored {
	if e.extra.Health == nil {
		e.extra.Health = &logv1.Health{}
	}
	return monitored{edit: e, target: *t, health: e.extra.Health}
}

// putHealth writes a timer of which only the health has changed. Its delivery, and the undo of a job, stay valid.
func (sm *machine) putHealth(t *target, e *edit) {
	if e.extra.Paused {
		sm.put(t, e)
	} else {
		sm.putUnderToken(t, e)
	}
	if e.extra.Paused && sm.s.level < ownChangesLevel {
		sm.s.refreshPauseCopy(t)
	}
	sm.s.keepUndoable(t)
}

// markRunOf makes the settings of a recurring timer those of one of its runs, which has no history beyond itself.
func (s *state) markRunOf(settings *logv1.Extra, parent *target, e *edit) {
	if s.level < ReportingLevel {
		return
	}
	settings.RunOf = &logv1.RunOf{Id: parent.id, CreatedMs: e.body.created}
	if settings.Reporting != nil {
		settings.Reporting.KeepRuns = min(settings.Reporting.KeepRuns, 1)
	}
}

// recordSuccess is called when the present run of a timer was acked, or is completed ahead.
func (sm *machine) recordSuccess(t *target, e *edit, ack *logv1.Complete) {
	if ack.Ahead && sm.s.level >= answersLevel {
		sm.recordSent(t, e, ack)
		return
	}
	now := sm.s.now()
	sm.updateHealth(t, e, func(m monitored) {
		run := e.attemptedRun(runSucceeded, ack.HandedMs, now, ack.Note)
		run.Attempts++
		if ack.Ahead {
			run.Outcome = runSent
			run.StartedMs = now
			run.DurationMs = 0
		}
		sm.missIfLate(m)
		m.addRun(run)
		sm.noteSuccess(m, run)
	})
}

func (sm *machine) noteSuccess(m monitored, run *logv1.Run) {
	sm.raiseRecovered(m, run)
	m.health.LastSuccessMs = sm.s.now()
	m.health.FailuresInARow = 0
	m.health.AwaitedMs = 0
	m.health.Missed = nil
}

// recordFailure is called when an attempt has failed and was counted, and its run may have another.
func (sm *machine) recordFailure(t *target, e *edit) {
	sm.updateHealth(t, e, func(m monitored) {
		sm.raise(m, NoticeFailing, m.countFailure(e))
	})
}

// recordLastFailure is recordFailure for a run that becomes a dead letter.
func (sm *machine) recordLastFailure(t *target, e *edit) {
	sm.updateHealth(t, e, func(m monitored) {
		run := m.countFailure(e)
		m.addRun(run)
		m.await(run.DueMs)
		if m.extra.Repeat != nil { // a timer that fires once goes straight from healthy to dead
			sm.raise(m, NoticeFailing, run)
		}
		sm.raise(m, NoticeDead, run)
	})
}

// countFailure counts the last attempt of a timer, and returns its run.
func (m monitored) countFailure(failed *edit) *logv1.Run {
	run := failed.unsuccessfulRun(runFailed)
	m.noteFailure(failed.lastFailure().AtMs, cmp.Or(failed.body.lastError, run.Note))
	return run
}

func (m monitored) noteFailure(at int64, text string) {
	m.health.LastFailureMs = at
	m.health.LastFailureError = text
	m.health.FailuresInARow++
}

// FailureText is what a failed attempt said, or else how it failed.
func FailureText(failure *logv1.Failure) string {
	if failure.GetLapsed() {
		return cmp.Or(failure.Error, "no answer before the lease ended")
	}
	return failure.GetError()
}

// recordExpiry is called before a timer ends by its expiry.
func (sm *machine) recordExpiry(t *target, e *edit) {
	run := e.unsuccessfulRun(runExpired)
	tooLate := e.extra.LateLimitMs != 0 && (e.extra.ExpiryMs == 0 || sm.s.now() < e.extra.ExpiryMs)
	if tooLate {
		run = &logv1.Run{DueMs: run.DueMs, Outcome: runSkipped, Skipped: 1, SkipReason: uint32(SkipLate)}
	}
	sm.updateHealth(t, e, func(m monitored) {
		m.addRun(run)
		if m.edit == e {
			sm.missAtEnd(m, "the timer expired")
		}
	})
}

// recordCancel is called before a timer is cancelled.
func (sm *machine) recordCancel(t *target, e *edit) {
	if e.extra.Reporting.GetKeepRuns() == 0 || e.body.due > sm.s.now() {
		return
	}
	run := e.unsuccessfulRun(runCancelled)
	sm.updateHealth(t, e, func(m monitored) { m.addRun(run) })
}

// fitHealth brings the health of a timer in line with settings that have changed.
func (e *edit) fitHealth() {
	health := e.extra.Health
	if health == nil {
		return
	}
	e.trimRuns()
	if !e.hasDeadline() {
		health.AwaitedMs = 0
		health.ResumedMs = 0
		health.Missed = nil
	}
}

// validReporting checks what a client wants to know of a timer.
func validReporting(m *logv1.Schedule) *Result {
	r := m.Extra.Reporting
	switch {
	case m.Extra.Health != nil || m.Extra.RunOf != nil || m.Extra.Follows != nil:
		return invalid("extra", "it has fields that a schedule cannot set")
	case r.GetKeepRuns() > MaxKeepRuns:
		return invalid("keep_runs", "%d; 0 to %d are allowed", r.KeepRuns, MaxKeepRuns)
	case r.GetSucceedWithinMs() < 0 || r.GetSucceedWithinMs() > MaxAheadMillis:
		return invalid("succeed_within", "%d ms; 0 to %d are allowed", r.SucceedWithinMs, int64(MaxAheadMillis))
	case r.GetNotify().GetQueue() == "":
		return nil
	case !CanNotify(m):
		return invalid("id", "it leaves no room for the IDs of its notices")
	}
	return validTarget(r.Notify.Queue, r.Notify.Webhook)
}

// The history of a timer is part of its record, so snapshots, splits and backups carry it as they do the timer. It grows
// without a client's call that a quota could refuse. The timer therefore counts its full size from the start.

// Values of Run.outcome, as in carillon.v1.
const (
	runSucceeded = 1
	runFailed    = 2
	runSkipped   = 3
	runExpired   = 4
	runCancelled = 5
	runSent      = 6
)

// SkipReason says why due times were not fired. The numbers are in the log.
type SkipReason uint32

// The reasons. The first four are those that logv1.Skipped counts.
const (
	SkipOverlap SkipReason = iota + 1
	SkipMisfire
	SkipMerged
	SkipLate
	// SkipPaused is for those that passed while the timer was paused.
	SkipPaused
	// SkipExcepted is for those on a day that the rule leaves out.
	SkipExcepted
)

// attemptedRun is the present run of a timer, with the times and the note of its last attempt.
func (e *edit) attemptedRun(outcome uint32, dispatched, ended int64, note string) *logv1.Run {
	run := &logv1.Run{
		DueMs:     e.body.due,
		StartedMs: dispatched,
		Attempts:  e.record.attempt,
		Outcome:   outcome,
		Note:      cutError(note, MaxNoteBytes),
	}
	if dispatched != 0 {
		run.DurationMs = max(0, ended-dispatched)
	}
	return run
}

// unsuccessfulRun is the present run of a timer, with its last failed attempt if it has had any.
func (e *edit) unsuccessfulRun(outcome uint32) *logv1.Run {
	last := e.lastFailure()
	return e.attemptedRun(outcome, last.GetHandedMs(), last.GetAtMs(), FailureText(last))
}

// addRun puts a run that has ended into the history, if the timer keeps one.
func (m monitored) addRun(run *logv1.Run) {
	m.health.Runs = append(m.health.Runs, run)
	m.trimRuns()
}

func (e *edit) trimRuns() {
	health := e.extra.Health
	if excess := len(health.Runs) - int(e.extra.Reporting.GetKeepRuns()); excess > 0 {
		health.Runs = health.Runs[excess:]
	}
}

// recordSkippedRuns adds what the leader has found skipped (leader_calendar.go) to the history of a recurring timer.
func (sm *machine) recordSkippedRuns(t *target, e *edit, n *logv1.Next) {
	if e.extra.Reporting.GetKeepRuns() == 0 {
		return
	}
	m := e.monitored(t)
	for _, run := range n.GetSkippedRuns() {
		m.addRun(run)
	}
	if e.extra.Repeat.Except != "" {
		m.health.ExceptedUntilMs = sm.s.now()
	}
}

// A timer with succeed_within is missed if no run succeeds that long after a due time. Nothing need happen to it
// meanwhile: without workers it only waits. So the leader watches the deadlines (read_deadlines.go), and proposes a
// Miss with the reason that it sees. The timer stays missed, and has no deadline, until a run succeeds.

func (e *edit) hasDeadline() bool { return e.extra.Reporting.GetSucceedWithinMs() > 0 }

// await keeps the deadline of a due time that a recurring timer moves on from without a success.
func (m monitored) await(due int64) {
	if m.hasDeadline() && m.extra.Repeat != nil && m.health.AwaitedMs == 0 {
		m.health.AwaitedMs = due
	}
}

// recordAdvance is called before a recurring timer moves on from due times that it has not delivered. Those that were
// skipped, or become timers, still wait for a success. One on a holiday does not, nor one that was skipped because
// the timer was away when it was due.
func (sm *machine) recordAdvance(t *target, e *edit, m *logv1.Advance) {
	if !e.hasDeadline() || m.Next.Skipped == nil && len(m.SpawnMs) == 0 {
		return
	}
	timer := e.monitored(t)
	if sm.s.level >= recoveryLevel && len(m.SpawnMs) == 0 && e.body.due < timer.health.ResumedMs {
		return
	}
	timer.await(e.body.due)
	if len(m.SpawnMs) == 0 && !e.continues(m.Next) {
		sm.missAtEnd(timer, "its last run was skipped")
	}
}

// recordResume lets the deadline of a timer count from now: what was due during a pause could not succeed.
func (sm *machine) recordResume(t *target, e *edit) {
	if e.hasDeadline() {
		health := e.monitored(t).health
		health.AwaitedMs, health.ResumedMs = 0, sm.s.now()
	}
}

// recoveryLevel is the feature level from which an undo, a merge and a restore count as a resume for the deadline, and
// take the receipt of the timer away. From that level on a merge also knows what has become of a dead letter.
const recoveryLevel = 5

// recordReturn is recordResume for a timer that an undo or a backup brings back, perhaps long after its due time.
func (sm *machine) recordReturn(t *target, e *edit) {
	if sm.s.level >= recoveryLevel && e.extra.Dead == nil {
		sm.recordResume(t, e)
	}
}

// miss applies a Miss.
func (sm *machine) miss(t *target, m *logv1.Miss) Result {
	if standIn := sm.s.standInOf(t); standIn.found && sm.s.hasPassed(&standIn, m) {
		return sm.missStandIn(t, &standIn, m.Reason)
	}
	if !t.found {
		return *stale(t)
	}
	if !sm.s.hasPassed(t, m) {
		return Result{Code: StaleToken, Revision: t.record.revision, Detail: "it has no such deadline"}
	}
	e := sm.s.edit(t)
	sm.markMissed(e.monitored(t), m.Reason)
	sm.putHealth(t, e)
	return Result{Revision: e.record.revision}
}

// hasPassed reports whether a record has the deadline which a Miss is about, and that deadline has passed.
func (s *state) hasPassed(t *target, m *logv1.Miss) bool {
	d, open := s.deadlineOf(&t.record)
	return open && d.since == m.SinceMs && s.now() >= d.at
}

// missIfLate is called before a success is recorded. It may come after the deadline and before any leader has proposed a
// Miss, as after an outage of the cluster.
func (sm *machine) missIfLate(m monitored) {
	if d, open := sm.s.deadlineOf(&m.target.record); open && sm.s.now() > d.at {
		sm.markMissed(m, "the run succeeded too late")
	}
}

// missAtEnd is called before a timer ends with a run that was due and has not succeeded. It does not wait for the
// deadline, because nothing would be left to miss it.
func (sm *machine) missAtEnd(m monitored, reason string) {
	if d, open := sm.s.deadlineOf(&m.target.record); open && d.since <= sm.s.now() {
		sm.markMissed(m, reason)
	}
}

func (sm *machine) markMissed(m monitored, reason string) {
	due := cmp.Or(m.health.AwaitedMs, m.body.due)
	m.health.Missed = &logv1.Missed{DueMs: due, AtMs: sm.s.now(), Reason: cutError(reason, maxReasonBytes)}
	sm.raise(m, NoticeMissed, &logv1.Run{DueMs: due, Attempts: m.record.attempt})
}

// maxReasonBytes bounds the reason for which a timer is missed. It has room for a note and for what holds the timer.
const maxReasonBytes = 512
