package raftfsm

import (
	"cmp"
	"maps"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A timer with succeed_within is missed if no run succeeds that long after a due time. Nothing need happen to it
// meanwhile: without workers it only waits. So the leader watches the deadlines (leader_miss.go), and proposes a Miss with
// the reason that it sees. The timer stays missed, and has no deadline, until a run succeeds.

func (e *edit) hasDeadline() bool { return e.extra.Reporting.GetSucceedWithinMs() > 0 }

// await keeps the deadline of a due time that a recurring timer moves on from without a success.
func (m monitored) await(due int64) {
	if m.hasDeadline() && m.extra.Repeat != nil && m.health.AwaitedMs == 0 {
		m.health.AwaitedMs = due
	}
}

// recordAdvance is called before a recurring timer moves on from due times that it has not delivered. Those that were
// skipped, or become timers, still wait for a success. One on a holiday does not, nor one that was skipped because
// the timer was away when it was due.
func (sm *machine) recordAdvance(t *target, e *edit, m *logv1.Advance) {
	if !e.hasDeadline() || m.Next.Skipped == nil && len(m.SpawnMs) == 0 {
		return
	}
	timer := e.monitored(t)
	if sm.s.level >= recoveryLevel && len(m.SpawnMs) == 0 && e.body.due < timer.health.ResumedMs {
		return
	}
	timer.await(e.body.due)
	if len(m.SpawnMs) == 0 && !e.lasts(m.Next) {
		sm.missAtEnd(timer, "its last run was skipped")
	}
}

// recordResume lets the deadline of a timer count from now: what was due during a pause could not succeed.
func (sm *machine) recordResume(t *target, e *edit) {
	if e.hasDeadline() {
		health := e.monitored(t).health
		health.AwaitedMs, health.ResumedMs = 0, sm.s.now()
	}
}

// recoveryLevel is the feature level from which an undo, a merge and a restore count as a resume for the deadline, and
// take the receipt of the timer away. From that level on a merge also knows what has become of a dead letter.
const recoveryLevel = 5

// recordReturn is recordResume for a timer that an undo or a backup brings back, perhaps long after its due time.
func (sm *machine) recordReturn(t *target, e *edit) {
	if sm.s.level >= recoveryLevel && e.extra.Dead == nil {
		sm.recordResume(t, e)
	}
}

// restartDeadlines is recordReturn for all timers of a restore, when their shard opens. They keep their revisions.
func (sm *machine) restartDeadlines() {
	s := sm.s
	if s.level < recoveryLevel {
		return
	}
	var slots []uint32
	for _, deadlines := range s.deadlines {
		slots = slices.AppendSeq(slots, maps.Keys(deadlines.places))
	}
	for _, slot := range slots { // each changes only itself, so their order does not matter
		t := target{slot: slot, pending: true, record: s.table.at(slot)}
		if d, _ := s.table.deadlineOf(&t.record); d.since >= s.now() {
			continue
		}
		e := s.edit(&t)
		sm.recordResume(&t, e)
		e.body.extra = encodeExtra(e.extra)
		e.record.profile = s.table.intern(s.seed, &e.profile)
		s.replace(&t, &e.record, &e.body)
	}
}

// miss applies a Miss.
func (sm *machine) miss(t *target, m *logv1.Miss) Result {
	if standIn := sm.s.standInOf(t); standIn.pending && sm.s.hasPassed(&standIn, m) {
		return sm.missStandIn(t, &standIn, m.Reason)
	}
	if !t.pending {
		return *stale(t)
	}
	if !sm.s.hasPassed(t, m) {
		return Result{Code: StaleToken, Revision: t.record.revision, Detail: "it has no such deadline"}
	}
	e := sm.s.edit(t)
	sm.markMissed(e.monitored(t), m.Reason)
	sm.putHealth(t, e)
	return Result{Revision: e.record.revision}
}

// hasPassed says that a record has the deadline which a Miss is about, and that it has passed.
func (s *state) hasPassed(t *target, m *logv1.Miss) bool {
	d, open := s.table.deadlineOf(&t.record)
	return open && d.since == m.SinceMs && s.now() >= d.at
}

// missIfLate is called before a success is recorded. It may come after the deadline and before any leader has proposed a
// Miss, as after an outage of the cluster.
func (sm *machine) missIfLate(m monitored) {
	if d, open := sm.s.table.deadlineOf(&m.target.record); open && sm.s.now() > d.at {
		sm.markMissed(m, "the run succeeded too late")
	}
}

// missAtEnd is called before a timer ends with a run that was due and has not succeeded. It does not wait for the
// deadline, because nothing would be left to miss it.
func (sm *machine) missAtEnd(m monitored, reason string) {
	if d, open := sm.s.table.deadlineOf(&m.target.record); open && d.since <= sm.s.now() {
		sm.markMissed(m, reason)
	}
}

func (sm *machine) markMissed(m monitored, reason string) {
	due := cmp.Or(m.health.AwaitedMs, m.body.due)
	m.health.Missed = &logv1.Missed{DueMs: due, AtMs: sm.s.now(), Reason: cutError(reason, maxReasonBytes)}
	sm.raise(m, NoticeMissed, &logv1.Run{DueMs: due, Attempts: m.record.attempt})
}

// maxReasonBytes bounds the reason for which a timer is missed. It has room for a note and for what holds the timer.
const maxReasonBytes = 512
