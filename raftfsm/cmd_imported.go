package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An exported timer is more than its settings: it may be paused or frozen, have a touch's bound, have its place in a
// window, back off, have counted runs, and be amid a run whose deduplication key a consumer knows. No series of ordinary
// commands rebuilds all of that, and the timer could fire between two of them. A Schedule therefore carries the state
// (logv1.Imported), and the timer is created with it.

// validImported checks the state that a schedule carries.
func (s *state) validImported(m *logv1.Schedule) *Result {
	in, repeat := m.Imported, m.Extra.GetRepeat()
	switch {
	case m.Touch != nil || m.Apply != nil:
		return invalid("imported", "not in a touch or an apply")
	case in.Frozen && !in.Paused, !in.Frozen && in.LeftMs != 0, in.LeftMs < 0, in.LeftMs > MaxAheadMillis+1:
		return invalid("imported.time_left", "%d ms; 0 to %d are allowed, for a paused timer", in.LeftMs, int64(MaxAheadMillis))
	case in.BoundMs != 0 && (repeat != nil || in.BoundMs < minDueMillis || in.BoundMs > maxDueMillis):
		return invalid("imported.bound", "%d; the years 1 to 9999 are allowed, for a timer that fires once", in.BoundMs)
	case in.Fired < 0 || in.DeadRuns < 0 || in.DeadRuns > in.Fired, repeat.GetMaxCount() > 0 && in.Fired >= repeat.MaxCount:
		return invalid("imported.fired", "%d runs, %d of them dead; fewer than max_count are allowed", in.Fired, in.DeadRuns)
	case in.Backoff && repeat == nil:
		return invalid("imported.backoff", "only with a repeat")
	case len(in.Event.GetId()) > MaxIDBytes:
		return invalid("imported.origin.id", "%d bytes; at most %d are allowed", len(in.Event.Id), MaxIDBytes)
	case !in.Placed:
		return nil
	case in.TickMs < minDueMillis || in.TickMs > maxDueMillis:
		return invalid("imported.rule_due", "%d is not in the years 1 to 9999", in.TickMs)
	}
	return s.validDue(in.DueMs, false)
}

// markImported lets calendar changes bring an imported run forward. An export does not say whether a client chose the
// run, so only one that is the next of its rule counts as armed by the rule.
func (l *leader) markImported(r *logv1.Repeat, tick int64) {
	next, ok := l.o.Repeats.Next(r, l.now)
	if ok && next == tick {
		r.Armed = armedAt(tick, l.now)
	}
}

// takeImported writes the state that a schedule carries into the timer that it is about to create.
func (s *state) takeImported(m *logv1.Schedule) {
	in := m.Imported
	m.Extra = cmp.Or(m.Extra, &logv1.Extra{})
	x := m.Extra
	if in.Placed {
		m.DueMs = in.DueMs
	}
	if in.Paused {
		x.Paused, x.PausedMs = true, s.now()
		x.Frozen, x.LeftMs = in.Frozen, in.LeftMs
	}
	if in.BoundMs != 0 {
		x.Touched = &logv1.Touched{BoundMs: in.BoundMs, AtMs: s.now(), FirstMs: s.now()}
	}
	if x.Repeat != nil {
		s.takeImportedRuns(x.Repeat, in)
	}
	if run := in.Event; run != nil {
		run.Id = cmp.Or(run.Id, m.Id)
		x.Event = storedEvent(run, ownEvent(m.Id, s.now(), m.DueMs, x.Repeat))
	}
}

// takeImportedRuns is the part of takeImported for a recurring timer.
func (s *state) takeImportedRuns(r *logv1.Repeat, in *logv1.Imported) {
	if in.Placed {
		r.TickMs = in.TickMs
	}
	r.Fired, r.DeadRuns = in.Fired, in.DeadRuns
	r.ImportedBackoff = in.Backoff
	if in.Skipped != nil {
		r.Skipped = in.Skipped
		r.Skipped.LastMs = s.now()
	}
}
