package client

import (
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Import creates timers as List or Get showed them, in the client's namespace. Each is created in one write with its
// pause, its time left, a touch's bound, its place in its window and the counts of its runs. A timer that was waiting
// for its next attempt is due at that attempt, and its attempts count from 0 again. A timer without a Revision was not
// exported, so its window is still to be used.
//
// Results and errors are those of ScheduleBatch; each timer's IfExists counts. Until all nodes of the cluster run a
// version that knows this call, a timer with such state is refused with an *InvalidError.
func (c *Client) Import(ctx context.Context, timers []TimerStatus) ([]ScheduleResult, error) {
	return runBatch(ctx, c, "import", timers, (*ops).importOne, (*op).scheduled)
}

func (b *ops) importOne(status *TimerStatus) *op {
	t, ruleDue := status.Timer, status.RuleDue
	retryDue := status.NextDue
	if status.State == Paused {
		retryDue = status.RetryDue
	}
	backsOff := status.Attempt > 0 || !status.RetryDue.IsZero() // the latter if it was imported in its back-off before
	frozen := status.Frozen || status.TimeLeft != 0
	if backsOff && !frozen && retryDue.After(t.Due) {
		if ruleDue.IsZero() && t.Repeat.set() {
			ruleDue = t.Due
		}
		t.Due, t.Local = retryDue, ""
	}
	state := &carillonv1.ImportedState{
		Paused:   status.State == Paused,
		Bound:    optionalTime(status.Bound),
		Placed:   !ruleDue.IsZero() || status.Revision != 0 && needsPlace(&t),
		RuleDue:  optionalTime(ruleDue),
		Fired:    status.Fired,
		DeadRuns: status.DeadRuns,
		Backoff:  backsOff && t.Repeat.set(),
	}
	if frozen {
		state.TimeLeft = durationpb.New(status.TimeLeft)
	}
	if k := status.Skipped; k != (Skipped{}) {
		state.Skipped = &carillonv1.Skipped{Overlap: k.Overlap, Misfire: k.Misfire, Merged: k.Merged, Late: k.Late}
	}
	return b.scheduleAs(&t, func(r *carillonv1.ScheduleRequest) {
		if state.SizeVT() > 0 { // without any, older servers take the timer, too
			r.Imported = state
		}
	})
}

// needsPlace reports whether an exported timer's due time must be marked as already placed. Otherwise the server would
// move it, refuse it, or take it for the client's own choice, which no change of a calendar brings forward.
func needsPlace(t *Timer) bool {
	if t.Due.IsZero() {
		return false
	}
	if t.Window != 0 || t.Repeat.Except != "" {
		return true
	}
	start, end := t.Repeat.Start, t.Repeat.End
	return !start.IsZero() && t.Due.Before(start) || !end.IsZero() && t.Due.After(end)
}
