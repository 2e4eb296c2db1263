package model

import (
	"bytes"
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// This file says which answer each call of a race gets in which state. What the call does to the timer is in timer.go.

const (
	ifExistsFail    = carillonv1.IfExists_IF_EXISTS_FAIL
	ifExistsKeep    = carillonv1.IfExists_IF_EXISTS_KEEP
	ifExistsReplace = carillonv1.IfExists_IF_EXISTS_REPLACE

	saysCancelled = carillonv1.CancelOutcome_CANCEL_OUTCOME_CANCELLED
	saysFiring    = carillonv1.CancelOutcome_CANCEL_OUTCOME_FIRING
	saysFired     = carillonv1.CancelOutcome_CANCEL_OUTCOME_FIRED

	// racingMove is by how much the job of a race moves its timer.
	racingMove = 10 * minute
)

// contested is the model of the timer of a race.
type contested struct {
	timer
	// revision is known exactly once an answer has shown it.
	revision interval
	// mayHaveBegun is true if a delivery has begun, or if a new leader cannot rule that out.
	mayHaveBegun bool
	// hadJob is true if a job has changed the timer.
	hadJob bool
	// cancelSaid is the outcome of the cancel that has ended the timer; unspecified if a job has.
	cancelSaid carillonv1.CancelOutcome
}

// reply is the answer to a write, as far as it must be the same each time.
type reply struct {
	// refusal is the reason of an error; empty for a success.
	refusal  string
	revision int64
	due      millis
	kept     bool
	outcome  carillonv1.CancelOutcome
}

func (r reply) String() string {
	switch {
	case r.refusal != "":
		return r.refusal
	case r.outcome != 0:
		return fmt.Sprintf("revision %d, %v", r.revision, r.outcome)
	case r.due == 0:
		return fmt.Sprintf("revision %d", r.revision)
	}
	return fmt.Sprintf("revision %d, due %s, kept %v", r.revision, show(r.due), r.kept)
}

// callRule changes the model as a call does, and says whether the call's answer fits. writeRule is the same for any answer.
type (
	callRule  func(m *contested, o *operation) bool
	writeRule func(m *contested, o *operation, r reply) bool
)

// isAt adopts the revision that an answer shows, if the timer may have it.
func (m *contested) isAt(revision int64) bool {
	fits := m.revision.contains(revision)
	m.revision = exactly(revision)
	return fits
}

// revise records a change, which gives the timer a higher revision.
func (m *contested) revise() { m.revision = interval{from: m.revision.from + 1, to: forever} }

// changedTo checks the answer to a call that has changed the timer and its due time.
func (m *contested) changedTo(r reply) bool {
	m.revise()
	return r.refusal == "" && m.isAt(r.revision) && m.isDue(r.due)
}

// refusal is why a change that expects a revision is refused; empty if it is not.
func (m *contested) refusal(expected int64) string {
	switch {
	case m.state == absent:
		return carillonv1.ReasonNotFound
	case !m.live():
		return carillonv1.ReasonNotPending
	case expected != 0 && m.revision != exactly(expected):
		return carillonv1.ReasonRevision
	}
	return ""
}

// changing is the rule of a write that needs a timer which has not ended.
func changing(expected int64, rule writeRule) writeRule {
	return func(m *contested, o *operation, r reply) bool {
		if refusal := m.refusal(expected); refusal != "" {
			return r.refusal == refusal
		}
		return rule(m, o, r)
	}
}

func scheduling(s settings, delay millis, ifExists carillonv1.IfExists, expected int64) writeRule {
	return func(m *contested, o *operation, r reply) bool {
		switch {
		case expected != 0 && m.refusal(expected) != "":
			return r.refusal == carillonv1.ReasonRevision
		case m.live() && ifExists == ifExistsFail:
			return r.refusal == carillonv1.ReasonAlreadyExists
		case m.live() && ifExists == ifExistsKeep:
			return r.kept && m.isAt(r.revision)
		}
		m.timer = *newTimer("", s, o.at().shifted(delay))
		m.period = &period{}
		return !r.kept && m.changedTo(r)
	}
}

func rescheduling(delay millis, expected int64) writeRule {
	return changing(expected, func(m *contested, o *operation, r reply) bool {
		m.reschedule(o.at().shifted(delay), o.at())
		return m.changedTo(r)
	})
}

func pausing(freeze bool, expected int64) writeRule {
	return changing(expected, func(m *contested, o *operation, r reply) bool {
		switch {
		case m.state == pending:
			m.revise()
		case m.hadJob:
			m.revision.to = forever // a second pause may be a change, which keeps an undo of the job away
		}
		m.pause(freeze, nil, o.at())
		return r.refusal == "" && m.isAt(r.revision)
	})
}

func resuming(expected int64) writeRule {
	return changing(expected, func(m *contested, o *operation, r reply) bool {
		if m.state != paused {
			return r.refusal == carillonv1.ReasonNotPaused
		}
		m.resume(o.at())
		return m.changedTo(r)
	})
}

func firingNow(expected int64) writeRule {
	return changing(expected, func(m *contested, o *operation, r reply) bool {
		switch {
		case m.state == paused:
			return r.refusal == carillonv1.ReasonPaused
		case r.due <= o.at().to && m.due.contains(r.due) && m.revision.contains(r.revision): // it is due already
			return m.isAt(r.revision) && m.isDue(r.due)
		}
		wasAhead := m.due.to > o.at().from
		m.setDue(o.at(), o.at())
		m.delivery = nil
		return wasAhead && m.changedTo(r)
	})
}

func cancelling(expected int64) writeRule {
	return func(m *contested, o *operation, r reply) bool {
		switch {
		case m.state == fired:
			return r.outcome == saysFired && m.isAt(r.revision)
		case m.state == cancelled:
			same := r.outcome == m.cancelSaid || m.cancelSaid == 0 && r.outcome != saysFired
			return r.refusal == "" && same && m.isAt(r.revision)
		case m.refusal(expected) != "":
			return r.refusal == m.refusal(expected)
		}
		fits := r.outcome == saysCancelled && m.delivery == nil || r.outcome == saysFiring && m.mayHaveBegun
		m.finish(cancelled, o.at())
		m.cancelSaid = r.outcome
		m.revise()
		return fits && m.isAt(r.revision)
	}
}

// reading is the rule of a get. The status is nil if it has found no timer.
func reading(status *carillonv1.TimerStatus) callRule {
	return func(m *contested, o *operation) bool {
		if !m.live() {
			return status.GetState() == m.state && m.isAt(status.GetRevision())
		}
		inFlight := m.delivery
		if o.disturbed && status.GetState() == pending {
			m.delivery = nil // a new leader does not know it, but takes its answer
		}
		fits := status != nil && m.matches(status, nil, o.at().to) && m.isAt(status.Revision)
		m.delivery = inFlight
		return fits
	}
}

// deliver begins a delivery if the timer waits for one. After a fault, one that is in flight may come again.
func (m *contested) deliver(token []byte, o *operation, latest millis) bool {
	waits := m.state == pending && m.due.from <= latest && (m.delivery == nil || o.disturbed)
	m.delivery = &delivery{token: token}
	m.mayHaveBegun = true
	return waits
}

func delivering(d *carillonv1.Delivery) callRule {
	return func(m *contested, o *operation) bool {
		same := string(d.Payload) == m.payload && d.Attempt == m.attempts+1 && m.isAt(d.Revision)
		return same && m.deliver(d.Token, o, instantOf(d.HandedOut))
	}
}

// deliveringUnseen is a delivery that a fault keeps from its consumer. Rules are applied when the race is over.
func deliveringUnseen(m *contested, o *operation) bool { return m.deliver(nil, o, now()) }

// releasingUnseen is a node's noticing that. It counts no attempt.
func releasingUnseen(m *contested, _ *operation) bool {
	unseen := m.delivery != nil && m.delivery.token == nil
	m.delivery = nil
	m.revise()
	return unseen
}

// answering is the rule of a nack, or of an ack if there is none. An answer has no request ID. If it was sent several times,
// one may have counted although the last was stale.
func answering(token []byte, nack *carillonv1.Nack, outcome carillonv1.SettleOutcome, attempts int) callRule {
	done := outcome == carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE
	return func(m *contested, o *operation) bool {
		if m.delivery == nil || !bytes.Equal(m.delivery.token, token) {
			return !done
		}
		if nack == nil {
			m.ack(nil, o.at())
		} else {
			m.nack(exactly(nack.Delay.AsDuration().Milliseconds()), false, nil, o.at())
		}
		m.revise()
		return done || attempts > 1
	}
}

// runningJob is the rule of a job that has ended. It changes the timer once, unless it reports that it has skipped it.
func runningJob(ended *carillonv1.Job) callRule {
	return func(m *contested, o *operation) bool {
		selects := m.live() && (ended.Action != "pause" || m.state == pending)
		if ended.Changed == 0 {
			return !selects || ended.Skipped > 0
		}
		switch ended.Action {
		case "cancel":
			m.finish(cancelled, o.at())
			m.cancelSaid = 0
		case "pause":
			m.pause(false, nil, o.at())
		case "move":
			m.moveBy(racingMove, o.at())
		}
		m.hadJob = true
		m.revise()
		return selects && ended.Changed == 1
	}
}
