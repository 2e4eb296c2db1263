package raftfsm

import (
	"strconv"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The commands that settle a delivery, by its token: Complete for an ack, Retry for a nack or the end of a lease. Expire
// ends a timer that was not delivered in time.

// complete ends the timer of a delivery, or moves a recurring timer on to m.Next, which the leader has computed. With
// m.Ahead it completes an at-most-once run before that is sent (cmd_sent.go).
func (sm *machine) complete(t *target, m *logv1.Complete) Result {
	if r := sm.s.checkDelivery(t, m); r != nil {
		if m.Ahead {
			return *r
		}
		return sm.recordAnswer(t, answer{revision: m.Revision, outcome: runSucceeded, text: m.Note}, *r)
	}
	l := life{dispatched: m.HandedMs, epoch: m.TokenEpoch, unanswered: m.Ahead && sm.s.level >= answersLevel}
	if !sm.s.table.profiles[t.record.profile].extra {
		if m.Ahead {
			return Result{Code: StaleToken, Revision: t.record.revision, Detail: "it is not at-most-once"}
		}
		return sm.end(t, nil, Fired, false, l)
	}
	e := sm.s.edit(t)
	if m.Ahead && (!e.extra.AtMostOnce || e.extra.Paused || m.TokenEpoch != sm.s.epoch) {
		return Result{Code: StaleToken, Revision: t.record.revision, Detail: "it is not to be completed ahead"}
	}
	if e.extra.Repeat == nil {
		sm.recordSuccess(t, e, m)
		return sm.end(t, e, Fired, false, l)
	}
	if r := sm.s.checkNext(t, m.Next); r != nil {
		return *r
	}
	sm.recordSuccess(t, e, m)
	e.extra.Repeat.Fired++
	sm.recordSkipped(t, e, m.Next)
	return sm.moveToNextRun(t, e, sm.s.withExtraRun(e, m.Next), l)
}

// retry counts a failed attempt. The timer is due again at m.DueMs, the end of the back-off that the leader has
// computed, unless it expires before that or becomes a dead letter. With m.Returned the delivery has come back without
// having failed: no attempt is counted, and the due time stays. A token that no longer fits may still be the answer to
// an at-most-once run (cmd_sent.go).
func (sm *machine) retry(t *target, m *logv1.Retry) Result {
	s := sm.s
	if r := s.validDue(m.DueMs, false); r != nil && !m.Returned {
		return *r
	}
	if r := sm.s.checkDelivery(t, m); r != nil {
		if m.Returned {
			return *r
		}
		return sm.recordAnswer(t, answer{revision: m.Revision, outcome: runFailed, text: m.Error}, *r)
	}
	s.noteKept(&t.record)
	e := s.edit(t)
	e.extra.OutRevision = 0
	if m.Returned {
		sm.observer.deliveryReturned(t.key(), e.body.created, e.body.due, m)
		if r := e.extra.Repeat; s.level >= 2 && r.GetMisfire() == misfireOne && r.MaxLateMs == 0 && e.body.due >= r.TickMs {
			r.BacklogMs = max(r.BacklogMs, r.TickMs) // a handler may have begun it, so no later due time stands in for it
		}
		return sm.put(t, e)
	}
	if e.record.attempt < 1<<32-1 {
		e.record.attempt++
	}
	e.body.lastError = cutError(m.Error, MaxErrorBytes)
	e.fail(&logv1.Failure{AtMs: s.now(), Epoch: m.TokenEpoch, HandedMs: m.HandedMs, Error: m.Error, Lapsed: m.Lapsed})
	l := life{dispatched: m.HandedMs, epoch: m.TokenEpoch}
	most := e.profile.retry.MaxAttempts
	usedUp := most > 0 && e.record.attempt >= most
	sm.observer.attemptFailed(e.profile.queueKey(), m.Dead || usedUp)
	switch {
	case m.Dead:
		return sm.endAsDeadLetter(t, e, m.Next, deadRefused, l)
	case usedUp:
		return sm.endAsDeadLetter(t, e, m.Next, deadAttempts, l)
	}
	sm.recordFailure(t, e)
	if e.extra.ExpiryMs != 0 && m.DueMs >= e.extra.ExpiryMs {
		sm.recordExpiry(t, e)
		return sm.end(t, e, Expired, false, l)
	}
	e.record.nextDue = m.DueMs
	s.updateTimeLeft(e)
	return sm.put(t, e)
}

// fail notes a failed attempt.
func (e *edit) fail(failure *logv1.Failure) {
	x := e.extra
	if n := len(x.Failures); n >= maxFailures {
		x.Failures = x.Failures[n-maxFailures+1:]
	}
	failure.Error = cutError(failure.Error, maxFailureBytes)
	x.Failures = append(x.Failures, failure)
}

// expire ends a timer whose expiry has passed by the clock of the log.
func (sm *machine) expire(t *target, m *logv1.Expire) Result {
	if r := sm.s.checkUnchanged(t, m.Revision, m.Attempt); r != nil {
		return *r
	}
	e := sm.s.edit(t)
	if expiry := sm.s.table.header(&t.record).Expiry; expiry == 0 || sm.s.now() < expiry || e.extra.Paused {
		return Result{Code: StaleToken, Revision: t.record.revision, Detail: "it has not expired"}
	}
	sm.recordExpiry(t, e)
	return sm.end(t, e, Expired, false, life{})
}

// checkNext refuses a command about a recurring timer whose leader did not know where it goes on: its table was behind.
func (s *state) checkNext(t *target, n *logv1.Next) *Result {
	if n == nil || n.Rule != s.appliedRule(t) && (s.level < ReportingLevel || n.Rule != ruleHash(s.edit(t).extra.Repeat)) {
		return &Result{Code: StaleEpoch, Detail: unknownRule}
	}
	return validNext(n)
}

const unknownRule = "the leader did not know that the timer repeats: nothing was changed"

// NeedsPrepareAgain reports whether a command was prepared for a rule which its timer no longer has, and is to be proposed
// again.
func (r *Result) NeedsPrepareAgain() bool { return r.Code == StaleEpoch && r.Detail == unknownRule }

// moveToNextRun moves a recurring timer on, or ends it if nothing follows.
func (sm *machine) moveToNextRun(t *target, e *edit, n *logv1.Next, l life) Result {
	if !e.continues(n) {
		return sm.end(t, e, Fired, false, l)
	}
	sm.s.noteKept(&t.record)
	sm.s.setNextRun(e, n)
	return sm.put(t, e)
}

// continues reports whether a recurring timer goes on.
func (e *edit) continues(n *logv1.Next) bool {
	r := e.extra.Repeat
	if n.Ended || r.MaxCount > 0 && r.Fired >= r.MaxCount {
		return false
	}
	return e.extra.ExpiryMs == 0 || n.DueMs < e.extra.ExpiryMs
}

// setNextRun gives a recurring timer its next due time. A paused one stays paused.
func (s *state) setNextRun(e *edit, n *logv1.Next) {
	r := e.extra.Repeat
	e.dropEvent(n.TickMs)
	s.markArmed(r, n.TickMs)
	r.TickMs = n.TickMs
	r.BacklogMs = n.BacklogMs
	r.SinceMs = 0
	r.DisplacedMs = 0
	s.accept(e, n.DueMs)
	e.resetAttempts()
	e.extra.OutRevision = 0
	s.updateTimeLeft(e)
}

// checkDelivery refuses a command unless the target is still at the delivery that the command settles. It also refuses
// a token of an epoch that has not begun. A delivery that was in flight when its timer was paused still counts.
func (s *state) checkDelivery(t *target, m interface {
	GetRevision() uint64
	GetAttempt() uint32
	GetTokenEpoch() uint64
}) *Result {
	if r := validKey(t.namespace, t.id); r != nil {
		return r
	}
	if !s.tokenMatches(t, m.GetRevision(), m.GetAttempt()) {
		return stale(t)
	}
	if epoch := m.GetTokenEpoch(); epoch > s.epoch {
		return futureEpoch(t, epoch, s.epoch)
	}
	return nil
}

// tokenMatches reports whether a token of the revision and attempt is good for the target.
func (s *state) tokenMatches(t *target, revision uint64, attempt uint32) bool {
	if !t.found || t.record.attempt != attempt {
		return false
	}
	p := &s.table.profiles[t.record.profile]
	if p.parked {
		return revision != 0 && s.edit(t).extra.OutRevision == revision
	}
	return s.table.tokenRevision(&t.record) == revision
}

// checkUnchanged is checkDelivery for a command without a delivery, an Advance or an Expire: it refuses the command if
// the target has changed.
func (s *state) checkUnchanged(t *target, revision uint64, attempt uint32) *Result {
	if r := validKey(t.namespace, t.id); r != nil {
		return r
	}
	if !t.found || s.table.tokenRevision(&t.record) != revision || t.record.attempt != attempt {
		return stale(t)
	}
	return nil
}

// futureEpoch is the answer to a token of an epoch that has not been.
func futureEpoch(t *target, tokenEpoch, epoch uint64) *Result {
	return &Result{
		Code:     StaleToken,
		Revision: t.record.revision,
		Detail:   "its epoch " + revisionText(tokenEpoch) + " has not been, it is " + revisionText(epoch),
	}
}

func stale(t *target) *Result {
	if !t.found {
		return &Result{Code: StaleToken, Detail: "no such timer is pending"}
	}
	r := &t.record
	return &Result{
		Code:     StaleToken,
		Revision: r.revision,
		Detail:   "revision " + revisionText(r.revision) + ", attempt " + revisionText(uint64(r.attempt)),
	}
}

func revisionText(revision uint64) string { return strconv.FormatUint(revision, 10) }
