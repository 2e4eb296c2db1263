package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A recurring timer forgets its failed attempts with each run, so it could fail for ever and look fine. Its Health
// outlasts the runs: the last success, the failures since, and what its Reporting asks for, which is a history of runs
// (cmd_history.go), a deadline (cmd_miss.go) and notices (cmd_notice.go). All of that changes in the entry that settles
// a delivery, so no failover can separate the two.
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
	if !parent.pending || sm.s.table.body(&parent.record).created != runOf.CreatedMs {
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
			run.Outcome, run.StartedMs, run.DurationMs = runSent, now, 0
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
		health.AwaitedMs, health.ResumedMs, health.Missed = 0, 0, nil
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
