package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An at-most-once run is completed before it is sent, when nobody knows how it will go. Until its consumer answers, it is
// neither a success nor a failure, and its deadline goes on. The answer is an ordinary Complete or Retry, whose token no
// longer fits the timer. It changes only the health.
//
// A recurring timer waits for those answers itself (Extra.sent). A timer that ends leaves a stand-in, a side record
// with its health and its Reporting, so that its ID is free and it can still be missed or fail. The stand-in goes with
// the answer, or when that is no longer expected. A timer without a health or a receipt waits for nothing.

// answersLevel is the feature level from which such a run waits for its answer. Below it, a run that was sent counts as
// a success.
const answersLevel = 5

// recordSent is called when an at-most-once run is completed.
func (sm *machine) recordSent(t *target, e *edit, m *logv1.Complete) {
	run := e.attemptedRun(runSent, sm.s.now(), sm.s.now(), "")
	run.Attempts++
	run.SentRevision = m.Revision
	wantsAnswer := e.extra.Retention != nil // its receipt is to say how it went
	sm.updateHealth(t, e, func(timer monitored) {
		timer.addRun(run)
		timer.await(run.DueMs)
		wantsAnswer = true
	})
	if wantsAnswer {
		answered := cmp.Or(e.extra.Sent.GetAnswered(), m.Revision-1)
		e.extra.Sent = &logv1.Sent{Revision: m.Revision, DueMs: run.DueMs, Answered: answered}
	}
}

// leaveStandIn is called before a timer ends with a run that is sent.
func (s *state) leaveStandIn(t *target, e *edit) {
	if e.extra.Sent == nil {
		return
	}
	x := e.extra
	standIn := &edit{
		body:    body{due: e.body.due, created: e.body.created},
		profile: profile{queue: e.profile.queue, retry: e.profile.retry},
		extra: &logv1.Extra{
			AwaitsAnswer: true,
			Sent:         x.Sent,
			Webhook:      x.Webhook,
			Reporting:    x.Reporting,
			Retention:    x.Retention,
			Health:       x.Health,
			RunOf:        x.RunOf,
		},
	}
	s.dropSideRecord(standInNamespace(t.namespace), t.id)
	place := s.find(standInNamespace(t.namespace), t.id)
	standIn.record.nextDue = s.standInEnd(standIn)
	s.refile(&place, standIn, s.revise())
	s.insert(&place, &standIn.record, &standIn.body)
}

// standInEnd is when a stand-in goes if no answer comes. It outlasts any outage while it has still to be missed.
func (s *state) standInEnd(e *edit) int64 {
	if e.hasDeadline() && e.extra.RunOf == nil && e.extra.Health.GetMissed() == nil {
		return maxDueMillis
	}
	return s.clock + max(s.retention, e.profile.retry.Lease) + e.extra.Reporting.GetSucceedWithinMs()
}

// standInOf finds the stand-in of a timer.
func (s *state) standInOf(t *target) target {
	if s.sideRecords.count == 0 {
		return target{}
	}
	return s.find(standInNamespace(t.namespace), t.id)
}

// awaitingAnswer finds the timer, or the stand-in, that waits for the answer to a run with a revision in its token.
func (s *state) awaitingAnswer(t *target, revision uint64) target {
	for _, candidate := range []target{*t, s.standInOf(t)} {
		if !candidate.found || !s.table.profiles[candidate.record.profile].extra {
			continue
		}
		x := s.edit(&candidate).extra
		isNewest := x.Sent.GetAnswered() < revision && revision <= x.Sent.GetRevision()
		if isNewest || x.Sent != nil && sentRun(x.Health, revision) != nil {
			return candidate
		}
	}
	return target{}
}

// sentRun finds a run of the history that has no answer yet.
func sentRun(health *logv1.Health, revision uint64) *logv1.Run {
	i := slices.IndexFunc(health.GetRuns(), func(run *logv1.Run) bool { return run.SentRevision == revision })
	if i < 0 || revision == 0 {
		return nil
	}
	return health.Runs[i]
}

// answer is what a consumer says of an at-most-once run. The text is its note or its error.
type answer struct {
	revision uint64
	outcome  uint32
	text     string
}

// recordAnswer applies the answer to an at-most-once run. If none is awaited, the result is the refusal of its token.
func (sm *machine) recordAnswer(t *target, a answer, refusal Result) Result {
	holder := sm.s.awaitingAnswer(t, a.revision)
	if !holder.found {
		return refusal
	}
	e := sm.s.edit(&holder)
	timer := target{namespace: t.namespace, id: t.id, slot: holder.slot, found: true, record: holder.record}
	sm.updateHealth(&timer, e, func(m monitored) { sm.countAnswer(m, e.extra.Sent, a) })
	if !e.extra.AwaitsAnswer {
		sm.putHealth(t, e)
		return Result{Revision: e.record.revision}
	}
	sm.s.amendEnd(t, e, a)
	if a.revision == e.extra.Sent.Revision {
		sm.s.remove(&holder)
	} else {
		sm.s.putStandIn(&holder, e)
	}
	return Result{Revision: sm.s.revision}
}

// countAnswer changes the history and the health. An answer that a later run's has overtaken changes only the history.
func (sm *machine) countAnswer(m monitored, sent *logv1.Sent, a answer) {
	now := sm.s.now()
	run := cmp.Or(sentRun(m.health, a.revision), &logv1.Run{DueMs: sent.DueMs, StartedMs: now, Attempts: 1})
	run.Outcome = a.outcome
	run.Note = cutError(a.text, MaxNoteBytes)
	run.SentRevision = 0
	run.DurationMs = max(0, now-run.StartedMs)
	if a.revision <= sent.Answered {
		return
	}
	sent.Answered = a.revision
	if a.outcome == runFailed {
		m.noteFailure(now, cutError(a.text, MaxErrorBytes))
		sm.raise(m, NoticeFailing, run)
		return
	}
	sm.missIfLate(m)
	sm.noteSuccess(m, run)
	if sent.Revision > a.revision {
		m.await(sent.DueMs)
	}
}

func (s *state) putStandIn(standIn *target, e *edit) {
	e.record.nextDue = s.standInEnd(e)
	s.refile(standIn, e, s.revise())
	s.replace(standIn, &e.record, &e.body)
}

// amendEnd lets a timer end anew, now that an answer has come, with the health of its stand-in.
func (s *state) amendEnd(t *target, standIn *edit, a answer) {
	it := s.finishedOrReceipt(t)
	if t.found || it == nil || it.created != standIn.body.created {
		return // a later timer has the ID
	}
	l := it.decodeLife()
	l.health = standIn.extra.Health
	it.namespace = t.namespace
	it.id = t.id
	it.queue = strings.Clone(it.queue)
	if a.revision == standIn.extra.Sent.Revision {
		l.unanswered = false
		if a.outcome == runFailed {
			it.attempt++
			l.failures = []*logv1.Failure{{AtMs: s.now(), Epoch: l.epoch, HandedMs: l.dispatched, Error: a.text}}
		}
	}
	it.at, it.life = s.clock, l.append(nil, s.clock)
	it.revision = s.revise() // a split finds by it that the receipt has changed
	if seq, ok := s.findFinished(t); ok {
		s.forgetFinished(seq)
	}
	s.keepFinished(t.hash, it)
	s.keepReceipt(s.finished.Last(), standIn.extra.Retention)
	for s.finished.Over() {
		s.forgetFinished(s.finished.First())
	}
}

// missStandIn is miss for a timer that has ended with a run whose answer has not come.
func (sm *machine) missStandIn(t, standIn *target, reason string) Result {
	e := sm.s.edit(standIn)
	sm.markMissed(e.monitored(t), reason)
	sm.s.putStandIn(standIn, e)
	return Result{Revision: sm.s.revision}
}
