package exportcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// A cluster below feature level 4 cannot create a timer in its exported state (client.Import). An import must work during
// an upgrade all the same, so there it rebuilds as much of the state as ordinary calls can.

// stepwiseWarning lists the state that ordinary calls cannot rebuild.
const stepwiseWarning = "some nodes are too old to import a timer's state: run counts restart at 0, recurring " +
	"timers get new positions in their windows, and paused timers lose their local time and the --max-wait of a touch"

// refusesImportedState reports that the cluster does not know ScheduleRequest.imported. Either it is below the feature
// level, or the node that answered is older.
func refusesImportedState(err error) bool {
	refused, ok := errors.AsType[*client.InvalidError](err)
	return ok && (refused.Field == "imported" || refused.Field == "ScheduleRequest")
}

func importStepwise(ctx context.Context, s *conn.Session, l *timerLine) (client.Scheduled, error) {
	if l.State == client.Paused {
		return importPaused(ctx, s, l)
	}
	done, err := s.Schedule(ctx, l.timer())
	now := s.Now()
	if err == nil && !done.Kept && l.Bound.After(now) && l.Due.After(now) { // only a touch can set the bound
		t := client.Timer{ID: l.ID, After: l.Due.Sub(now), Queue: l.Queue, Webhook: l.Webhook}
		_, err = s.Touch(ctx, t, client.Touch{MaxWait: l.Bound.Sub(now), KeepFirst: true})
	}
	return done, err
}

// timer returns the part of an exported timer that is still to run.
func (l *timerLine) timer() client.Timer {
	t := l.Timer
	for _, retry := range []time.Time{l.NextDue, l.RetryDue} { // a paused timer has the second
		if l.Attempt > 0 && retry.After(t.Due) {
			t.Due, t.Local = retry, ""
		}
	}
	if l.Revision != 0 && t.Repeat == (client.Repeat{}) {
		t.Window = 0 // its due time is already placed in the window
	}
	if t.Repeat.MaxCount > 0 {
		t.Repeat.MaxCount = max(1, t.Repeat.MaxCount-l.Fired-l.DeadRuns)
	}
	return t
}

// importPaused must keep a timer with a past due time from firing before it is paused. So it schedules the timer as
// late as possible, pauses it, and only then sets its due time.
func importPaused(ctx context.Context, s *conn.Session, l *timerLine) (client.Scheduled, error) {
	t, soon := l.timer(), s.Now().Add(time.Minute)
	move := client.Move{Due: t.Due}
	if l.TimeLeft > 0 {
		move = client.Move{After: l.TimeLeft}
	}
	t.Due, t.Local = soon.AddDate(50, 0, 0), ""
	for _, end := range []time.Time{t.Expiry, t.Repeat.End} {
		if !end.IsZero() && end.Before(t.Due) {
			t.Due = end.Add(-time.Millisecond)
		}
	}
	if l.Due.IsZero() || t.Due.Before(soon) {
		return client.Scheduled{}, &client.InvalidError{
			Field: "state",
			Value: "paused",
			Limit: "a paused timer needs a due time, and must not expire or end within a minute",
		}
	}
	if (t.Repeat.Every > 0 || t.Repeat.Period != "") && t.Repeat.Start.IsZero() {
		t.Repeat.Start = l.Due
	}
	ctx = context.WithoutCancel(ctx) // Ctrl-C must not leave a timer half imported
	done, err := s.Schedule(ctx, t)
	if err != nil || done.Kept {
		return done, err
	}
	_, err = s.Pause(ctx, t.ID, client.Pause{Freeze: l.TimeLeft > 0})
	if err == nil {
		_, err = s.Reschedule(ctx, t.ID, move)
	}
	if err != nil {
		err = fmt.Errorf("the timer is now scheduled for %s; import it again with --replace: %w",
			render.Timestamp(t.Due), err)
	}
	return done, err
}
