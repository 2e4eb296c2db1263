package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An apply that changes the rule, the end or the window of a recurring timer must decide what becomes of the next run.
// The change has to take effect, but it must not take away a run that has come. A run has come as soon as its time on
// the rule (the tick) has passed, wherever in its window it was placed.

// timeChange is what an apply changes about the times of a recurring timer.
type timeChange struct {
	// old is the rule before the apply, with its progress.
	old *logv1.Repeat
	// rule and window say which of the two differs. newPeriod says that the rule is a period which needs a new start.
	rule, window, newPeriod bool
	// next is the next run by the new rule, 0 if there is none; offset is its place in the window.
	next, offset int64
}

// ruleTime is the instant from which the next run of a timer is looked for. The time of a frozen timer stands still.
func (e *edit) ruleTime(now int64) int64 {
	if e.extra.Frozen {
		return e.record.nextDue - e.extra.LeftMs
	}
	return now
}

// firedByHand says that the timer is busy with an extra run that a client asked for. Its tick is the run after that.
func (e *edit) firedByHand() bool { return e.body.due < e.extra.Repeat.TickMs }

// hasFailed says that an attempt of the present run has failed, here or before an import. The timer is then due at the
// end of a back-off, which no rule, window or calendar may bring forward.
func (e *edit) hasFailed() bool { return e.record.attempt > 0 || e.extra.Repeat.ImportedBackoff }

// isBusy says that the present run stays, whatever becomes of the rule: it has failed, or a client has asked for it.
func (e *edit) isBusy() bool { return e.hasFailed() || e.firedByHand() }

// runHasCome says that the run at the tick has come, and only waits for its place in the window, a consumer or a retry.
func (e *edit) runHasCome(now int64) bool {
	return e.extra.Repeat.TickMs <= e.ruleTime(now) || e.hasFailed() && !e.firedByHand()
}

// setDue makes the timer due at an instant. A frozen timer gets the time left that goes with it.
func (e *edit) setDue(due int64) {
	if e.extra.Frozen {
		e.extra.LeftMs = max(0, e.extra.LeftMs+due-e.record.nextDue)
	}
	e.record.nextDue, e.body.due = due, due
}

// lastInWindow is the latest due time that the run at the tick may have.
func (e *edit) lastInWindow() int64 {
	tick := e.extra.Repeat.TickMs
	last := tick + e.extra.WindowMs
	if expiry := e.extra.ExpiryMs; expiry != 0 {
		last = min(last, expiry-1)
	}
	return max(tick, last)
}

// retime brings the next run of a timer, which has its new settings, in line with them. It returns false if no run is
// left.
func (e *edit) retime(c timeChange, now int64) bool {
	r, from := e.extra.Repeat, e.ruleTime(now)
	if e.runHasCome(now) {
		if c.newPeriod {
			r.StartMs = r.TickMs
		}
		if last := max(from, e.lastInWindow()); !e.hasFailed() && e.body.due > last {
			e.setDue(last) // the window has shrunk
		}
		return true
	}
	byHand := e.firedByHand()
	if c.rule || r.HasEnd && r.TickMs > r.EndMs {
		if !e.followRule(c, from) {
			return byHand // that run is the last
		}
	}
	placeAnew := r.TickMs != c.old.TickMs || c.window && armedOf(r) != nil // a time that a client chose stays in a new window
	switch expiry := e.extra.ExpiryMs; {
	case byHand: // the ack of that run places the next one
	case expiry != 0 && max(r.TickMs, now) >= expiry:
		return false
	case r.TickMs <= from:
		e.setDue(r.TickMs)
	case placeAnew || e.body.due > e.lastInWindow():
		e.setDue(min(r.TickMs+c.offset, e.lastInWindow()))
	}
	return true
}

// followRule moves the tick to the next run of the new rule. It returns false, and moves nothing, if there is none.
func (e *edit) followRule(c timeChange, from int64) bool {
	r, next := e.extra.Repeat, c.next
	// A period counts from the last run. Otherwise programs that apply different periods in turn would put it off for
	// ever.
	since := cmp.Or(r.SinceMs, min(from, c.old.TickMs-c.old.EveryMs))
	if c.newPeriod {
		next = max(from, since+r.EveryMs)
	}
	if next == 0 || r.HasEnd && next > r.EndMs {
		return false
	}
	if c.newPeriod {
		r.StartMs = next
	}
	if !e.extra.Frozen { // a frozen timer misses nothing
		r.DisplacedMs = min(cmp.Or(r.DisplacedMs, c.old.TickMs), c.old.TickMs)
	}
	r.SinceMs, r.TickMs, r.BacklogMs = since, next, 0
	r.Armed = armedAt(next, from)
	return true
}

// retimeBeforeLevel4 is retime as replicas below level 4 do it; their logs are replayed by it. It takes away a run that
// waits in its window, and leaves the time left of a frozen timer as it is.
func (e *edit) retimeBeforeLevel4(c timeChange, now int64) bool {
	r, next := e.extra.Repeat, c.next
	switch {
	case !c.rule && (!r.HasEnd || r.TickMs <= r.EndMs):
	case e.body.due <= now:
		if c.newPeriod {
			r.StartMs = r.TickMs
		}
	case next == 0:
		return false
	default:
		r.SinceMs = cmp.Or(r.SinceMs, min(now, c.old.TickMs-c.old.EveryMs))
		if c.newPeriod {
			next = max(now, r.SinceMs+r.EveryMs)
			r.StartMs = next
		}
		r.DisplacedMs = min(cmp.Or(r.DisplacedMs, c.old.TickMs), c.old.TickMs)
		r.TickMs, r.BacklogMs, e.record.nextDue, e.body.due = next, 0, next, next
	}
	return true
}
