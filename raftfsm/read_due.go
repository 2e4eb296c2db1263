package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The due time in a record is not always the true one:
//
//   - A touched timer is stored a slack later than it is due, and only the leader knows the touches since (cmd_touch.go).
//   - A local-time timer follows the time-zone rules that the leader has today (leader_correct.go).
//   - A frozen timer has only the time that is left: its stored due time recedes into the past.
//
// So nothing that shows, selects, counts, sorts, moves or copies timers reads record.nextDue. It asks dueOf. A place in
// a window and the end of a back-off need no care: the record holds them.
//
// Apply cannot ask, because followers must come to the same result. The leader therefore writes its answer into the
// commands that keep a due time for later (prepareKnownDue).

// knownDueLevel is the feature level of Command.known_due.
const knownDueLevel = 4

// dueOf is when the next delivery of a timer may start. A paused timer counts as if it were resumed now.
func (rd *reader) dueOf(slot uint32, r *record) int64 {
	p := &rd.s.table.profiles[r.profile]
	if !p.extra || !p.isTimer() {
		return r.nextDue
	}
	if p.parked {
		c := rd.s.table.body(r)
		if x := c.more(); x.Frozen {
			return rd.leader.readerNow(p.namespace) + x.LeftMs
		}
	}
	return rd.leader.trueDue(slot, r, rd.s.table.header(r))
}

// readerNow is the present time of a namespace for a reader. Apply never asks for it.
func (l *leader) readerNow(namespace string) int64 {
	switch {
	case l.o.TestClock != nil:
		return l.o.TestClock(namespace)
	case l.o.Now != nil:
		return l.o.Now()
	}
	return l.s.clock
}

// sharedDue is dueOf for a record of a shared view, which is read without the lock. It takes the lock only for a timer
// that the leader may know better. If that timer has gone or was paused since, the stored due time is all that is
// known.
func (f *FSM) sharedDue(v *view, r *record) int64 {
	p := &v.profiles[r.profile]
	if p.parked || v.header(r).leeway() == 0 {
		return r.nextDue
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.s.findInTable(p.namespace, wire.AsText(v.id(r)))
	if !t.pending || f.s.table.profiles[t.record.profile].parked {
		return r.nextDue
	}
	return f.reader.dueOf(t.slot, &t.record)
}

// unchangedDue is the true due time of a snapshot's record. It is known only while the timer is still at that revision;
// otherwise the result is the stored due time, which is never too early.
func (f *FSM) unchangedDue(v *view, r *record) int64 {
	g := v.header(r)
	if g.leeway() == 0 || v.profiles[r.profile].isSideRecord() {
		return r.nextDue
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.s.findInTable(v.namespace(r), wire.AsText(v.id(r)))
	if !t.pending || t.record.revision != r.revision {
		return r.nextDue
	}
	return f.leader.trueDue(t.slot, &t.record, g)
}

// EarliestDue is the first instant at which a timer of a backup may have been delivered by the cluster that it comes
// from. The backup of a touched timer may hold a due time that is late by the slack.
func EarliestDue(r *logv1.Record) int64 {
	return r.NextDueMs - r.Timer.Extra.GetTouched().GetSlackMs()
}

// PauseRecord pauses a timer of a backup, at an instant in Unix milliseconds.
func PauseRecord(r *logv1.Record, at int64) {
	x := r.Timer.Extra
	x.Paused, x.PausedMs = true, at
	endRevision(x)
}

// endRevision clears the fields that hold for only one revision of a timer.
func endRevision(x *logv1.Extra) {
	x.TokenRevision = 0
	if x.Touched != nil {
		x.Touched.SlackMs = 0
	}
}

// prepareKnownDue writes the true due time into a command that keeps or answers its timer's due time: a pause, a change
// that a job may have to undo, and a schedule that leaves an existing timer alone.
func (l *leader) prepareKnownDue(epoch uint64, m *Command) {
	m.KnownDue = nil
	keeps := m.GetSchedule().GetIfExists() == ifExistsKeep
	if !keeps && m.Job == "" && m.GetPause() == nil && m.GetUndo() == nil {
		return
	}
	if l.s.level < knownDueLevel || epoch != l.s.epoch {
		return
	}
	var c command
	c.of(m)
	t := l.s.find(c.namespace, c.id)
	if !t.pending {
		return
	}
	due := l.trueDue(t.slot, &t.record, l.s.table.header(&t.record))
	if due == t.record.nextDue {
		return
	}
	m.KnownDue = &logv1.KnownDue{Revision: t.record.revision, DueMs: due}
	if !keeps {
		// A touch that was only remembered from here on would be lost, and the timer would fire early.
		flags := l.touches[t.slot]
		flags.closed = t.record.revision
		l.rememberTouch(t.slot, flags)
	}
}

// dueBy is the due time of a record, or the one that the leader prepared for its revision.
func (r *record) dueBy(known *logv1.KnownDue) int64 {
	if known == nil || known.Revision != r.revision {
		return r.nextDue
	}
	return known.DueMs
}

// adoptDue gives an edited timer the due time that the leader prepared for it, if there is one.
func (e *edit) adoptDue(known *logv1.KnownDue) {
	due := e.record.dueBy(known)
	if due == e.record.nextDue {
		return
	}
	e.record.nextDue, e.body.due = due, due
	if e.extra.Local != nil {
		e.extra.Local.DueMs = due
	}
}
