package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// A touch that is written makes the timer due a slack later than it asks. Touches that stay within that are only
// remembered by the leader, which fires by the last of them (leader_correct.go). Whoever has just the log, be it a new
// leader or a backup, fires late by the slack at most, and never early.

// unwrittenTouch is the last touch of a timer that was not written.
type unwrittenTouch struct {
	due, at int64
	// closed is the revision for which a correction is on its way.
	closed uint64
}

func (l *leader) rememberTouch(slot uint32, flags unwrittenTouch) {
	if l.touches == nil {
		l.touches = map[uint32]unwrittenTouch{}
	}
	l.touches[slot] = flags
}

// touchedDue is when a timer is due by its last touch, if this leader has seen that.
func (l *leader) touchedDue(slot uint32, r *record, written *logv1.Touched) int64 {
	due := r.nextDue - written.SlackMs
	switch flags := l.touches[slot]; {
	case flags.at >= written.AtMs:
		return min(max(due, flags.due), r.nextDue)
	case r.revision <= l.begun:
		return r.nextDue
	}
	return due
}

// bounded is the due time that a touch gets, and its answer.
func bounded(due, bound int64) (int64, uint32) {
	if bound != 0 && due >= bound {
		return bound, AnswerAtBound
	}
	return due, AnswerMoved
}

// absorb answers a touch that need not be written; else it is nil.
func (l *leader) absorb(t *target, m *logv1.Schedule, now int64) *Result {
	if !t.pending || t.record.attempt > 0 || l.s.table.profiles[t.record.profile].parked {
		return nil
	}
	r, c := &t.record, l.s.table.body(&t.record)
	x, flags := c.more(), l.touches[t.slot]
	written := x.GetTouched()
	if written == nil || flags.closed == r.revision || written.BoundMs == 0 && m.Touch.MaxWaitMs != 0 {
		return nil
	}
	due, answer := bounded(l.later(now, m.DelayMs), written.BoundMs)
	switch {
	case due < r.nextDue-written.SlackMs || due > r.nextDue,
		due <= now && (l.flags.At(t.slot) != 0 || l.mayBeInFlight(l.s.epoch, t)),
		l.wasDispatched(t.slot),
		!m.Touch.KeepFirst && len(l.s.differences(r, &c, x, m)) > 0:
		return nil
	}
	if due < l.touchedDue(t.slot, r, written) {
		l.arm(t.slot, r) // else the wheel brings it out early enough
	}
	l.rememberTouch(t.slot, unwrittenTouch{due: due, at: max(now, written.AtMs)})
	return &Result{Revision: r.revision, Due: due, Answer: answer}
}

// prepareTouch keeps the timer from firing until the touch is applied.
func (l *leader) prepareTouch(epoch uint64, m *logv1.Schedule) {
	t := l.s.find(space(m.Namespace), m.Id)
	m.Touch.AtMs, m.OutRevision, m.Hold = l.now, l.outRevision(&t), l.lockDelivery(epoch, &t)
	if l.o.TestClock != nil {
		m.Touch.SlackMs = 0
	}
}

// outRevision is the one that this leader knows a consumer to have; 0 if none.
func (l *leader) outRevision(t *target) uint64 {
	if !t.pending || l.flags.At(t.slot)&inflight.InFlight == 0 {
		return 0
	}
	return l.s.table.tokenRevision(&t.record)
}

// touch applies one that is written.
func (sm *machine) touch(t *target, c *command, m *logv1.Schedule) Result {
	if !t.pending {
		if end := sm.s.finishedItem(t); end != nil && (end.state == Fired || end.state == Dead) {
			return sm.touchFirst(t, c, m, AnswerFiredBefore)
		}
		return sm.touchFirst(t, c, m, AnswerMade)
	}
	e := sm.s.edit(t)
	switch {
	case e.extra.Repeat != nil:
		return *invalid("id", "the timer repeats; only one that fires once can be touched")
	case m.OutRevision == sm.s.table.tokenRevision(&t.record):
		return sm.touchFirst(t, c, m, AnswerFiredBefore)
	case !m.Touch.KeepFirst:
		sm.s.adopt(e, m)
	case e.extra.ExpiryMs != 0:
		return *invalid("keep_first", "the timer has an expiry, which a touch cannot keep")
	}
	written, due, answer := touched(m, e.extra.Touched)
	if t.record.attempt > 0 { // what has failed comes with the next firing
		written, due, _ = touched(m, nil)
		answer = AnswerFiredBefore
		e.renew()
	}
	if e.extra.Paused {
		written.SlackMs = 0
	}
	e.extra.Touched, e.extra.Local, e.extra.Event, e.extra.OutRevision = written, nil, nil, 0
	sm.s.accept(e, due+written.SlackMs)
	sm.s.keepLeft(e)
	return Result{Revision: sm.put(t, e).Revision, Due: due, Answer: answer}
}

// touchFirst makes the timer.
func (sm *machine) touchFirst(t *target, c *command, m *logv1.Schedule, answer uint32) Result {
	written, due, _ := touched(m, nil)
	m.Extra = cmp.Or(m.Extra, &logv1.Extra{})
	m.Extra.Touched, m.DueMs = written, due+written.SlackMs
	return Result{Revision: sm.create(t, c, m), Due: due, Answer: answer}
}

// touched is what is kept of a touch; before is that of the one before it, or nil.
func touched(m *logv1.Schedule, before *logv1.Touched) (written *logv1.Touched, due int64, answer uint32) {
	bound, first := before.GetBoundMs(), cmp.Or(before.GetFirstMs(), m.Touch.AtMs)
	if bound == 0 && m.Touch.MaxWaitMs > 0 {
		bound = first + m.Touch.MaxWaitMs
	}
	due, answer = bounded(m.DueMs, bound)
	latest, _ := bounded(due+m.Touch.SlackMs, bound)
	return &logv1.Touched{BoundMs: bound, SlackMs: latest - due, AtMs: m.Touch.AtMs, FirstMs: first}, due, answer
}
