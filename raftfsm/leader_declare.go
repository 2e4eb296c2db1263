package raftfsm

import (
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// What a leader computes for an apply (cmd_declare.go), and how it keeps applies and deliveries out of each other's
// way.

// prepareApply computes what the timer needs if its rule changes, and locks its delivery.
//
// An apply that changes the queue, the priority or the key gives a run that waits a new token, so that the executor
// files it anew. Without the lock the run could be dispatched between Prepare and Apply. Its ack would then be stale,
// and the run would be delivered twice.
func (l *leader) prepareApply(epoch uint64, c *Command, m *logv1.Schedule) *Result {
	t, now := l.s.find(namespaceOrDefault(m.Namespace), m.Id), l.now
	if m.Extra.GetRepeat() == nil || l.o.Rules == nil {
		return l.prepareSettings(m) // it is refused there, or by Apply
	}
	m.Apply.NextMs = l.nextByRule(&t, m, now)
	if l.s.level >= recurringLevel && l.hasEnded(m, now) {
		m.Apply.Ended, m.First, m.DueMs = true, false, now // there is no first run to look for
	}
	if r := l.prepareSettings(m); r != nil {
		return r
	}
	if l.s.level >= recurringLevel {
		m.Apply.OffsetMs = l.offsetAfter(&t, m, now)
	}
	c.Excepted = l.exceptedByApply(&t, m, m.Apply.NextMs, now)
	m.OutRevision = l.revisionInFlight(&t)
	m.Hold = l.lockDelivery(epoch, &t)
	return nil
}

// hasEnded reports whether a timer created by an apply would have no run before its end or its expiry.
func (l *leader) hasEnded(m *logv1.Schedule, now int64) bool {
	r := m.Extra.Repeat
	first := m.DueMs
	ok := true
	switch {
	case m.Apply.Ended: // an earlier leader has prepared it
		return true
	case m.First:
		first, ok = l.firstOf(proto.CloneOf(r), now)
	case m.IsDelay:
		first = l.addDelay(now, m.DelayMs)
	}
	first = max(first, now)
	return !ok || r.HasEnd && first > r.EndMs || m.Extra.ExpiryMs != 0 && first >= m.Extra.ExpiryMs
}

// offsetAfter is where in its window the next run lies best once the apply has changed the timer.
func (l *leader) offsetAfter(t *target, m *logv1.Schedule, now int64) int64 {
	x := m.Extra
	if !t.found || x.WindowMs <= 0 || x.WindowMs > MaxWindowMillis {
		return 0
	}
	e := l.s.edit(t)
	if l.s.redeclare(e, m, now, m.Apply.NextMs).Answer != AnswerChanged {
		return 0
	}
	tick := e.extra.Repeat.TickMs
	return l.place(tick, x.WindowMs, x.ExpiryMs, t.hashOf(t.record.revision)) - tick
}

// nextByRule is when the rule of an apply is due next, on the timer's grid if that stays; 0 if never. A rule that comes
// back has missed the due time that it had, if nothing has fired meanwhile.
func (l *leader) nextByRule(t *target, m *logv1.Schedule, now int64) int64 {
	r := proto.CloneOf(m.Extra.Repeat)
	if t.found {
		e := l.s.edit(t)
		old := e.extra.Repeat
		if l.s.keepsGrid(old, m, now) {
			keepStart(r, old)
		}
		had := old.GetDisplacedMs()
		if l.s.level >= recurringLevel {
			now = e.ruleTime(now)
			if had != 0 && e.runHasCome(now) {
				had = 0 // the result then counts only if an ack is ahead of the apply in the log, so something has fired
			}
		}
		if had != 0 && had <= now {
			if due, ok := l.o.Rules.Next(r, had-1); ok && due == had {
				return had
			}
		}
	}
	if due, ok := l.firstOf(r, now); ok {
		return due
	}
	return 0
}

// plan is what an apply would answer.
func (l *leader) plan(t *target, m *logv1.Schedule, now int64) *Result {
	if m.Extra.GetRepeat() == nil || l.o.Rules == nil {
		return invalid("repeat", "an apply has one")
	}
	if !t.found && l.hasEnded(m, now) {
		return &Result{Answer: AnswerEnded}
	}
	next := l.nextByRule(t, m, now)
	if !t.found {
		return &Result{Due: next, Answer: AnswerMade}
	}
	e := l.s.edit(t)
	r := l.s.redeclare(e, m, now, next)
	r.Revision = t.record.revision
	if r.Answer == AnswerChanged {
		r.Warning = e.leaveExceptedDay(l.exceptedByApply(t, m, next, now), now)
	}
	if r.Answer != AnswerEnded {
		r.Due = e.record.nextDue
	}
	return &r
}

// recentApplies remembers timers that an apply has changed lately, by their slot. Two that share a place cost a short
// wait, or spare one. It is the leader's alone.
type recentApplies [64]recentApply

type recentApply struct {
	// revision is the one that the apply gave the timer; seen is when the next apply first found it so.
	revision uint64
	seen     int64
}

func (n *recentApplies) of(slot uint32) *recentApply { return &n[slot%uint32(len(n))] }

// applyYields reports whether an apply should wait a moment. Each locks its timer's delivery, so an unbroken series of them
// would keep a run that is due from its consumers.
func (l *leader) applyYields(m *logv1.Schedule, now int64) bool {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	if !t.found || t.record.nextDue > now || l.s.table.profiles[t.record.profile].parked {
		return false
	}
	flags, last := l.flags.At(t.slot), l.recentApplies.of(t.slot)
	switch {
	case flags&inflight.InFlight != 0:
		return false
	case flags&inflight.LockCount != 0:
		return true
	case last.revision != t.record.revision:
		return false
	case last.seen == 0:
		last.seen = now
	}
	return now < last.seen+yieldMillis
}
