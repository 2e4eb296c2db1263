package raftfsm

import (
	"math"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A merge adds the timers of a backup to a shard that is in use. The backup is older than whatever the shard knows
// about a timer, so the shard wins: a timer that exists stays as it is, and one that has ended since the backup stays
// ended for as long as the shard remembers that. A Merge that comes twice therefore adds nothing the second time.
//
// All methods here are called with mu held.

// merge answers OK if it has added the record, and otherwise AlreadyExists, or NotPending with the state of the timer.
func (f *FSM) merge(c *command, m *logv1.Merge) Result {
	s := f.s
	if r := validMerge(c, m); r != nil {
		return *r
	}
	if r := s.mergeDecided(c, m); r != nil {
		return *r
	}
	if s.epoch < m.Epoch {
		return Result{Code: StaleEpoch, Detail: "tokens would not grow under this epoch"}
	}

	timer := m.Record.Timer
	if x := timer.Extra; x != nil { // no token of the backup's cluster may settle the timer here
		x.OutRevision = 0
		endRevision(x)
		f.recordReturn(&target{}, &edit{extra: x})
	}
	r, b := s.stored(m.Record)
	s.accepted++
	s.revision = max(s.revision, m.Revision)
	r.accepted, r.revision = s.accepted, s.revise()
	if timer.Extra.GetDead() != nil {
		b.id = letterKey(r.revision, 1)
	}
	t := s.find(timer.Namespace, b.id)
	s.dropReceipt(&t)
	f.add(&t, &r, &b)
	return Result{Revision: r.revision, Due: r.nextDue}
}

func validMerge(c *command, m *logv1.Merge) *Result {
	if r := validKey(c.namespace, c.id); r != nil {
		return r
	}
	if m.Record == nil {
		return invalid("record", "missing")
	}
	if err := CheckRecord(m.Record, math.MaxUint64); err != nil {
		return invalid("record", "%v", err)
	}
	if namespace, id := TimerOf(m.Record); namespace != c.namespace || id != c.id {
		return invalid("record", "not that of the timer which the command names")
	}
	if m.Revision > math.MaxInt64 {
		return invalid("revision", "%d leaves no room for later ones", m.Revision)
	}
	return nil
}

// mergeDecided is the result of a merge that changes nothing; nil if it does.
func (s *state) mergeDecided(c *command, m *logv1.Merge) *Result {
	if dead := m.Record.Timer.Extra.GetDead(); dead != nil {
		same := func(letter *body, d *logv1.Dead) bool {
			return d.AtMs == dead.AtMs && letter.due == m.Record.Timer.DueMs && letter.created == m.Record.CreatedMs
		}
		if s.hasLetter(c, same) {
			return &Result{Code: AlreadyExists}
		}
		return nil
	}
	t := s.findHash(c.namespace, c.id, c.hash)
	if t.pending {
		return &Result{Code: AlreadyExists, Revision: t.record.revision}
	}
	state, ended := s.endedSince(c, &t, m)
	if !ended || state == Cancelled && m.IncludeCancelled {
		return nil
	}
	return &Result{Code: NotPending, State: state, Detail: state.String()}
}

// endedSince says how a timer that is not pending has ended since the backup. An earlier end does not count: it is that
// of an earlier timer with the same ID. The time of the backup comes from another node's clock, so the end of a timer
// that was created with the backup's counts whenever it was.
func (s *state) endedSince(c *command, t *target, m *logv1.Merge) (how State, ended bool) {
	end := s.finishedItem(t)
	if end == nil && s.receipts.count > 0 {
		end = s.receipt(t.namespace, t.id)
	}
	if end != nil && (end.at >= m.TakenMs || end.created == m.Record.CreatedMs) {
		return end.state, true
	}
	// Under a test clock only the comparison with the creation means something.
	diedSince := func(letter *body, d *logv1.Dead) bool {
		return !d.Child && d.AtMs > m.Record.CreatedMs && (d.AtMs >= m.TakenMs || letter.created == m.Record.CreatedMs)
	}
	return Dead, s.hasLetter(c, diedSince)
}

// hasLetter says whether one of the dead letters of a command's timer matches.
func (s *state) hasLetter(c *command, match func(*body, *logv1.Dead) bool) bool {
	if s.dead == 0 {
		return false
	}
	namespace := deadNamespace(c.namespace)
	for slot := s.letters.head(s.hash(namespace, c.id)); slot != noSlot; slot = s.letters.links[slot].next {
		r := s.table.at(slot)
		letter := s.table.body(&r)
		dead := letter.more().GetDead()
		if s.table.namespace(&r) == namespace && dead.GetId() == c.id && match(&letter, dead) {
			return true
		}
	}
	return false
}
