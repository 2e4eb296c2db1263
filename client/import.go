package client

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Import creates timers as List or Get showed them, in the client's namespace. Each is created in one write with its
// pause, its time left, a touch's bound, its place in its window and the counts of its runs. A timer that was waiting
// for its next attempt is due at that attempt, and its attempts count from 0 again. A timer without a Revision was not
// exported, so its window is still to be used. A run that has been due keeps its deduplication key, unless the cluster is
// below feature level 5.
//
// Results and errors are those of ScheduleBatch; each timer's IfExists counts. Until all nodes of the cluster run a
// version that knows this call, a timer with such state is refused with an *InvalidError.
func (c *Client) Import(ctx context.Context, timers []TimerStatus) ([]ScheduleResult, error) {
	all := runItems(ctx, c, timers, func(b *ops, t *TimerStatus) *op { return b.importOne(t, t.originAt(b.now)) })
	var refused []int // by a node that does not know the origin
	for i, o := range all {
		if invalid, ok := errors.AsType[*InvalidError](o.err); ok && invalid.Field == "ImportedState" {
			refused = append(refused, i)
		}
	}
	for k, o := range runItems(ctx, c, refused, func(b *ops, i *int) *op { return b.importOne(&timers[*i], nil) }) {
		all[refused[k]] = o
	}
	return batchResults("import", all, (*op).scheduled)
}

// RunOrigin is what the deduplication key of a run is made of.
type RunOrigin struct {
	// ID is that of the recurring timer that has made the run a timer of its own. It is empty for the timer's own.
	ID string
	// Created is when that timer was created, and Due the run's time before it was moved.
	Created, Due time.Time
	// Extra is 0 for a run of the rule. For an extra run it is the run's number, from 1, among all runs of its timer.
	Extra int64
}

func originOf(pb *carillonv1.RunOrigin) RunOrigin {
	return RunOrigin{ID: pb.GetId(), Created: timeOf(pb.GetCreated()), Due: timeOf(pb.GetDue()), Extra: pb.GetExtra()}
}

// originAt returns the origin of the present run. It is nil if no consumer can have seen the run by now.
func (s *TimerStatus) originAt(now time.Time) *carillonv1.RunOrigin {
	origin := s.Origin
	if origin == (RunOrigin{}) {
		begun := s.Attempt > 0 || s.State == Firing || !s.Due.After(now)
		if !begun || s.Created.IsZero() || s.Due.IsZero() {
			return nil
		}
		origin = RunOrigin{Created: s.Created, Due: s.Due}
		if s.RuleDue.After(s.Due) {
			origin.Extra = s.Fired + s.DeadRuns + 1
		} else if !s.RuleDue.IsZero() {
			origin.Due = s.RuleDue
		}
	}
	return &carillonv1.RunOrigin{
		Id:      origin.ID,
		Created: optionalTime(origin.Created),
		Due:     optionalTime(origin.Due),
		Extra:   origin.Extra,
	}
}

func (b *ops) importOne(status *TimerStatus, origin *carillonv1.RunOrigin) *op {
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
		Origin:   origin,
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
