package raftfsm

import (
	"fmt"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The part of the model that is about extra runs, runs that become timers, and the answers to at-most-once runs.

// fireAfterwards fires a recurring timer that is due.
func (m *model) fireAfterwards(id string, t modelTimer, inFlight bool) Result {
	busy := t.attempt > 0 || t.due < t.repeat.tick
	switch {
	case t.repeat.afterwards:
	case !inFlight && (busy || t.late == 0):
		return Result{Revision: t.revision, Due: t.next, Warning: WarnDueAlready}
	case inFlight && t.repeat.count > 0 && t.repeat.fired+1 >= t.repeat.count:
		return Result{Code: Invalid}
	default:
		t.repeat.afterwards = true
		m.putUnderToken(id, t)
	}
	return Result{Revision: m.pending[id].revision, Due: t.next, Warning: WarnFiresAfterwards}
}

// withExtraRun puts the extra run that a timer owes before its next one, unless that is due itself.
func (m *model) withExtraRun(t *modelTimer, n *logv1.Next) *logv1.Next {
	owed := t.repeat.afterwards
	t.repeat.afterwards = false
	switch {
	case owed && n.Ended && t.repeat.hasEnd:
		return &logv1.Next{TickMs: max(m.clock, t.repeat.end) + 1, DueMs: m.clock}
	case owed && !n.Ended && n.TickMs > m.clock:
		return &logv1.Next{TickMs: n.TickMs, DueMs: m.clock, BacklogMs: n.BacklogMs}
	}
	return n
}

// modelRuleRun names a timer by its ID and its creation, and has the creation of the recurring timer that made it.
type modelRuleRun struct {
	id                     string
	created, parentCreated int64
}

// placeForRun finds the ID of a run; it is not free if the same run of the rule has it.
func (m *model) placeForRun(parentID string, parent modelTimer, due int64) (id string, free bool) {
	byRule := parent.due >= parent.repeat.tick
	for zeros := ""; ; zeros += "0" {
		id = fmt.Sprintf("{%s}@%s%d", parentID, zeros, due)
		other, taken := m.pending[id]
		if !taken {
			if m.ruleRuns == nil {
				m.ruleRuns = map[modelRuleRun]bool{}
			}
			m.ruleRuns[modelRuleRun{id: id, created: m.clock, parentCreated: parent.created}] = byRule
			return id, true
		}
		if m.level < EventLevel || byRule && m.ruleRuns[modelRuleRun{id: id, created: other.created, parentCreated: parent.created}] {
			return id, false
		}
	}
}

// modelSent has the revisions in the tokens of the last run that was sent at most once, and of the last that was answered.
type modelSent struct{ revision, answered uint64 }

func (s modelSent) awaits(revision uint64) bool {
	return s.answered < revision && revision <= s.revision
}

type modelStandIn struct {
	modelTimer
	until int64
}

func (m *model) send(t modelTimer, revision uint64) modelTimer {
	if m.level < answersLevel {
		return t
	}
	if t.sent.answered == 0 {
		t.sent.answered = revision - 1
	}
	t.sent.revision = revision
	return t
}

func (m *model) leaveStandIn(id string, t modelTimer) {
	if t.sent.revision == 0 {
		return
	}
	if m.standIns == nil {
		m.standIns = map[string]modelStandIn{}
	}
	m.revise()
	m.accepted++
	m.standIns[id] = modelStandIn{modelTimer: t, until: m.clock + max(m.retention, policyOf(nil).Lease)}
}

// answerSent is an ack or a nack whose token is not that of a pending timer.
func (m *model) answerSent(id string, revision uint64, outcome uint32) Result {
	t, isPending := m.pending[id]
	if t.sent.awaits(revision) {
		t.sent.answered = revision
		m.putUnderToken(id, t)
		return Result{Revision: m.revision}
	}
	standIn := m.standIns[id]
	if standIn.until <= m.clock || !standIn.sent.awaits(revision) {
		return Result{Code: StaleToken, Revision: t.revision}
	}
	m.tellParent(standIn.modelTimer)
	isLast := revision == standIn.sent.revision
	if end, ok := m.finished[id]; ok && !isPending && end.created == standIn.created {
		m.finishings++
		end.at, end.revision, end.sequence = m.clock, m.revise(), m.finishings
		if isLast && outcome == runFailed {
			end.failures = 1
		}
		m.finished[id] = end
	}
	delete(m.standIns, id)
	if !isLast {
		standIn.sent.answered = revision
		m.leaveStandIn(id, standIn.modelTimer)
	}
	return Result{Revision: m.revision}
}
