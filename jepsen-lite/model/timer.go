package model

import (
	"fmt"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The states of a timer in the model. A pending timer with a delivery is what the API calls firing.
const (
	absent    = carillonv1.State_STATE_UNSPECIFIED
	pending   = carillonv1.State_STATE_PENDING
	firing    = carillonv1.State_STATE_FIRING
	paused    = carillonv1.State_STATE_PAUSED
	fired     = carillonv1.State_STATE_FIRED
	cancelled = carillonv1.State_STATE_CANCELLED
	dead      = carillonv1.State_STATE_DEAD
	expired   = carillonv1.State_STATE_EXPIRED
)

// failoverMargin is how far ahead of its start a new leader takes timers for delivered by its predecessor, at most.
const failoverMargin = 2 * second

// settings are what a client says about a timer, besides when it is due.
type settings struct {
	queue, key, payload string
	// group is the label by which jobs select the timer; empty for one that jobs leave alone.
	group       string
	priority    int32
	atMostOnce  bool
	maxAttempts int32
	expiry      millis
	window      millis
	rule        rule
	reporting
}

// timer is the model of one timer ID. Its methods are the manual's rules; each takes the interval in which the call ran.
type timer struct {
	id string
	settings
	state carillonv1.State
	// due is when the next delivery may start. Of a frozen timer left counts instead.
	due    interval
	frozen bool
	left   interval
	// frozenAt is the instant at which the time of a frozen timer stands: left counts from there.
	frozenAt interval
	attempts int32
	// lapsed is true if a lease has ended without an answer, so its consumer may still be at work.
	lapsed bool
	// delivery is the one in flight whose answer still counts.
	delivery *delivery
	// changed is when a step last changed the timer, version how often one has.
	changed millis
	version int
	// movedOn is when the timer was last seen to have dropped a run that was due, without a step.
	movedOn millis
	// pausedBy is the job that has paused the timer; nil if a client has.
	pausedBy *job
	// mayHaveChanged is true if an undo may take the timer for changed, although the list shows no difference.
	mayHaveChanged bool

	// slack is how late a touched timer may be after a change of leader. No touch moves it beyond bound.
	slack      millis
	firstTouch interval
	bound      interval

	recurrence
	health
	runKey

	// otherwise is what else the timer may be after a step whose outcome the manual leaves open. The next comparison decides.
	otherwise *timer
}

// delivery is one that the run has received and not answered.
type delivery struct {
	id, queue, key string
	token          []byte
	// due is that of its run, and dispatched when it began.
	due, dispatched millis
	// limits is the latest version of the queue's limits that must count it.
	limits int
	// inDoubt is true if the cluster may have forgotten it, and may deliver the timer again.
	inDoubt bool
	// stream is the Work stream on which it came and is answered; nil for a delivery of Receive.
	stream *stream
}

func newTimer(id string, s settings, due interval) *timer {
	return &timer{
		id:         id,
		settings:   s,
		state:      pending,
		due:        due,
		firstTouch: noInterval,
		bound:      noInterval,
		recurrence: recurrence{candidates: noInterval},
	}
}

func (t *timer) copy() *timer {
	c := *t
	return &c
}

// orElse adds a last possibility to what the timer may be.
func (t *timer) orElse(other *timer) {
	for t.otherwise != nil {
		t = t.otherwise
	}
	t.otherwise = other
}

func (t *timer) live() bool { return t.state == pending || t.state == paused }

// noteChange records that a step has changed the timer.
func (t *timer) noteChange(at interval) {
	t.changed = at.to
	t.version++
	t.mayHaveChanged = false
	t.noteDeadline()
}

func (t *timer) finish(how carillonv1.State, at interval) {
	t.state = how
	t.delivery = nil
	t.noteChange(at)
}

// nextDue is all that the model knows about when the timer is due.
func (t *timer) nextDue() interval {
	due := t.due
	if !due.empty() {
		due.to += t.slack
	}
	if t.candidates.empty() {
		return due
	}
	return due.hull(interval{from: t.candidates.from, to: t.candidates.to + t.window})
}

// setDue gives the timer a due time; a frozen timer keeps the time until then.
func (t *timer) setDue(due, at interval) {
	t.due = due
	t.slack = 0
	t.candidates = noInterval
	t.keepLeft(at)
	t.noteChange(at)
}

// keepLeft stops the countdown of a frozen timer at an instant.
func (t *timer) keepLeft(at interval) {
	if t.frozen {
		t.frozenAt = at
		t.left = t.nextDue().leftAt(at)
	}
}

// ownTime is the time of the timer during a call. That of a frozen timer stands still.
func (t *timer) ownTime(at interval) interval {
	if t.frozen {
		return t.frozenAt
	}
	return at
}

// reschedule forgets failed attempts and the delivery in flight.
func (t *timer) reschedule(due, at interval) {
	t.moveKey(due)
	t.attempts = 0
	t.importedBackoff = false
	t.firstRun = noInterval
	t.setDue(due, at)
	t.delivery = nil
	t.chosen = []interval{due}
	t.run = due.from
	t.offset = 0
	t.judged = 0
}

// moveBy shifts the due time, or the time that is left of a frozen timer.
func (t *timer) moveBy(by millis, at interval) {
	left := t.left
	t.reschedule(t.nextDue().shifted(by), at)
	if t.frozen {
		t.left = interval{from: max(0, left.from+by), to: max(0, left.to+by) + 1} // the cluster rounds a delay up
		t.due = at.plus(t.left)
	}
}

func (t *timer) pause(freeze bool, by *job, at interval) {
	if t.state == paused {
		if by == nil && t.pausedBy != nil {
			t.pausedBy = nil
			t.noteChange(at)
		} else if by == nil {
			t.mayHaveChanged = true // the manual does not say whether a client's second pause is a change
		}
		return
	}
	t.state = paused
	t.pausedBy = by
	t.frozen = freeze
	t.keepLeft(at)
	t.noteChange(at)
}

// resume makes the answer to a delivery in flight count for nothing.
func (t *timer) resume(at interval) {
	t.state = pending
	t.pausedBy = nil
	t.delivery = nil
	t.restartDeadline(at)
	if t.frozen {
		t.frozen = false
		t.firstRun = noInterval
		t.setDue(at.plus(t.left), at)
		if t.attempts == 0 && !t.importedBackoff {
			t.moveKey(t.due)
			t.offset = 0
			t.judged = 0
		}
	}
	t.noteJudged(at)
	t.noteChange(at)
}

// touch moves a pending or paused timer to a delay from now, but not beyond its bound. A timer that has been delivered begins anew.
func (t *timer) touch(delay, maxWait, slack millis, at interval) {
	if t.attempts > 0 || t.firstTouch.empty() {
		t.firstTouch = at
		t.bound = noInterval
	}
	if t.bound.empty() && maxWait != 0 {
		t.bound = t.firstTouch.shifted(maxWait)
	}
	due := at.shifted(delay)
	if !t.bound.empty() {
		due = interval{from: min(due.from, t.bound.from), to: min(due.to, t.bound.to)}
	}
	t.reschedule(due, at)
	t.runID = 0
	if t.state == pending {
		t.slack = slack
	}
}

// ack settles the delivery as done.
func (t *timer) ack(h holidays, at interval) {
	if t.rule.recurs() {
		t.finishRun(h, at)
		return
	}
	t.finish(fired, at)
}

// nack settles the delivery as failed, and reports whether that has made a dead letter.
func (t *timer) nack(delay interval, refuse bool, h holidays, at interval) (died bool) {
	t.delivery = nil
	t.attempts++
	died = refuse || t.maxAttempts != 0 && t.attempts >= t.maxAttempts
	switch {
	case died && t.rule.recurs():
		t.finishRun(h, at)
	case died:
		t.finish(dead, at)
	default:
		t.setDue(at.plus(delay), at)
	}
	return died
}

// mayHaveExpired reports whether the timer may be gone by itself: its expiry has passed, or its next attempt would come
// after that.
func (t *timer) mayHaveExpired(at millis) bool {
	return t.expiry != 0 && (t.expiry <= at || t.expiry <= t.due.to)
}

func (t *timer) String() string {
	parts := []string{stateName(t.state)}
	switch {
	case !t.live():
	case t.frozen:
		parts = append(parts, fmt.Sprintf("frozen with %v left", t.left))
	default:
		parts = append(parts, fmt.Sprintf("due %v", t.nextDue()))
	}
	if t.delivery != nil {
		parts = append(parts, "in flight")
	}
	parts = append(parts, fmt.Sprintf("%d failed attempts", t.attempts))
	if t.rule.recurs() {
		parts = append(parts, fmt.Sprintf("run %s", show(t.run)))
	}
	if t.otherwise != nil {
		parts = append(parts, "or else "+t.otherwise.String())
	}
	return strings.Join(parts, ", ")
}

func stateName(s carillonv1.State) string {
	if s == absent {
		return "absent"
	}
	return strings.ToLower(strings.TrimPrefix(s.String(), "STATE_"))
}
