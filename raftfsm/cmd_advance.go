package raftfsm

import (
	"strconv"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// advance moves a recurring timer on from due times that were missed, or that become timers of their own.
func (sm *machine) advance(t *target, m *logv1.Advance) Result {
	s := sm.s
	if r := sm.s.undelivered(t, m.Revision, m.Attempt); r != nil {
		return *r
	}
	if m.Rearm != nil {
		return sm.applyRearm(t, m.Rearm)
	}
	e := s.edit(t)
	if e.extra.Repeat == nil && !e.extra.Paused && m.Next != nil && s.table.header(&t.record).leeway() > 0 {
		return sm.correct(t, e, m.Next)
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
	sm.skip(t, e, n)
	sm.recordAdvance(t, e, m)
	n = s.withExtraRun(e, n)
	repeat := e.extra.Repeat
	if repeat.MaxCount > 0 {
		spawn = spawn[:min(int64(len(spawn)), max(0, repeat.MaxCount-repeat.Fired))]
	}
	present := e.event()
	repeat.Fired += int64(len(spawn))
	for _, due := range spawn {
		run := present
		if due != EventTime(present) {
			run = &logv1.Event{Id: t.id, CreatedMs: e.body.created, DueMs: due}
		}
		sm.spawn(t, e, run, n)
	}
	return sm.moveToNextRun(t, e, n, life{})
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

// spawn makes a timer of one run, unless that has one already. n is where the recurring timer goes on.
func (sm *machine) spawn(parent *target, e *edit, run *logv1.Event, n *logv1.Next) {
	s, due := sm.s, EventTime(run)
	t, free := s.placeForRun(parent, run)
	if !free {
		return
	}
	x := e.body.settings()
	if s.level >= EventLevel { // the run may become a timer a second time, after a restore
		x.Event = storedEvent(run, ownEvent(t.id, s.now(), due, nil))
	}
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
	b.id, b.due, b.created, b.lastError, b.extra = t.id, due, s.now(), "", encodeExtra(x)
	sm.addLike(&t, e, &b, x, due)
}

// placeForRun finds the ID under which a run becomes a timer; it is not free if the run is that timer already.
//
// Another timer may have the run's usual ID: a client's own, or a run of the recurring timer whose ID differs only in
// its braces. The due time then gets leading zeros, so that it reads as the same number. If the ID has no room for
// them, a later time stands in.
func (s *state) placeForRun(parent *target, run *logv1.Event) (t target, free bool) {
	prefix, ok := RunIDPrefix(parent.id)
	if !ok {
		return target{}, false // the schedule was checked with the longest
	}
	due := EventTime(run)
	for taken := 0; ; taken++ {
		id := prefix + strings.Repeat("0", taken) + strconv.FormatInt(due, 10)
		if len(id) > MaxIDBytes {
			id = prefix + strconv.FormatInt(due+int64(taken), 10)
		}
		t = s.find(parent.namespace, id)
		if !t.pending || s.level < EventLevel || sameRun(s.edit(&t).event(), run) {
			return t, !t.pending
		}
	}
}

// addLike adds a timer that shares the target, policy, and content type of another. It is due at the time of its body.
func (sm *machine) addLike(t *target, like *edit, b *body, x *logv1.Extra, due int64) Result {
	s := sm.s
	p := s.table.profiles[like.record.profile]
	p.namespace = t.namespace
	p.mark(x)
	s.accepted++
	r := record{nextDue: due, accepted: s.accepted, revision: s.revise(), profile: s.table.intern(s.seed, &p)}
	sm.add(t, &r, b)
	return Result{Revision: r.revision, Due: r.nextDue}
}
