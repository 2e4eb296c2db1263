package model

import (
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// recurrence is how far a recurring timer has come.
//
// A recurring timer moves by itself: its misfire policy drops runs, and its window places each one. The model does not predict
// that. It knows which runs may be next, checks the one that the cluster shows, and adopts it (see locate).
type recurrence struct {
	// run is the run that was adopted last. The window has placed it so much later as offset says.
	run, offset millis
	// candidates are the runs, from the first to the last, of which one is next besides what timer.due allows.
	candidates interval
	// displaced is the earliest run that an apply has taken away since the last one fired; a later apply may bring it back.
	displaced millis
	// chosen is a run that a client has set and a holiday may have displaced; it comes back with its day. There are several
	// if the list does not show whether an undo has taken a move back.
	chosen []interval
	// judged is the earliest instant at which the misfire policy may have been applied to the run; 0 if it has not been.
	judged millis
	// importedBackoff is true if the run had failed before an import, and is due when its retry was.
	importedBackoff bool
}

// awaitsImportedRetry reports whether such a run is not due yet at an instant. Until then it stays as it is, as any
// retry does.
func (t *timer) awaitsImportedRetry(at millis) bool {
	return t.importedBackoff && (t.frozen || t.nextDue().from > at)
}

// awaitRun says that the next run is one of the candidates.
func (t *timer) awaitRun(candidates, at interval) {
	t.due = noInterval
	t.candidates = candidates
	t.keepLeft(at)
}

// runsAfter are the runs that may be the first one after a call.
func (t *timer) runsAfter(h holidays, at interval) interval {
	return interval{from: t.rule.next(at.from-1, h), to: t.rule.next(at.to, h)}
}

// noteJudged records a call in which the cluster may apply the misfire policy: a resume, or a consumer's request.
func (t *timer) noteJudged(at interval) {
	if t.judged == 0 && t.nextDue().from <= at.to {
		t.judged = at.from
	}
}

// locate adopts the due time that the cluster shows for the next run. It says no if the rule and the policies do not allow it.
func (t *timer) locate(due millis, h holidays, at millis) bool {
	if before := t.nextDue(); before.from <= at && t.delivery == nil {
		t.await(interval{from: before.from, to: min(before.to, at)}, false) // the misfire policy may drop that run at any time
	}
	switch {
	case t.due.contains(due) && t.importedBackoff:
		t.adopt(t.run, due)
		return true
	case t.due.contains(due):
		t.adopt(due-t.offset, due)
		return true
	}
	run := t.rule.gridPoint(due)
	if t.importedBackoff && due == t.run {
		run = due // it is caught up with at its own time, which a client may have chosen
	}
	allowed := t.candidates.hull(t.runsByItself(h, at))
	if allowed.empty() || due-run > t.window || t.rule.skipHolidays && h.forbids(run) {
		return false
	}
	allowed.to = t.rule.firstToFire(allowed.to, at, h)
	if !allowed.contains(run) {
		return false
	}
	if t.candidates.empty() && t.changed < t.run && t.run < run && !t.rule.skipHolidays && t.awaitsSince(t.run) {
		t.await(t.due, true) // nothing but the misfire policy can have moved it
	}
	if t.run <= at && t.run < run {
		t.movedOn = at
	}
	t.importedBackoff = false
	t.adopt(run, due)
	return true
}

// runsByItself are the runs to which the timer may have moved on without a step: past a holiday, or by its misfire policy.
func (t *timer) runsByItself(h holidays, at millis) interval {
	if t.due.empty() || t.delivery != nil || t.awaitsImportedRetry(at) {
		return noInterval
	}
	current := t.due.shifted(-t.offset)
	if t.importedBackoff {
		current = exactly(t.run)
	}
	onHoliday := func(run millis) bool { return t.rule.skipHolidays && h.has(run) }
	goesOnAt := func(run millis) millis {
		if onHoliday(run) {
			return t.rule.next(run, h)
		}
		return t.rule.firstToFire(run, at, h)
	}
	// An early run that is dropped can lead further than a late one that stays, so both ends count.
	last := max(goesOnAt(current.from), goesOnAt(current.to))
	switch {
	case onHoliday(current.from) || onHoliday(current.to):
	case current.from > at:
		return noInterval
	case t.due.from > at:
		current.from++ // the run keeps its place in the window until that has come
	}
	return interval{from: current.from, to: last}
}

// alsoOffHoliday makes a change that counts from the due time. The leader may move a run off a holiday at any time before it
// is due, so also between the last comparison and the change.
func (t *timer) alsoOffHoliday(h holidays, at interval, change func(*timer)) {
	rearmed := t.copy()
	run := t.due.from - t.offset
	begun := t.attempts > 0 || t.importedBackoff || t.delivery != nil
	mayMove := t.rule.skipHolidays && !begun && !t.frozen && !t.due.empty() && h.has(run)
	change(t)
	if mayMove {
		rearmed.awaitRun(exactly(t.rule.next(run, h)), at)
		change(rearmed)
		t.orElse(rearmed)
	}
}

func (t *timer) adopt(run, due millis) {
	if t.judged != 0 && run != t.run {
		t.judged = t.judgedByRule() + t.window // the policy has judged by the offset of the run that it has dropped
	}
	t.run = run
	t.offset = due - run
	t.due = exactly(due)
	t.candidates = noInterval
}

// judgedByRule is judged in the rule's time: a window, or the retry that an import has kept, makes no run late.
func (t *timer) judgedByRule() millis { return t.judged - max(t.window, t.offset) }

// tooLate reports whether the misfire policy should have dropped the run that is being delivered.
func (t *timer) tooLate(h holidays) bool {
	return t.judged != 0 && t.rule.firstToFire(t.run, t.judgedByRule(), h) > t.run
}

// finishRun moves on from a run that is settled. The overlap policy decides about runs that fell due while it was in flight.
func (t *timer) finishRun(h holidays, at interval) {
	following := t.rule.next(t.run, h)
	next := interval{from: t.rule.next(max(t.run, at.from), h), to: t.rule.next(max(t.run, at.to), h)}
	if t.rule.overlap == carillonv1.Overlap_OVERLAP_ONE {
		next = interval{from: max(following, t.rule.latest(at.from, h)), to: max(following, t.rule.latest(at.to, h))}
	}
	if t.rule.misfire == carillonv1.Misfire_MISFIRE_ALL && following <= at.to {
		next.from = following // it may be part of what is being caught up with
		if following <= t.judgedByRule() {
			next.to = following
		}
	}
	if next.from > at.to {
		t.judged = 0
	}
	t.delivery = nil
	t.attempts = 0
	t.importedBackoff = false
	t.displaced = 0
	t.awaitRun(next, at)
	t.noteChange(at)
}

// apply changes the settings. A run that has come stays, with its delivery; one that is to come follows the new rule.
func (t *timer) apply(s settings, h holidays, at interval) {
	sameRuns := t.rule.sameRuns(s.rule)
	run := t.nextDue().shifted(-t.offset)
	if !t.candidates.empty() {
		run = t.candidates
	}
	if !sameRuns {
		t.firstRun = noInterval
	}
	t.changeSettings(s)
	t.noteChange(at)
	before := t.copy()
	if sameRuns || t.attempts > 0 || t.delivery != nil || t.awaitsImportedRetry(at.to) {
		return
	}
	at = t.ownTime(at)
	if run.to < at.from {
		t.candidates = t.candidates.hull(exactly(t.run)) // the window may place the run anew
		return
	}
	next := t.runsAfter(h, at)
	if t.displaced != 0 && t.displaced <= at.to {
		next.from = min(next.from, t.displaced)
	}
	if t.displaced == 0 || run.from < t.displaced {
		t.displaced = run.from
	}
	t.awaitRun(next, at)
	if run.from <= at.to {
		t.otherwise = before // the run may have come during the call
	}
}

// followCalendar is called after the tenant's calendar has changed. A change counts in both directions: a run on a day that was
// added is dropped, and runs on a day that was taken away come back.
func (t *timer) followCalendar(h holidays, at interval) {
	if !t.rule.skipHolidays {
		return
	}
	t.firstRun = noInterval
	if t.attempts > 0 || t.delivery != nil || t.awaitsImportedRetry(at.to) {
		return
	}
	at = t.ownTime(at)
	before := t.copy()
	run := t.nextDue().shifted(-t.offset).hull(t.candidates)
	next := t.runsAfter(h, interval{from: at.from - t.window, to: at.to}) // a run also comes back while its window is open
	onGrid := t.candidates.empty() && t.rule.gridPoint(t.run) == t.run
	if !onGrid && t.candidates.empty() {
		t.chosen = []interval{t.due.shifted(-t.offset)}
	}
	if t.state == pending && onGrid && run.from > at.to {
		t.awaitRun(next, at)
		for _, chosen := range t.chosen {
			if chosen.to <= at.from {
				continue
			}
			back, displaced := before.copy(), t.copy()
			displaced.awaitRun(t.runsAfter(h, chosen), at)
			back.due, back.offset = chosen, 0
			back.otherwise, displaced.otherwise = displaced, nil
			t.orElse(back)
		}
		return
	}
	// The manual leaves open what becomes of a run that has come, was moved by hand, or is paused.
	t.awaitRun(next.hull(interval{from: run.from, to: t.rule.next(run.to, h)}), at)
	t.due = before.due
	t.left = t.left.hull(before.left)
}
