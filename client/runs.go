package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// RunOutcome is what has become of a run.
type RunOutcome int32

// The outcomes. The last three are those of a run that has not ended.
const (
	// RunSucceeded was acked.
	RunSucceeded = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_SUCCEEDED)
	// RunFailed has failed its last attempt, and became a dead letter.
	RunFailed = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_FAILED)
	// RunSkipped did not fire. Its note says why.
	RunSkipped = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_SKIPPED)
	// RunExpired reached the timer's expiry before it was acked.
	RunExpired = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_EXPIRED)
	// RunCancelled was due when its timer was cancelled.
	RunCancelled = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_CANCELLED)
	// RunSent was at most once, and no answer has come: its outcome is unknown.
	RunSent = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_SENT)
	// RunWaiting is due, and waits for a consumer or a limit.
	RunWaiting = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_WAITING)
	// RunRunning is with a consumer.
	RunRunning = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_RUNNING)
	// RunRetrying waits for its next attempt.
	RunRetrying = RunOutcome(carillonv1.RunOutcome_RUN_OUTCOME_RETRYING)
)

func (o RunOutcome) String() string {
	return enumWord(carillonv1.RunOutcome(o), "RUN_OUTCOME_", "outcome")
}

// Run is one due time of a timer, or several in a row that were skipped for the same reason.
type Run struct {
	Due time.Time
	// Started and Duration are those of the last attempt. They are zero if there was none, or if they are not known.
	Started  time.Time
	Duration time.Duration
	// Attempts counts the deliveries, including the last.
	Attempts int
	Outcome  RunOutcome
	// Note is the consumer's note or error, or the reason why the run was skipped or waits.
	Note string
	// Count is how many due times this stands for, from Due on. It is 1 unless they were skipped.
	Count int64
}

// RunHistory is a timer with its runs, newest first.
type RunHistory struct {
	Timer TimerStatus
	Runs  []Run
}

// Missed says that no run has succeeded within Timer.SucceedWithin of a due time.
type Missed struct {
	// Due is that due time, and At is when the timer became missed.
	Due, At time.Time
	// Reason says why, for people.
	Reason string
}

// Runs returns the run of a timer that is due or under way, and the runs that Timer.KeepRuns has kept. It finds a finished
// timer for as long as Get does, and has the same errors.
func (c *Client) Runs(ctx context.Context, id string) (RunHistory, error) {
	request := &carillonv1.ListRunsRequest{Namespace: c.cfg.Namespace, Id: id}
	pb, err := read(ctx, c, "runs", id, (*endpoint).ListRuns, request, checkText("id", id, 1, maxIDBytes))
	if err != nil {
		return RunHistory{}, err
	}
	return RunHistory{Timer: statusOf(pb.GetTimer()), Runs: each(pb.GetRuns(), runOf)}, nil
}

func runOf(pb *carillonv1.Run) Run {
	return Run{
		Due:      timeOf(pb.GetDue()),
		Started:  timeOf(pb.GetStarted()),
		Duration: pb.GetDuration().AsDuration(),
		Attempts: int(pb.GetAttempts()),
		Outcome:  RunOutcome(pb.GetOutcome()),
		Note:     pb.GetNote(),
		Count:    pb.GetCount(),
	}
}

// Health is how well a timer's runs are going.
type Health struct {
	// Retrying is true if an attempt has failed, and the next is awaited or under way.
	Retrying bool
	// Failing is true if the timer is retrying, or if no run has succeeded since one failed. A paused or finished timer is
	// neither retrying, failing nor missed.
	Failing bool
	// Missed is set from when SucceedWithin has passed until the next success. Otherwise it is the zero value.
	Missed Missed
	// FailuresInARow counts the failed attempts since the last success, over all runs.
	FailuresInARow int64
	// LastSuccess is when a run was last acked. It is kept of a recurring timer, and of one with KeepRuns, SucceedWithin or
	// Notify.
	LastSuccess time.Time
	// LastFailure is when an attempt last failed, and LastFailureError is the beginning of its error. Unlike LastError they
	// outlast their run.
	LastFailure      time.Time
	LastFailureError string
	// RecentOutcomes are those of the last runs that KeepRuns has kept, newest first; at most 20.
	RecentOutcomes []RunOutcome
}

func healthOf(pb *carillonv1.TimerStatus) Health {
	missed := pb.GetMissed()
	return Health{
		Retrying:         pb.GetRetrying(),
		Failing:          pb.GetFailing(),
		Missed:           Missed{Due: timeOf(missed.GetDue()), At: timeOf(missed.GetAt()), Reason: missed.GetReason()},
		FailuresInARow:   pb.GetFailuresInARow(),
		LastSuccess:      timeOf(pb.GetLastSuccess()),
		LastFailure:      timeOf(pb.GetLastFailure()),
		LastFailureError: pb.GetLastFailureError(),
		RecentOutcomes:   each(pb.GetRecentOutcomes(), func(o carillonv1.RunOutcome) RunOutcome { return RunOutcome(o) }),
	}
}
