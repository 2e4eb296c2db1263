package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// The history of a timer is part of its record, so snapshots, splits and backups carry it as they do the timer. It grows
// without a client's call that a quota could refuse. The timer therefore counts its full size from the start.

const (
	// MaxKeepRuns bounds the history of a timer, and MaxNoteBytes the note of a run.
	MaxKeepRuns  = 100
	MaxNoteBytes = 200
	// RunBytes is what each run that a timer may keep counts against its namespace's limit of bytes.
	RunBytes = 256
)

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

// recordSkippedRuns adds what the leader has found skipped (leader_history.go) to the history of a recurring timer.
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
