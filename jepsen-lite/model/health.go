package model

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// forever is later than all that a run sees.
const forever millis = math.MaxInt64 / 4

// reporting is what a client wants to know of a timer's runs.
type reporting struct {
	keepRuns      int32
	succeedWithin millis
	// notify is empty, noNotices or noticeQueue.
	notify string
}

func (r reporting) notifies() bool { return r.notify == noticeQueue }

// health is how the runs of a timer have gone. It outlasts its runs, an apply, a redrive and a restore.
type health struct {
	// failures counts the failed attempts since the last success.
	failures    int64
	lastFailure interval
	lastError   string
	// runDue is when the run was due whose attempts have failed.
	runDue millis
	// calendar has the days that the tenant's calendar ever had.
	calendar holidays
	history
	// All copies of a timer share its period, since no undo takes back what was missed or told.
	*period
}

// period is the time from a timer's creation, or from one of its successes, until its next success. A timer is missed
// at most once in a period, and has at most one notice of each kind.
//
// A timer becomes missed by itself, also during a step that acks, pauses or replaces it. The model does not predict
// that. It knows when it may happen and when it must have, and adopts what the cluster shows.
type period struct {
	timerID string
	// life is the first period of the timer, or of one that it has replaced. One that takes a free ID has another.
	life *period
	// lastSuccess has begun the period; empty in the first.
	lastSuccess interval

	// notBefore is the creation, success or resume before which no deadline counts.
	notBefore interval
	// awaited is the oldest due time that a recurring timer may have left without a success; with surelyAwaited, it has.
	awaited       interval
	surelyAwaited bool
	// mayMiss is when the timer may have become missed unseen, and missedAt when the cluster says that it has.
	mayMiss  interval
	missedAt millis
	// reconfigured is true if the deadline or the target of notices has changed. A miss may then go untold, or be
	// forgotten.
	reconfigured bool

	noticeState
}

// beginHealth gives a timer that is created the health of one that has never run.
func (t *tenant) beginHealth(tm *timer, at interval) {
	tm.health = health{
		lastFailure: noInterval,
		calendar:    t.formerHolidays,
		history:     history{smallestKeep: tm.keepRuns, firstRun: noInterval},
	}
	t.beginPeriod(tm, noInterval, at)
	tm.life = tm.period
}

func (t *tenant) beginPeriod(tm *timer, lastSuccess, at interval) {
	next := &period{timerID: tm.id, lastSuccess: lastSuccess, notBefore: at, awaited: noInterval, mayMiss: noInterval}
	if tm.period != nil {
		next.life = tm.life
	}
	tm.period = next
	t.periods = append(t.periods, next)
}

// monitored reports whether the health of the timer is kept. Of any other only the attempts are.
func (t *timer) monitored() bool {
	return t.rule.recurs() || t.keepRuns != 0 || t.succeedWithin != 0 || t.notifies()
}

// changeSettings is what an apply and a touch do to the settings.
func (t *timer) changeSettings(s settings) {
	if s.succeedWithin != t.succeedWithin || s.notifies() != t.notifies() {
		t.reconfigured = true
		t.surelyAwaited = false
		t.notBefore.from = 0 // the manual does not say whether a resume counts that came before the deadline was set
	}
	if s.keepRuns != t.keepRuns {
		t.keep(s.keepRuns)
	}
	t.settings = s
}

// succeed settles a run as done. It ends the period.
func (t *tenant) succeed(tm *timer, run endedRun) {
	t.countSuccess(tm, run)
	t.endKey(tm)
	tm.ack(t.holidays, run.ended)
}

func (t *tenant) countSuccess(tm *timer, run endedRun) {
	at := run.ended
	if tm.monitored() {
		tm.addRun(run, tm.keepRuns)
		tm.noteDeadline()
		if deadline := tm.deadline(); !deadline.empty() && deadline.to < at.from {
			tm.expectMissedNotice()
		}
		tm.succeeded = true
		tm.recovers = tm.notifies()
		tm.failures = 0
		t.beginPeriod(tm, at, at)
	}
}

// settleSent settles an at-most-once run that was sent in an interval. Only its answer, if it has had one, counts for the health.
func (t *tenant) settleSent(tm *timer, run endedRun, sent interval) {
	switch {
	case run.outcome == runSucceeded:
		t.countSuccess(tm, run)
	case tm.monitored():
		tm.addRun(run, tm.keepRuns)
		if tm.rule.recurs() {
			tm.await(exactly(run.due), true)
		}
		if run.outcome == runFailed {
			tm.countFailure(run)
			tm.raise(failingNotice)
		}
	}
	t.endKey(tm)
	tm.ack(t.holidays, sent)
}

func (t *timer) countFailure(run endedRun) {
	t.failures++
	t.lastFailure = run.ended
	t.lastError = run.note
}

// fail settles an attempt as failed. The next one is due after a delay, unless the run is refused or has had its last.
func (t *tenant) fail(tm *timer, run endedRun, delay interval, refuse bool) {
	at := run.ended
	tm.runDue = run.due
	died := tm.nack(delay, refuse, t.holidays, at)
	if tm.monitored() {
		tm.countFailure(run)
	}
	if !died || tm.rule.recurs() {
		tm.raise(failingNotice)
	}
	if !died {
		return
	}
	t.endKey(tm)
	tm.raise(deadNotice)
	tm.addRun(run, tm.keepRuns)
	t.letters = append(t.letters, tm.payload)
	if tm.rule.recurs() {
		tm.await(exactly(run.due), true)
	} else {
		t.deadHealth[tm.payload] = tm.health
	}
}

// revive gives a timer that was redriven the health with which it died. It is failing until it succeeds, and may die again.
func (t *tenant) revive(tm *timer, at interval) {
	tm.health = t.deadHealth[tm.payload]
	tm.notBefore = at
	if tm.open[deadNotice] {
		tm.open[deadNotice] = false
		tm.open[failingNotice] = true
	}
}

// await notes a due time that a recurring timer leaves, or may leave, without a success. Its deadline goes on.
func (t *timer) await(due interval, surely bool) {
	if t.succeedWithin != 0 && !t.surelyAwaited {
		t.awaited = t.awaited.hull(due)
		t.surelyAwaited = surely
	}
}

// awaitsSince reports whether a deadline counts from a due time: the timer was not away then.
func (t *timer) awaitsSince(due millis) bool { return t.succeedWithin != 0 && t.notBefore.to < due }

// restartDeadline is what a resume does: nothing that was due during the pause is missed.
func (t *timer) restartDeadline(at interval) {
	t.notBefore = at
	t.awaited = noInterval
	t.surelyAwaited = false
}

// mayRestartDeadline is restartDeadline for an undo, which may have left the timer alone.
func (t *timer) mayRestartDeadline(at interval) {
	if t.succeedWithin != 0 {
		t.notBefore.to = at.to
		t.surelyAwaited = false
	}
}

// deadline is when the timer becomes missed unless it succeeds; empty if it never does.
func (t *timer) deadline() interval {
	if t.state != pending || t.succeedWithin == 0 {
		return noInterval
	}
	since := t.nextDue()
	if t.attempts > 0 {
		since = exactly(t.runDue)
	}
	since = since.hull(t.awaited)
	switch {
	case t.surelyAwaited:
		since = t.awaited
	case t.attempts == 0 && t.rule.skipHolidays && t.calendar.has(t.nextDue().from):
		since.to = forever // a run that had come when its day became a holiday may count or not
	}
	since = interval{from: max(since.from, t.notBefore.from), to: max(since.to, t.notBefore.to)}
	deadline := since.shifted(t.succeedWithin)
	if t.expiry != 0 {
		deadline.from = since.from // a timer that expires is missed at once
	}
	return deadline
}

// noteDeadline records that the timer, as it is now, may become missed.
func (t *timer) noteDeadline() {
	if deadline := t.deadline(); !deadline.empty() {
		t.mayMiss = t.mayMiss.hull(interval{from: deadline.from, to: forever})
	}
}

// compareHealth holds what a list says of a timer's health against the model. The list was begun at an instant.
func (t *timer) compareHealth(status *carillonv1.TimerStatus, at millis) error {
	failures := t.failures
	if !t.monitored() && t.attempts > 0 {
		failures = int64(t.attempts)
	}
	waits := t.state == pending
	switch {
	case status.FailuresInARow != failures:
		return fmt.Errorf("it has had %d failures in a row", failures)
	case status.Retrying != (waits && t.attempts > 0):
		return fmt.Errorf("retrying should be %v", !status.Retrying)
	case status.Failing != (waits && failures > 0):
		return fmt.Errorf("failing should be %v", !status.Failing)
	case !sameInstant(status.LastSuccess, t.lastSuccess):
		return fmt.Errorf("its last success was %v", t.lastSuccess)
	case t.monitored() && !(sameInstant(status.LastFailure, t.lastFailure) && sameNote(status.LastFailureError, t.lastError)):
		return fmt.Errorf("its last failure was %v, with %q", t.lastFailure, t.lastError)
	case !waits && status.Missed != nil:
		return fmt.Errorf("a timer that is %s is not missed", stateName(t.state))
	case !waits:
		return nil
	}
	return t.compareMissed(status.Missed, at)
}

func sameInstant(shown *timestamppb.Timestamp, known interval) bool {
	if shown == nil {
		return known.empty()
	}
	return known.contains(instantOf(shown))
}

func (t *timer) compareMissed(missed *carillonv1.Missed, at millis) error {
	deadline := t.deadline()
	if missed == nil {
		switch {
		case (t.missedAt != 0 || t.seen[missedNotice] > 0) && !t.reconfigured:
			return errors.New("it was missed, and has not succeeded since")
		case !deadline.empty() && deadline.to < at:
			return fmt.Errorf("its deadline was %v", deadline)
		}
		return nil
	}
	missedAt := instantOf(missed.At)
	switch {
	case deadline.empty() || missed.Reason == "":
		return errors.New("a missed timer has a deadline and a reason")
	case missedAt == t.missedAt:
		return nil
	case t.missedAt != 0 && !t.reconfigured:
		return fmt.Errorf("it has been missed since %s", show(t.missedAt))
	case !t.mayMiss.contains(missedAt):
		return fmt.Errorf("its deadline is %v", deadline)
	}
	t.missedAt = missedAt
	t.expectMissedNotice()
	return nil
}

// narrowMisses is called when a comparison has seen all that happened before an instant. Only a timer that waits may
// become missed from then on. A pause hides a miss, so that of a timer which does not wait may show later.
func (t *tenant) narrowMisses(at millis) {
	t.periods = slices.DeleteFunc(t.periods, func(p *period) bool { return p.succeeded })
	for _, p := range t.periods {
		p.mayMiss.to = min(p.mayMiss.to, at)
	}
	for _, tm := range t.all(func(tm *timer) bool { return tm.state == pending }) {
		tm.mayMiss = noInterval
		tm.noteDeadline()
	}
}
