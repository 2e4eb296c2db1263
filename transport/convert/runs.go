package convert

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// This file shows clients how the runs of a timer have gone.

// recentOutcomes is how many outcomes a TimerStatus has.
const recentOutcomes = 20

// maxExceptInNote is how much of a rule's except the note of a holiday quotes.
const maxExceptInNote = 100

// unknownOutcome is said of an at-most-once run without an answer.
const unknownOutcome = "outcome unknown: it was sent at most once, and no answer is recorded"

// skipNotes are the notes of skipped runs.
var skipNotes = map[raftfsm.SkipReason]string{
	raftfsm.SkipOverlap:  "overlap: the run before had not ended",
	raftfsm.SkipMisfire:  "misfire: nobody took it in time, and the misfire policy is none",
	raftfsm.SkipMerged:   "misfire: nobody took it in time, and a later run was fired in its place",
	raftfsm.SkipLate:     "late: nobody took it within the maximum lateness",
	raftfsm.SkipPaused:   "paused: the timer was paused",
	raftfsm.SkipExcepted: "except: its day is left out",
}

// fillHealth adds what is known of the successes and failures of a timer.
func fillHealth(status *carillonv1.TimerStatus, s raftfsm.Status) {
	record := s.Record
	health := record.Extra.GetHealth()
	if health == nil && record.Attempt == 0 {
		return
	}
	status.FailuresInARow = health.GetFailuresInARow()
	status.LastSuccess = timestampIfSet(health.GetLastSuccessMs())
	status.LastFailure = timestampIfSet(health.GetLastFailureMs())
	status.LastFailureError = health.GetLastFailureError()
	if last := lastFailure(record); last != nil && last.AtMs > health.GetLastFailureMs() { // no health is kept of its attempts
		status.LastFailure = Timestamp(last.AtMs)
		status.LastFailureError = raftfsm.FailureText(last)
		if s.State != raftfsm.Fired {
			status.FailuresInARow = int64(record.Attempt)
		}
	}
	runs := endedRuns(health)
	for _, run := range runs[:min(len(runs), recentOutcomes)] {
		status.RecentOutcomes = append(status.RecentOutcomes, carillonv1.RunOutcome(run.Outcome))
	}
	if s.State != raftfsm.Pending && s.State != raftfsm.Firing {
		return
	}
	status.Retrying = record.Attempt > 0
	status.Failing = status.Retrying || status.FailuresInARow > 0
	if missed := health.GetMissed(); missed != nil {
		status.Missed = &carillonv1.Missed{Due: Timestamp(missed.DueMs), At: Timestamp(missed.AtMs), Reason: missed.Reason}
	}
}

func lastFailure(record *raftfsm.Record) *logv1.Failure {
	failures := record.Extra.GetFailures()
	if len(failures) == 0 {
		return nil
	}
	return failures[len(failures)-1]
}

func timestampIfSet(millis int64) *timestamppb.Timestamp {
	if millis == 0 {
		return nil
	}
	return Timestamp(millis)
}

// endedRuns returns the history, the latest due time first. Runs that overlap may have ended in another order.
func endedRuns(health *logv1.Health) []*logv1.Run {
	runs := slices.Clone(health.GetRuns())
	slices.Reverse(runs)
	slices.SortStableFunc(runs, func(a, b *logv1.Run) int { return cmp.Compare(b.DueMs, a.DueMs) })
	return runs
}

// Runs returns the runs of a timer at an instant in Unix milliseconds: those that have not ended, then its history.
// separate are its runs that are pending as timers of their own, the oldest first.
func Runs(s raftfsm.Status, separate []raftfsm.Status, now int64) []*carillonv1.Run {
	var runs []*carillonv1.Run
	for _, timer := range slices.Backward(append(separate, s)) {
		if present := presentRun(timer, now); present != nil {
			runs = append(runs, present)
		}
	}
	for _, ended := range endedRuns(s.Record.Extra.GetHealth()) {
		run := &carillonv1.Run{
			Due:      Timestamp(ended.DueMs),
			Attempts: int32(ended.Attempts),
			Outcome:  carillonv1.RunOutcome(ended.Outcome),
			Note:     noteOf(ended, s.Record.Extra.GetRepeat()),
			Count:    max(1, ended.Skipped),
		}
		setLastAttempt(run, ended.StartedMs, ended.StartedMs+ended.DurationMs)
		runs = append(runs, run)
	}
	return runs
}

// noteOf is the consumer's note, or why there was no consumer. rule may be nil.
func noteOf(run *logv1.Run, rule *logv1.Repeat) string {
	reason := raftfsm.SkipReason(run.SkipReason)
	switch {
	case reason == raftfsm.SkipExcepted && rule.GetExcept() != "":
		return skipNotes[reason] + " (" + apierr.Truncate(rule.Except, maxExceptInNote) + ")"
	case carillonv1.RunOutcome(run.Outcome) == carillonv1.RunOutcome_RUN_OUTCOME_SENT:
		return unknownOutcome
	case reason != 0:
		return skipNotes[reason]
	case run.Attempts == 0 && carillonv1.RunOutcome(run.Outcome) == carillonv1.RunOutcome_RUN_OUTCOME_EXPIRED:
		return "nobody acked it before its expiry"
	}
	return run.Note
}

// presentRun is the run that is due and has not ended; nil if there is none.
func presentRun(s raftfsm.Status, now int64) *carillonv1.Run {
	record := s.Record
	run := &carillonv1.Run{Due: Timestamp(record.Due), Attempts: int32(record.Attempt), Count: 1}
	switch {
	case s.FinishedAt != 0:
		return nil
	case s.State == raftfsm.Firing:
		run.Outcome = carillonv1.RunOutcome_RUN_OUTCOME_RUNNING
		run.Attempts++
		setLastAttempt(run, s.DispatchedAt, now)
	case record.Attempt > 0:
		last := lastFailure(record)
		run.Outcome = carillonv1.RunOutcome_RUN_OUTCOME_RETRYING
		run.Note = raftfsm.FailureText(last)
		setLastAttempt(run, last.GetHandedMs(), last.GetAtMs())
	case s.State == raftfsm.Pending && record.Due <= now:
		run.Outcome = carillonv1.RunOutcome_RUN_OUTCOME_WAITING
		run.Note = s.Waits
	default:
		return nil
	}
	return run
}

// setLastAttempt sets the start and the duration of a run, if its start is known.
func setLastAttempt(run *carillonv1.Run, started, ended int64) {
	if started != 0 {
		run.Started = Timestamp(started)
		run.Duration = Duration(max(0, ended-started))
	}
}
