package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// What a leader computes for timers with a rule or a window, before it proposes. All methods here are called with mu
// held.

func (l *leader) prepareSchedule(epoch uint64, command *Command, c *logv1.Schedule) *Result {
	c.Firing = c.IfExists == ifExistsReplace && l.inFlightBefore(epoch, c.Namespace, c.Id)
	if r := l.prepareDue(&c.DueMs, &c.DelayMs, &c.IsDelay); r != nil {
		return r
	}
	if c.Touch != nil {
		l.prepareTouch(epoch, c)
	}
	if c.Apply != nil {
		return l.prepareApply(epoch, command, c)
	}
	return l.prepareSettings(c)
}

// prepareSettings finds the first run of a recurring timer, and places a due time in its window.
func (l *leader) prepareSettings(c *logv1.Schedule) *Result {
	x := c.Extra
	if x == nil {
		return nil
	}
	if x.Repeat != nil {
		if r := l.prepareFirstRun(c, x.Repeat); r != nil {
			return r
		}
	}
	if x.WindowMs > 0 && x.WindowMs <= MaxWindowMillis && c.DueMs >= minDueMillis && c.DueMs-l.now <= MaxAheadMillis+1 {
		t := target{namespace: space(c.Namespace), id: c.Id}
		c.DueMs = l.place(c.DueMs, x.WindowMs, x.ExpiryMs, t.hashOf(l.s.index))
	}
	return nil
}

// prepareFirstRun finds the first due time of a recurring timer, unless the client has set it, and anchors a period
// without a start at it.
func (l *leader) prepareFirstRun(c *logv1.Schedule, r *logv1.Repeat) *Result {
	if l.o.Repeats == nil {
		return invalid("repeat", "not supported by this node")
	}
	if refused := validRule(c.Id, r); refused != nil {
		return refused
	}
	marks := l.s.level >= recurringLevel
	if marks && r.StartBy == 0 && r.Cron == "" { // else an earlier leader has prepared it
		r.StartBy = startByClient
		if r.StartMs == 0 {
			r.StartBy = startByLeader
		}
	}
	if c.First {
		due, ok := l.firstOf(r, l.now)
		if !ok && l.mayBeRepeated(c) {
			return nil // Apply gives the first answer, or refuses it
		}
		if !ok {
			return invalid("repeat", "no due time after now, %d", l.now)
		}
		c.DueMs, c.First = due, false
		if marks {
			r.Armed = armedAt(due, l.now)
		}
	}
	r.TickMs = c.DueMs
	if r.Cron == "" && r.StartMs == 0 {
		r.StartMs = r.TickMs
		if r.StartMs == 0 {
			r.StartMs = -r.EveryMs // the same grid: 0 is no start
		}
	}
	if marks && c.Imported.GetPlaced() {
		l.markImported(r, c.Imported.TickMs)
	}
	l.leaveExceptedFirstRun(c)
	return nil
}

// firstOf is the first due time after now. A period without a start counts from now; one by the calendar gets that as
// its start.
func (l *leader) firstOf(r *logv1.Repeat, now int64) (int64, bool) {
	switch {
	case r.StartMs != 0 || r.Cron != "":
	case r.Period != "":
		r.StartMs = now
	case r.Except != "":
		r.StartMs = l.later(now, r.EveryMs)
	default:
		return l.later(now, r.EveryMs), true
	}
	return l.o.Repeats.Next(r, now)
}

// repeats says that the target repeats, and is what a token is about.
func (l *leader) repeats(t *target, revision uint64, attempt uint32) bool {
	return l.o.Repeats != nil && l.s.isAt(t, revision, attempt) && l.s.table.header(&t.record).Repeats
}

// nextOf is where a recurring timer goes on from a due time whose delivery is settled now.
func (l *leader) nextOf(t *target) *logv1.Next {
	e := l.s.edit(t)
	r, clock := e.extra.Repeat, l.now
	if r.FixedDelay {
		due := l.later(clock, r.EveryMs)
		return l.nextAt(t, e, due, !r.HasEnd || due <= r.EndMs)
	}
	due, ok := r.TickMs, !r.HasEnd || r.TickMs <= r.EndMs
	if e.body.due >= r.TickMs {
		due, ok = l.o.Repeats.Next(r, r.TickMs)
	} // else it was fired ahead of its time, which is still to come
	if ok && e.clockReturned(clock) {
		return l.afterReturn(t, e, due)
	}
	if !ok || due > clock || inBacklog(r, due) {
		n := l.nextAt(t, e, due, ok)
		if ok && inBacklog(r, due) {
			n.DueMs, n.BacklogMs = due, r.BacklogMs
		}
		return n
	}
	// It came while the delivery was in flight.
	if r.Overlap == overlapOne {
		newest := l.s.edit(t).extra.Repeat // a copy
		newest.TickMs, newest.Misfire, newest.MaxLateMs = due, misfireOne, 0
		if turn := l.o.Repeats.Turn(newest, clock); len(turn.Fire) > 0 {
			last := turn.Fire[len(turn.Fire)-1]
			return &logv1.Next{TickMs: last, DueMs: last, BacklogMs: last, Skipped: l.overlapped(r, due, last)}
		}
	}
	next, ok := l.o.Repeats.Next(r, clock)
	n := l.nextAt(t, e, next, ok)
	n.Skipped = l.overlapped(r, due, end(n, clock))
	return n
}

// nextAt is a due time to come, placed in the window; not ok means that there is none.
func (l *leader) nextAt(t *target, e *edit, due int64, ok bool) *logv1.Next {
	if !ok {
		return &logv1.Next{Ended: true}
	}
	n := &logv1.Next{TickMs: due, DueMs: due}
	if due > l.now {
		n.DueMs = l.place(due, e.extra.WindowMs, e.extra.ExpiryMs, t.hashOf(t.record.revision))
	}
	return n
}

// caughtUp is what follows from due times that have passed by an instant: those to fire, one after the other, or the
// next one.
func (l *leader) caughtUp(t *target, e *edit, now int64) *logv1.Next {
	if e.clockReturned(l.now) {
		return l.afterReturn(t, e, e.extra.Repeat.TickMs)
	}
	if r := e.extra.Repeat; r.FixedDelay {
		if r.TickMs <= now && !tooLate(r, now) {
			return &logv1.Next{TickMs: r.TickMs, DueMs: r.TickMs, BacklogMs: r.TickMs}
		}
		due := r.TickMs
		if due > now {
			return l.nextAt(t, e, due, !r.HasEnd || due <= r.EndMs)
		}
		due = l.later(l.now, r.EveryMs)
		n := l.nextAt(t, e, due, !r.HasEnd || due <= r.EndMs)
		n.Skipped = l.dropped(r, r.TickMs+1, now)
		return n
	}
	r := e.extra.Repeat
	turn := l.o.Repeats.Turn(r, now)
	if n := len(turn.Fire); n > 0 {
		// Also a single one is a backlog, which is not missed again however long this takes.
		return &logv1.Next{
			TickMs:    turn.Fire[0],
			DueMs:     turn.Fire[0],
			BacklogMs: turn.Fire[n-1],
			Skipped:   l.dropped(r, turn.Fire[0], now),
		}
	}
	n := l.nextAt(t, e, turn.Next, !turn.Ended)
	n.Skipped = l.dropped(r, end(n, now), now)
	return n
}

// stands says that the due time of a recurring timer, as it stands, is nothing to catch up with: it is to come, or has
// been decided about.
func (e *edit) stands(now int64) bool {
	r := e.extra.Repeat
	return e.body.due < r.TickMs || e.body.due > now || inBacklog(r, r.TickMs)
}

// inBacklog says that a due time was missed and is to be fired all the same. A backlog of 0 is none: it does not reach
// back before 1970.
func inBacklog(r *logv1.Repeat, due int64) bool { return r.BacklogMs != 0 && due <= r.BacklogMs }

// resumed is where a paused recurring timer goes on; nil if it does not repeat, or Apply needs no leader to know.
func (l *leader) resumed(t *target) *logv1.Next {
	if !t.pending || l.o.Repeats == nil || !l.s.table.profiles[t.record.profile].parked {
		return nil
	}
	e := l.s.edit(t)
	if e.extra.Repeat == nil || e.extra.Frozen || t.record.attempt > 0 || e.stands(l.logClock()) { // as Apply asks
		return nil
	}
	return l.caughtUp(t, e, e.lateness(l.now))
}

// lateness is the instant by which the due times of a recurring timer are judged: a window makes none of them late.
func (e *edit) lateness(now int64) int64 {
	r := e.extra.Repeat
	return max(r.TickMs, now-(e.body.due-r.TickMs))
}

// missed says that a recurring timer which falls due is not to be fired as it stands, but by its misfire policy. Due
// times of a backlog, and one that was fired ahead of its time, have been decided about; but a calendar counts until
// the last moment.
func (l *leader) missed(c *body, now int64) bool {
	if l.o.Repeats == nil {
		return false
	}
	e := edit{body: *c, extra: c.more()}
	r := e.extra.Repeat
	switch {
	case e.firedByHand() || e.body.due > now:
		return false
	case !l.ready(r) || l.excluded(r, r.TickMs) || e.clockReturned(now):
		return true
	case inBacklog(r, r.TickMs):
		return false
	}
	if r.FixedDelay {
		return tooLate(r, e.lateness(now))
	}
	r.MaxCatchUp = min(r.MaxCatchUp, 2) // what else was missed is for Prepare to find
	turn := l.o.Repeats.Turn(r, e.lateness(now))
	return len(turn.Fire) != 1 || turn.Fire[0] != r.TickMs
}

// onTimeMillis is how late a due time may be under misfire none, unless it has a bound of its own. It is that of
// shard/recur.
const onTimeMillis = 1000

// lateLimit is how late a run may be taken up, in milliseconds; 0 means any lateness.
func lateLimit(r *logv1.Repeat) int64 {
	if r.MaxLateMs == 0 && r.Misfire == misfireNone {
		return onTimeMillis
	}
	return r.MaxLateMs
}

// tooLate says that the misfire policy drops the due time of a recurring timer with a fixed delay, which never misses
// more than one.
func tooLate(r *logv1.Repeat, now int64) bool {
	limit := lateLimit(r)
	return limit > 0 && now-r.TickMs > limit
}

// prepareAdvance finds out what follows from due times that were missed or become timers.
func (l *leader) prepareAdvance(epoch uint64, c *logv1.Advance) *Result {
	t := l.s.find(space(c.Namespace), c.Id)
	if r := l.staleVerdict(epoch, &t, c.Revision, c.Attempt); r != nil {
		return r
	}
	if c.Rearm != nil {
		return l.prepareRearm(epoch, &t, c)
	}
	admitted := int(c.Admitted)
	c.Next, c.SpawnMs, c.Admitted = nil, nil, 0
	if l.repeats(&t, c.Revision, c.Attempt) {
		e := l.s.edit(&t)
		switch r := e.extra.Repeat; {
		case !l.ready(r):
			return &Result{Code: StaleEpoch, Detail: "its calendars are not loaded yet"}
		case r.Overlap != overlapAllow || e.clockReturned(l.now):
			c.Next = l.caughtUp(&t, e, e.lateness(l.now))
		default:
			if refused := l.prepareRuns(&t, e, c, admitted); refused != nil {
				return refused
			}
		}
		c.Next = l.withSkippedRuns(&t, c.Next, afterMisfire)
		c.Next.Rule = l.s.appliedRule(&t)
		if l.s.level >= ReportingLevel { // the result of a run may be applied first, and give the timer a token revision
			c.Next.Rule = ruleHash(l.s.edit(&t).extra.Repeat)
		}
	} else if t.pending && l.s.table.header(&t.record).leeway() > 0 {
		c.Next = l.prepareCorrection(&t)
	}
	c.Hold = l.lockDelivery(epoch, &t)
	return nil
}

// place is a due time from tick on, at most window later and before the expiry (0 for none), in the second with the
// fewest timers. It counts for the other commands of the same Prepare.
func (l *leader) place(tick, window, expiry int64, salt uint64) int64 {
	last := min(tick+window, maxDueMillis)
	if expiry != 0 {
		last = min(last, expiry-1)
	}
	if last <= tick {
		return tick
	}
	if l.s.load == nil {
		l.s.load = l.s.countLoad()
	}
	due := l.s.load.Place(tick, last, salt)
	l.s.load.Add(due, 1)
	l.placed = append(l.placed, due)
	return due
}

// forgetPlaced is called when a Prepare is over: what becomes of its due times is for Apply to say.
func (l *leader) forgetPlaced() {
	for _, due := range l.placed {
		l.s.load.Add(due, -1)
	}
	l.placed = l.placed[:0]
}
