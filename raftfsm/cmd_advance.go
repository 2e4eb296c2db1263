package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// All methods here are called with mu held.

// advance moves a recurring timer on from due times that were missed, or that become timers of their own.
func (f *FSM) advance(t *target, m *logv1.Advance) Result {
	s := f.s
	if r := f.undelivered(t, m.Revision, m.Attempt); r != nil {
		return *r
	}
	if m.Rearm != nil {
		return f.applyRearm(t, m.Rearm)
	}
	e := s.edit(t)
	if e.extra.Repeat == nil && !e.extra.Paused && m.Next != nil && s.table.header(&t.record).leeway() > 0 {
		return f.correct(t, e, m.Next)
	}
	if e.extra.Repeat == nil || e.extra.Paused {
		return *stale(t)
	}
	n, spawn := m.Next, m.SpawnMs
	if r := s.known(t, n); r != nil {
		return *r
	}
	if r := e.validSpawn(t.id, spawn); r != nil {
		return *r
	}
	f.skip(t, e, n)
	f.recordAdvance(t, e, m)
	repeat := e.extra.Repeat
	if repeat.MaxCount > 0 {
		spawn = spawn[:min(int64(len(spawn)), max(0, repeat.MaxCount-repeat.Fired))]
	}
	repeat.Fired += int64(len(spawn))
	for _, due := range spawn {
		f.spawn(t, e, due, n)
	}
	return f.moveToNextRun(t, e, n, life{})
}

// validSpawn checks which due times become timers.
func (e *edit) validSpawn(id string, spawn []int64) *Result {
	if len(spawn) == 0 {
		return nil
	}
	if e.extra.Repeat.Overlap != overlapAllow {
		return invalid("spawn", "the overlap policy is %d", e.extra.Repeat.Overlap)
	}
	if len(spawn) > MaxCatchUp {
		return invalid("spawn", "%d due times; at most %d are allowed", len(spawn), MaxCatchUp)
	}
	for _, due := range spawn {
		if due < minDueMillis || due > maxDueMillis {
			return invalid("spawn", "%d is not in the years 1 to 9999", due)
		}
	}
	return nil
}

// spawn makes a timer of one due time. If there is one already, this due time has had its own. n is where the
// recurring timer goes on.
func (f *FSM) spawn(parent *target, e *edit, due int64, n *logv1.Next) {
	s := f.s
	id, refused := childID(parent.id, due)
	if refused != nil {
		return // the schedule was checked with the longest
	}
	t := s.find(parent.namespace, id)
	if t.pending {
		return
	}
	x := e.body.settings()
	x.WindowMs = 0 // it is used up
	s.markRunOf(x, parent, e)
	if !e.lasts(n) {
		x.RunOf = nil // the recurring timer ends, so its last runs have a health and a deadline of their own
	}
	if limit := lateLimit(e.extra.Repeat); limit > 0 && s.level >= recurringLevel && !e.firedByHand() {
		// The run may still wait for a consumer, so the misfire policy goes with it. Its place in the window is no
		// lateness.
		x.LateLimitMs = limit + e.body.due - e.extra.Repeat.TickMs
	}
	b := e.body
	b.id, b.due, b.created, b.lastError, b.extra = id, due, s.now(), "", encodeExtra(x)
	f.addLike(&t, e, &b, x, due)
}

// addLike adds a timer that shares the target, policy, and content type of another. It is due at the time of its body.
func (f *FSM) addLike(t *target, like *edit, b *body, x *logv1.Extra, due int64) Result {
	s := f.s
	p := s.table.profiles[like.record.profile]
	p.namespace = t.namespace
	p.mark(x)
	s.accepted++
	r := record{nextDue: due, accepted: s.accepted, revision: s.revise(), profile: s.table.intern(s.seed, &p)}
	f.add(t, &r, b)
	return Result{Revision: r.revision, Due: r.nextDue}
}
