package raftfsm

import (
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// The next run of a recurring timer is computed once, when the run before it is settled. Two things can outdate it: a
// calendar that changes, and a clock that was ahead and has been set back. After either, the leader looks through its
// table (Outdated) and proposes an Advance with a Rearm for each timer whose next run is not what its rule says now.
//
// A client may have moved a run on purpose, and that must stay. So a run that follows from the rule is marked
// (Repeat.armed), and no other is ever brought forward to a run of the rule.

const (
	// ClockBackMillis is how far a clock must go back before timers are re-armed. They wait out a smaller step.
	ClockBackMillis = 10_000
	// clockCorrectionMillis is the step beyond which even runs that have fired are due again: a timer would otherwise
	// be silent for that long.
	clockCorrectionMillis = 3 * 3600 * 1000
	// outdatedStep is how many slots one call of Outdated looks at under the lock.
	outdatedStep = 256
)

// OutdatedPage is what one call of Outdated has found.
type OutdatedPage struct {
	// Commands re-arm timers.
	Commands []*Command
	// Postponed is true if a timer is outdated, or may be, but cannot be re-armed now: its delivery is in flight, a
	// command has locked it, or its calendars are not loaded.
	Postponed bool
	// Next is the slot at which the next page begins, if there is More. For OutdatedFar it is NextFar.
	Next    uint32
	NextFar string
	More    bool
}

// outdated is FSM.Outdated.
func (l *leader) outdated(from uint32, now int64) (page OutdatedPage) {
	table := &l.s.table
	if l.s.level < recurringLevel || l.s.ownership.Closed || l.o.Rules == nil {
		return OutdatedPage{Postponed: true}
	}
	if from == 0 && !slices.ContainsFunc(table.profiles, func(p profile) bool { return p.extra }) {
		return OutdatedPage{} // all timers are plain
	}
	page.Next = min(from+outdatedStep, table.length)
	page.More = page.Next < table.length
	for slot := from; slot < page.Next; slot++ {
		t := target{slot: slot, found: true, record: table.at(slot)}
		if t.record.where != 0 && l.mayBeOutdated(&t.record) {
			l.collectOutdated(&t, now, &page)
		}
	}
	return page
}

// mayBeOutdated reports whether a record is a timer which recurs or backs off.
func (l *leader) mayBeOutdated(r *record) bool {
	p := &l.s.table.profiles[r.profile]
	if !p.extra || !p.isTimer() {
		return false
	}
	return (r.attempt > 0 || l.s.table.header(r).Recurs) && l.s.owns(r)
}

func (l *leader) collectOutdated(t *target, now int64, page *OutdatedPage) {
	e := l.s.edit(t)
	if l.o.TestClock != nil {
		now = l.o.TestClock(e.profile.namespace)
	}
	switch r := e.extra.Repeat; {
	case r != nil && !l.calendarsLoaded(r):
		page.Postponed = true
	case !l.rearmEdit(e, now, func(tick, _ int64) int64 { return tick }):
	case l.flags.At(t.slot)&(inflight.InFlight|inflight.LockCount) != 0:
		page.Postponed = true
	default:
		page.Commands = append(page.Commands, &Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{
			Namespace: e.profile.namespace,
			Id:        string(l.s.table.id(&t.record)),
			Revision:  l.s.table.tokenRevision(&t.record),
			Attempt:   t.record.attempt,
			Rearm:     &logv1.Rearm{},
		}}})
	}
}

// prepareRearm computes the new times of a timer, or refuses the command if the timer needs none.
func (l *leader) prepareRearm(epoch uint64, t *target, c *logv1.Advance) *Result {
	if !t.found || epoch != l.s.epoch {
		return stale(t)
	}
	rearm := l.rearmOf(t, l.s.edit(t))
	if rearm == nil {
		return stale(t)
	}
	c.Rearm = rearm
	c.Hold = l.lockDelivery(epoch, t)
	return nil
}

// rearmOfCopy is rearmOf for the copy that an undo is about to bring back. The job's copy is as old as the job, and no
// pass over the table looks at it.
func (l *leader) rearmOfCopy(m *logv1.Undo) *logv1.Rearm {
	kept := l.s.find(JobNamespace(namespaceOrDefault(m.Namespace), m.Job), m.Id)
	if !kept.found {
		return nil
	}
	e := l.s.edit(&kept)
	if e.extra.Before == nil || e.extra.Dead != nil {
		return nil
	}
	e.record.nextDue = e.extra.Before.NextDueMs
	return l.rearmOf(&kept, e)
}

// rearmOf computes the new times of an edited record; nil if it needs none, or they cannot be computed now.
func (l *leader) rearmOf(t *target, e *edit) *logv1.Rearm {
	if l.s.level < recurringLevel || l.o.Rules == nil {
		return nil
	}
	if r := e.extra.Repeat; r != nil && !l.calendarsLoaded(r) {
		return nil
	}
	place := func(first, last int64) int64 { return l.place(first, last-first, 0, t.hashOf(t.record.revision)) }
	if !l.rearmEdit(e, l.now, place) {
		return nil
	}
	return &logv1.Rearm{
		Revision:  t.record.revision,
		Repeat:    e.extra.Repeat,
		DueMs:     e.body.due,
		NextDueMs: e.record.nextDue,
		LeftMs:    e.extra.LeftMs,
	}
}

// placer chooses a due time from first to last.
type placer func(first, last int64) int64

// rearmEdit corrects the times of an edited timer, and reports whether anything was outdated.
func (l *leader) rearmEdit(e *edit, now int64, place placer) bool {
	changed := e.rewindBackoff(now)
	if e.extra.Repeat == nil {
		return changed
	}
	return l.rewindRuns(e, now, place) || l.followCalendars(e, now, place) || changed
}

// rewindBackoff has a back-off that began by a clock which was ahead count from now.
func (e *edit) rewindBackoff(now int64) bool {
	failure := e.lastFailure()
	if failure == nil || failure.AtMs <= now+ClockBackMillis || e.body.due > now || e.extra.Frozen {
		return false
	}
	e.record.nextDue = now + max(0, e.record.nextDue-failure.AtMs)
	return true
}

// rewindRuns re-arms a timer that was armed by a clock which was ahead.
func (l *leader) rewindRuns(e *edit, now int64, place placer) bool {
	r := e.extra.Repeat
	armed := armedOf(r)
	if armed == nil || !e.needsRewind(armed.AfterMs, now) {
		return false
	}
	resumed := armed.ChosenMs == armed.TickMs
	if armed.ChosenMs != 0 && !resumed {
		return false
	}
	start := r.StartMs
	if r.StartBy == startByLeader && r.StartMs > now {
		r.StartMs = l.o.Rules.Anchor(r, now)
	}
	tick, ok := l.o.Rules.Next(r, now)
	if resumed {
		tick, ok = now+armed.TickMs-armed.AfterMs, true // the time that it had left
	}
	if !ok || tick >= r.TickMs || e.extra.Frozen { // the time left of a frozen timer is right by any clock
		return r.StartMs != start
	}
	busy := e.isBusy()
	r.RewoundMs = armed.AfterMs
	if e.hasFailed() && !e.firedByHand() {
		r.RewoundMs = r.TickMs
	}
	r.TickMs, r.Armed = tick, armedAt(tick, now)
	if resumed {
		r.Armed = resumedAt(tick, now)
	}
	r.BacklogMs = 0
	r.SinceMs = 0
	r.DisplacedMs = 0
	if r.Skipped != nil {
		r.Skipped.LastMs = min(r.Skipped.LastMs, now)
	}
	switch {
	case !busy && resumed:
		e.setDue(tick) // the window does not move a time that a client chose
	case !busy:
		e.setDue(place(tick, e.lastInWindow()))
	case e.body.due > now:
		e.rewindBegunRun(now)
	}
	return true
}

// rewindBegunRun has a run that began under a clock which was ahead go on as if it had been fired by hand now. Its
// back-off counts from now. An imported back-off stays, because nothing says when it began.
func (e *edit) rewindBegunRun(now int64) {
	switch failure := e.lastFailure(); {
	case failure != nil:
		backoff := max(0, e.record.nextDue-failure.AtMs)
		e.body.due, e.record.nextDue = now, now+backoff
	case !e.extra.Repeat.ImportedBackoff:
		e.setDue(now)
	}
}

// needsRewind reports whether the clock has gone back from the instant up to which the runs are settled, and the timer
// is not to wait for that instant. It waits if it has fired all the runs in between, and they span no more than
// clockCorrectionMillis.
func (e *edit) needsRewind(settled, now int64) bool {
	r, ahead := e.extra.Repeat, now+ClockBackMillis
	if settled <= ahead {
		return false
	}
	unfired := e.body.created > ahead || r.Skipped.GetLastMs() > ahead || r.SinceMs != 0
	return unfired || r.FixedDelay || settled > now+clockCorrectionMillis
}

// clockReturned reports whether the clock has jumped forward again over runs that were settled before it went back. That
// happens when the step back was the mistake, as after a boot without a clock. If the step back was a correction, the
// clock reaches those runs by running, and they fire again. Only lateness tells the two apart, so a run that is less
// late than any step that re-arms timers always fires.
func (e *edit) clockReturned(now int64) bool {
	r := e.extra.Repeat
	settledBefore := r.RewoundMs != 0 && r.TickMs <= r.RewoundMs && r.RewoundMs <= now
	return settledBefore && now-max(r.TickMs, e.body.due) > ClockBackMillis && !inBacklog(r, r.TickMs)
}

// afterReturn is where such a timer goes on: at the run that it waited for before the clock went back. The runs that it
// passes over, beginning with first, count as merged into those that fired before.
func (l *leader) afterReturn(t *target, e *edit, first int64) *logv1.Next {
	r := e.extra.Repeat
	tick, ok := l.o.Rules.Next(r, r.RewoundMs)
	n := l.nextAt(t, e, tick, ok)
	last := r.RewoundMs
	if r.FixedDelay {
		last = first // it never misses more than one
	}
	if passed := l.countBetween(r, first, last+1); passed > 0 {
		n.Skipped = &logv1.Skipped{Merged: passed}
	}
	return n
}

// followCalendars moves a run that is still to come off a day that is now excluded, or back to a day that no longer is.
// It never ends a timer, since the calendar may be corrected in time. What is overdue is judged when it is dispatched.
func (l *leader) followCalendars(e *edit, now int64, place placer) bool {
	r, from := e.extra.Repeat, e.ruleTime(now)
	if r.Except == "" || max(r.TickMs, e.body.due) <= from {
		return false
	}
	if e.hasFailed() && !e.firedByHand() {
		return false // the run has come, and only its back-off lies ahead
	}
	armed, excluded := armedOf(r), !e.extra.Frozen && l.isExcepted(r, r.TickMs)
	switch {
	case armed == nil && !excluded:
		return false
	case armed == nil:
		armed = &logv1.Armed{AfterMs: from, ChosenMs: r.TickMs}
	}
	chosen := armed.ChosenMs
	restored := chosen > from && !l.isExcepted(r, chosen)
	tick, ok := chosen, true
	if !restored {
		tick, ok = l.o.Rules.Next(r, max(armed.AfterMs, chosen, from-e.extra.WindowMs))
	}
	if expiry := e.extra.ExpiryMs; !ok || !excluded && tick >= r.TickMs || expiry != 0 && tick >= expiry {
		return false
	}
	byHand := e.firedByHand()
	r.TickMs, r.Armed = tick, &logv1.Armed{TickMs: tick, AfterMs: armed.AfterMs, ChosenMs: chosen}
	if restored {
		r.Armed = nil
	}
	switch {
	case byHand: // the ack of that run places the next one
	case restored:
		e.setDue(tick) // the window does not move a time that a client chose
	default:
		e.setDue(place(max(tick, from), max(from, e.lastInWindow())))
	}
	return true
}

// hasOutdatedLocalTime reports whether a timer's local time is at another instant by this leader's time-zone rules.
func (l *leader) hasOutdatedLocalTime(r *record, c *body) bool {
	if !l.leads() || l.o.Rules == nil || r.attempt > 0 || !c.hasField(extraLocalField) {
		return false
	}
	x := c.decodedExtra()
	isArmed := !x.Paused && kindOfExtra(x) == timerRecord
	return isArmed && x.Local.DueMs == r.nextDue && l.o.Rules.Instant(x.Local) != r.nextDue
}

// collectLocalTime adds the command that corrects a local time, and reports whether the timer needs one.
func (l *leader) collectLocalTime(t *target, page *OutdatedPage) bool {
	c := l.s.table.body(&t.record)
	if !l.hasOutdatedLocalTime(&t.record, &c) || !l.s.owns(&t.record) {
		return false
	}
	page.Commands = append(page.Commands, &Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{
		Namespace: l.s.table.namespace(&t.record),
		Id:        strings.Clone(c.id),
		Revision:  l.s.table.tokenRevision(&t.record),
		Next:      &logv1.Next{},
	}}})
	return true
}
