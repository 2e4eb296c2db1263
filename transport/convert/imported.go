package convert

import (
	"fmt"
	"math"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// An import schedules an exported timer together with its state: whether it is paused, how often it has fired, and so
// on. Its due time may be "placed": already moved into the timer's window, so that it must not be moved again.

// maxImportedCount bounds each count of an imported timer, so that no sum of them overflows.
const maxImportedCount = math.MaxInt64 / 8

// setImported checks and sets the state of an exported timer, if the request has one. setImportedDue completes it.
func setImported(s *logv1.Schedule, r *carillonv1.ScheduleRequest) error {
	state := r.Imported
	if state == nil {
		return nil
	}
	var first firstError
	first.check(checkImportedFields(r))
	first.check(checkImportedCounts(state, r.Timer.Repeat))
	s.Imported = &logv1.Imported{
		Paused:   state.Paused,
		Frozen:   state.TimeLeft != nil,
		LeftMs:   first.millis(delayMillis("imported.time_left", state.TimeLeft)),
		BoundMs:  first.millis(ceilMillis("imported.bound", state.Bound)),
		Placed:   state.Placed,
		TickMs:   first.millis(ceilMillis("imported.rule_due", state.RuleDue)),
		Fired:    state.Fired + state.DeadRuns, // the log counts all runs
		DeadRuns: state.DeadRuns,
		Backoff:  state.Backoff,
	}
	if origin := state.Origin; origin != nil {
		first.check(checkOrigin(origin))
		s.Imported.Event = &logv1.Event{
			Id:        origin.Id,
			CreatedMs: first.millis(ceilMillis("imported.origin.created", origin.Created)),
			DueMs:     first.millis(ceilMillis("imported.origin.due", origin.Due)),
			Early:     origin.Extra,
		}
	}
	if skipped := state.Skipped; skipped != nil {
		s.Imported.Skipped = &logv1.Skipped{
			Overlap: skipped.Overlap,
			Misfire: skipped.Misfire,
			Merged:  skipped.Merged,
			Late:    skipped.Late,
		}
	}
	return first.err
}

// setImportedDue keeps the due time of a placed timer apart, because the leader adds the window to the due time of
// every Schedule.
func setImportedDue(s *logv1.Schedule, r *carillonv1.ScheduleRequest) {
	if !r.Imported.GetPlaced() {
		return
	}
	s.Imported.DueMs = s.DueMs
	if r.Imported.RuleDue == nil {
		s.Imported.TickMs = s.DueMs
	}
	if repeat := s.Extra.GetRepeat(); repeat.GetHasEnd() {
		s.DueMs = min(s.DueMs, repeat.EndMs) // the shard checks the Schedule's own due time against the end
	}
}

func checkImportedFields(r *carillonv1.ScheduleRequest) error {
	state := r.Imported
	recurs := r.Timer.Repeat != nil
	touchOrApply := r.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH || r.IfExists == carillonv1.IfExists_IF_EXISTS_APPLY
	var first firstError
	first.check(checkNoUnknownFields(state))
	first.forbid("imported", touchOrApply, "not in a touch or an apply")
	first.forbid("imported.time_left", state.TimeLeft != nil && !state.Paused, "only for a paused timer")
	first.forbid("imported.bound", state.Bound != nil && recurs, "only for a timer that fires once")
	first.forbid("imported.placed", state.Placed && r.Timer.GetDue() == nil, "only with a due time")
	first.forbid("imported.rule_due", state.RuleDue != nil && !(recurs && state.Placed), "only with a repeat, and placed")
	first.forbid("imported.backoff", state.Backoff && !recurs, "only with a repeat")
	return first.err
}

func checkOrigin(origin *carillonv1.RunOrigin) error {
	switch {
	case origin.Created == nil:
		return errUnset("imported.origin.created", "a timestamp")
	case origin.Due == nil:
		return errUnset("imported.origin.due", "a timestamp")
	case origin.Id != "":
		if err := CheckName("imported.origin.id", origin.Id, raftfsm.MaxIDBytes); err != nil {
			return err
		}
	}
	return checkNoUnknownFields(origin)
}

// runOrigin is what an export must carry of a timer's present run; nil if the timer's other fields tell that.
func runOrigin(record *raftfsm.Record) *carillonv1.RunOrigin {
	event := record.KeptEvent()
	if event == nil {
		return nil
	}
	return &carillonv1.RunOrigin{
		Id:      event.Id,
		Created: Timestamp(event.CreatedMs),
		Due:     Timestamp(event.DueMs),
		Extra:   event.Early,
	}
}

func checkImportedCounts(state *carillonv1.ImportedState, repeat *carillonv1.Repeat) error {
	counts := []struct {
		field string
		n     int64
	}{
		{"imported.fired", state.Fired},
		{"imported.dead_runs", state.DeadRuns},
		{"imported.skipped.overlap", state.Skipped.GetOverlap()},
		{"imported.skipped.misfire", state.Skipped.GetMisfire()},
		{"imported.skipped.merged", state.Skipped.GetMerged()},
		{"imported.skipped.late", state.Skipped.GetLate()},
	}
	for _, count := range counts {
		switch {
		case count.n < 0 || count.n > maxImportedCount:
			return apierr.Invalid(count.field, fmt.Sprint(count.n), fmt.Sprint("0 to ", int64(maxImportedCount)))
		case count.n > 0 && repeat == nil:
			return apierr.InvalidBecause(count.field, fmt.Sprint(count.n), "only with a repeat")
		}
	}
	if maxCount := repeat.GetMaxCount(); maxCount > 0 && state.Fired+state.DeadRuns >= maxCount {
		expected := fmt.Sprint("together with dead_runs less than max_count, ", maxCount)
		return apierr.Invalid("imported.fired", fmt.Sprint(state.Fired), expected)
	}
	return nil
}
