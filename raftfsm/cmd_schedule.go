package raftfsm

import (
	"strconv"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Values of Schedule.if_exists.
const (
	ifExistsFail    = 0
	ifExistsReplace = 1
	ifExistsKeep    = 2
)

// once runs a write with a request ID only if it is not remembered, and remembers its answer.
func (sm *machine) once(c *command, write func() Result) Result {
	var r Result
	if sm.s.again(c, &r) {
		return r
	}
	r = write()
	sm.s.keep(c, &r)
	return r
}

// again answers a write that is remembered.
func (s *state) again(c *command, r *Result) bool {
	if len(c.requestID) == 0 {
		return false
	}
	it, ok := s.findRequest(c.request)
	if ok {
		*r = it.result(c.resultKind())
	}
	return ok
}

// keep remembers the answer to a write with a request ID. A refusal is remembered, too: a cancel that found no timer
// must not take a later one when it is repeated. StaleEpoch is no answer, since it asks for the repetition.
func (s *state) keep(c *command, r *Result) {
	if len(c.requestID) == 0 || r.Code == StaleEpoch {
		return
	}
	it := requestItem{key: c.request, revision: r.Revision, at: s.clock}
	it.due, it.answer = r.pack(c.resultKind())
	if s.level >= refusalsLevel {
		it.code, it.detail = r.Code, r.Detail
	} else if r.Code != OK {
		return
	}
	s.remember(&it)
}

func revisionText(revision uint64) string { return strconv.FormatUint(revision, 10) }

// schedule writes its result where it stays: a Result is long, and this is the command that comes most.
func (sm *machine) schedule(c *command, m *logv1.Schedule, r *Result) {
	if refused := sm.s.refuseSchedule(c, m); refused != nil {
		*r = *refused
		return
	}
	if !sm.s.again(c, r) {
		sm.scheduleNow(c, m, r)
		sm.s.keep(c, r)
	}
}

func (sm *machine) scheduleNow(c *command, m *logv1.Schedule, result *Result) {
	s := sm.s
	t := target{namespace: c.namespace, id: c.id, hash: c.hash}
	s.look(&t)
	switch r := scheduleDecided(&t, m); {
	case m.Touch != nil:
		*result = sm.touch(&t, c, m)
	case m.Apply != nil:
		*result = sm.declare(&t, c, m)
	case r != nil:
		*result = *r
		if r.Code == OK { // the timer is kept
			result.Due = t.record.dueBy(c.knownDue)
		}
	default:
		if t.pending {
			sm.reportInFlight(&t, m.Firing, result)
		}
		if m.Imported != nil {
			s.takeImported(m)
		}
		result.Revision, result.Due, result.Warning = sm.create(&t, c, m), m.DueMs, firstRunWarning(m)
	}
}

// create puts the timer of a schedule in the target's place, and returns its revision.
func (sm *machine) create(t *target, c *command, m *logv1.Schedule) uint64 {
	if t.pending {
		sm.s.inheritNotices(t, m)
	}
	var r record
	var b body
	sm.recordOf(c, m, &r, &b)
	if t.pending {
		sm.change(t, &r, &b)
	} else {
		sm.add(t, &r, &b)
	}
	return r.revision
}

// reportInFlight says in the answer to a change by a client that a delivery of the timer as it is before is, or may be,
// under way. Firing is what all replicas know of that, and keep with the answer. A delivery can have begun since
// Prepare: the caller that waits is told.
func (sm *machine) reportInFlight(t *target, firing bool, r *Result) {
	r.inFlight = sm.observer.wasDispatched(t.slot)
	if sm.s.level > 0 && (firing || sm.s.table.profiles[t.record.profile].parked && sm.s.edit(t).extra.OutRevision != 0) {
		r.Answer = AnswerFiring
	}
}

// scheduleDecided is the result of a schedule that changes nothing; nil if it does.
func scheduleDecided(t *target, m *logv1.Schedule) *Result {
	old := &t.record
	switch {
	case !t.pending && m.ExpectedRevision != 0:
		return &Result{Code: RevisionMismatch, Detail: revisionText(0)}
	case !t.pending:
		return nil
	case m.ExpectedRevision != 0 && m.ExpectedRevision != old.revision:
		return &Result{Code: RevisionMismatch, Revision: old.revision, Detail: revisionText(old.revision)}
	case m.IfExists == ifExistsKeep:
		return &Result{Revision: old.revision, Due: old.nextDue, Answer: AnswerKept}
	case m.IfExists == ifExistsFail:
		return &Result{Code: AlreadyExists, Revision: old.revision, Detail: revisionText(old.revision)}
	}
	return nil
}

// add puts a new timer in the target's place, also in that of one that finished. Its profile has been counted.
func (sm *machine) add(t *target, r *record, c *body) {
	if seq, ok := sm.s.findFinished(t); ok {
		sm.s.forget(seq)
	}
	sm.s.insert(t, r, c)
	sm.observer.timerAdded(t.slot, t.key())
	sm.arm(t.slot, r)
}

// change puts a changed timer in the target's place. Its profile has been counted. A delivery of the timer as it was no
// longer counts.
func (sm *machine) change(t *target, r *record, c *body) Result {
	sm.observer.tokenEnded(t.slot)
	return sm.rewrite(t, r, c)
}

// rewrite is the part of change that leaves a delivery in flight alone.
func (sm *machine) rewrite(t *target, r *record, c *body) Result {
	sm.observer.timerChanging(*t)
	sm.s.replace(t, r, c)
	sm.arm(t.slot, r)
	return Result{Revision: r.revision, Due: r.nextDue}
}

// recordOf fills in the two parts of a new timer.
func (sm *machine) recordOf(c *command, m *logv1.Schedule, r *record, b *body) {
	s := sm.s
	s.accepted++
	r.nextDue, r.accepted, r.revision, r.profile = m.DueMs, s.accepted, s.revise(), s.profileOf(c.namespace, m)
	b.id, b.due, b.created, b.payload, b.extra = c.id, m.DueMs, s.now(), m.Payload, encodeExtra(m.Extra)
	b.headers, b.labels = s.pairsOf(m)
}

// profileOf counts one more use of what the timer shares with others.
func (s *state) profileOf(namespace string, m *logv1.Schedule) uint32 {
	p := profile{namespace: namespace, queue: m.Queue, contentType: m.ContentType, retry: policyOf(m.Retry)}
	if m.Extra != nil {
		p.mark(m.Extra)
	}
	return s.table.intern(s.seed, &p)
}

// pairsOf is the headers and labels of a timer as they lie in a blob, good until the next call.
func (s *state) pairsOf(m *logv1.Schedule) (headers, labels []byte) {
	b := wire.AppendPairs(s.attributes[:0], m.Headers)
	n := len(b)
	b = wire.AppendPairs(b, m.Labels)
	s.attributes = b
	return b[:n], b[n:]
}

func (sm *machine) cancel(t *target, c *command, m *logv1.Cancel) Result {
	if r := validKey(t.namespace, t.id); r != nil {
		return *r
	}
	if r := validRequestID(c.requestID); r != nil {
		return *r
	}
	dispatched := t.pending && sm.observer.wasDispatched(t.slot)
	r := sm.once(c, func() Result { return sm.cancelNow(t, m) })
	// Only a released delivery lock lets a timer be dispatched between Prepare and here. The caller that waits is told;
	// what is remembered is what all replicas know.
	if dispatched && r.Code == OK && !sm.s.unchanged(t) {
		r.Answer = AnswerFiring
	}
	return r
}

func (sm *machine) cancelNow(t *target, m *logv1.Cancel) Result {
	s := sm.s
	if r := s.cancelDecided(t, m); r != nil {
		if !t.pending {
			s.void(t, s.revision+1)
		}
		return *r
	}
	var e *edit
	firing := m.Firing
	if s.table.profiles[t.record.profile].extra {
		e = s.edit(t)
		firing = firing || e.extra.OutRevision != 0
		sm.recordCancel(t, e)
	}
	r := sm.end(t, e, Cancelled, firing, life{})
	r.Answer = AnswerCancelled
	if firing {
		r.Answer = AnswerFiring
	}
	return r
}

// cancelDecided is the result of a cancel that changes nothing; nil if it does.
func (s *state) cancelDecided(t *target, m *logv1.Cancel) *Result {
	if t.pending {
		return t.record.expect(m.ExpectedRevision)
	}
	it := s.knownEnd(t)
	switch {
	case it == nil:
		return &Result{Code: NotFound}
	case it.state == Dead || it.state == Expired:
		r := s.notPending(t)
		return &r
	}
	return &Result{Revision: it.revision, Answer: it.answer()}
}

// expect refuses a revision that is not the record's; 0 is any.
func (r *record) expect(revision uint64) *Result {
	if revision == 0 || revision == r.revision {
		return nil
	}
	return &Result{Code: RevisionMismatch, Revision: r.revision, Detail: revisionText(r.revision)}
}

// notPending is the answer to a change of a timer that is not there, or finished.
func (s *state) notPending(t *target) Result {
	it := s.knownEnd(t)
	if it == nil {
		return Result{Code: NotFound}
	}
	return Result{Code: NotPending, Revision: it.revision, State: it.state, Detail: it.state.String()}
}

// end takes a pending timer out of the table. Of its life the caller knows the last delivery; a plain timer has no
// edit.
func (sm *machine) end(t *target, e *edit, how State, firing bool, l life) Result {
	if l.unanswered {
		sm.s.leaveStandIn(t, e)
	}
	if how != Dead { // it has the revision of its letter
		sm.s.revise()
	}
	if e != nil {
		l.fired, l.failures, t.record.attempt = e.extra.Repeat.GetFired(), e.extra.Failures, e.record.attempt
		l.deadRuns, l.health, l.firstCreated = e.extra.Repeat.GetDeadRuns(), e.extra.Health, e.extra.FirstCreatedMs
	}
	sm.s.finish(t, how, firing, l)
	sm.s.remove(t)
	sm.s.void(t, sm.s.revision)
	sm.observer.timerRemoved(t.slot, t.key())
	sm.disarm(t.slot)
	sm.observer.timerEnded(t.slot, how)
	return Result{Revision: sm.s.revision}
}

// knownEndLevel is the feature level from which changes find an ended timer by its receipt or dead letter. From that
// level on refusals are remembered, so all replicas must give the same one.
const knownEndLevel = 4

// knownEnd says how a timer that is not pending has ended; nil if that is forgotten. It looks where Get looks, so that
// a cancel never says "not found" of a timer that Get shows.
func (s *state) knownEnd(t *target) *finishedItem {
	if s.level < knownEndLevel {
		return s.finishedItem(t)
	}
	it := s.finishedOrReceipt(t)
	if it != nil || s.dead == 0 {
		return it
	}
	letter := s.newestLetter(t.namespace, t.id)
	if letter == nil {
		return nil
	}
	return &finishedItem{state: Dead, revision: letter.Revision}
}

// finishedOrReceipt is finishedItem that also looks among the receipts.
func (s *state) finishedOrReceipt(t *target) *finishedItem {
	it := s.finishedItem(t)
	if it == nil && s.receipts.count > 0 {
		return s.receipt(t.namespace, t.id)
	}
	return it
}

// finishedItem returns a finished timer within the retention.
func (s *state) finishedItem(t *target) *finishedItem {
	seq, ok := s.findFinished(t)
	if !ok {
		return nil
	}
	it := s.finishedAt(seq)
	if s.expired(it.at) {
		return nil
	}
	return &it
}

// answer is that of a Cancel that comes after the end.
func (it *finishedItem) answer() uint32 {
	switch {
	case it.state == Fired:
		return AnswerFired
	case it.firing:
		return AnswerFiring
	}
	return AnswerCancelled
}

// forged is the answer to a token of an epoch that has not been.
func forged(t *target, tokenEpoch, epoch uint64) *Result {
	return &Result{
		Code:     StaleToken,
		Revision: t.record.revision,
		Detail:   "its epoch " + revisionText(tokenEpoch) + " has not been, it is " + revisionText(epoch),
	}
}

func stale(t *target) *Result {
	if !t.pending {
		return &Result{Code: StaleToken, Detail: "no such timer is pending"}
	}
	r := &t.record
	return &Result{
		Code:     StaleToken,
		Revision: r.revision,
		Detail:   "revision " + revisionText(r.revision) + ", attempt " + revisionText(uint64(r.attempt)),
	}
}

// cutError cuts a text to so many bytes of valid UTF-8.
func cutError(text string, most int) string {
	return strings.ToValidUTF8(text[:min(len(text), most)], "")
}
