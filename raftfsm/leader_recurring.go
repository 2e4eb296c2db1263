package raftfsm

import (
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// What a leader computes for recurring timers, before it proposes a command that moves one on.

// prepareFirstRun finds the first due time of a recurring timer, unless the client has set it, and anchors a period
// without a start at it.
func (l *leader) prepareFirstRun(c *logv1.Schedule, r *logv1.Repeat) *Result {
	if l.o.Rules == nil {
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

// markImported lets calendar changes bring an imported run forward. An export does not say whether a client chose the
// run, so only one that is the next of its rule counts as armed by the rule.
func (l *leader) markImported(r *logv1.Repeat, tick int64) {
	next, ok := l.o.Rules.Next(r, l.now)
	if ok && next == tick {
		r.Armed = armedAt(tick, l.now)
	}
}

// mayBeRepeated reports whether Apply may remember a schedule. Until the first entry of the epoch is applied, the table
// cannot tell.
func (l *leader) mayBeRepeated(m *logv1.Schedule) bool {
	c := command{message: m, namespace: namespaceOrDefault(m.Namespace), id: m.Id, requestID: m.RequestId}
	behind := l.epoch != l.s.epoch
	return l.s.level >= outlivedLevel && len(m.RequestId) > 0 && m.Apply == nil && (behind || l.s.remembers(&c))
}

// firstOf is the first due time after now. A period without a start counts from now; one by the calendar gets that as
// its start.
func (l *leader) firstOf(r *logv1.Repeat, now int64) (int64, bool) {
	switch {
	case r.StartMs != 0 || r.Cron != "":
	case r.Period != "":
		r.StartMs = now
	case r.Except != "":
		r.StartMs = l.addDelay(now, r.EveryMs)
	default:
		return l.addDelay(now, r.EveryMs), true
	}
	return l.o.Rules.Next(r, now)
}

// isRecurringAt reports whether the target recurs, and is what a token is about.
func (l *leader) isRecurringAt(t *target, revision uint64, attempt uint32) bool {
	return l.o.Rules != nil && l.s.tokenMatches(t, revision, attempt) && l.s.table.header(&t.record).Recurs
}

// nextAfterDelivery is where a recurring timer goes on from a due time whose delivery is settled now.
func (l *leader) nextAfterDelivery(t *target) *logv1.Next {
	e := l.s.edit(t)
	r, clock := e.extra.Repeat, l.now
	if r.FixedDelay {
		due := l.addDelay(clock, r.EveryMs)
		return l.nextAt(t, e, due, !r.HasEnd || due <= r.EndMs)
	}
	due, ok := r.TickMs, !r.HasEnd || r.TickMs <= r.EndMs
	if e.body.due >= r.TickMs {
		due, ok = l.o.Rules.Next(r, r.TickMs)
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
		newest.TickMs = due
		newest.Misfire = misfireOne
		newest.MaxLateMs = 0
		if turn := l.o.Rules.Turn(newest, clock); len(turn.Fire) > 0 {
			last := turn.Fire[len(turn.Fire)-1]
			return &logv1.Next{TickMs: last, DueMs: last, BacklogMs: last, Skipped: l.countOverlapped(r, due, last)}
		}
	}
	next, ok := l.o.Rules.Next(r, clock)
	n := l.nextAt(t, e, next, ok)
	n.Skipped = l.countOverlapped(r, due, skippedUntil(n, clock))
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

// nextAfterMisfire is what follows from due times that have passed by an instant: those to fire, one after the other,
// or the next one.
func (l *leader) nextAfterMisfire(t *target, e *edit, now int64) *logv1.Next {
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
		due = l.addDelay(l.now, r.EveryMs)
		n := l.nextAt(t, e, due, !r.HasEnd || due <= r.EndMs)
		n.Skipped = l.countDropped(r, r.TickMs+1, now)
		return n
	}
	r := e.extra.Repeat
	turn := l.o.Rules.Turn(r, now)
	if n := len(turn.Fire); n > 0 {
		// Also a single one is a backlog, which is not missed again however long this takes.
		return &logv1.Next{
			TickMs:    turn.Fire[0],
			DueMs:     turn.Fire[0],
			BacklogMs: turn.Fire[n-1],
			Skipped:   l.countDropped(r, turn.Fire[0], now),
		}
	}
	n := l.nextAt(t, e, turn.Next, !turn.Ended)
	n.Skipped = l.countDropped(r, skippedUntil(n, now), now)
	return n
}

// nextAfterPause is where a paused recurring timer goes on; nil if it does not recur, or Apply needs no leader to know.
func (l *leader) nextAfterPause(t *target) *logv1.Next {
	if !t.found || l.o.Rules == nil || !l.s.table.profiles[t.record.profile].parked {
		return nil
	}
	e := l.s.edit(t)
	if e.extra.Repeat == nil || e.extra.Frozen || t.record.attempt > 0 || e.needsNoCatchUp(l.logClock()) { // as Apply asks
		return nil
	}
	return l.nextAfterMisfire(t, e, e.misfireClock(l.now))
}

// misfireClock is the instant by which the due times of a recurring timer are judged: a window makes none of them late.
func (e *edit) misfireClock(now int64) int64 {
	r := e.extra.Repeat
	return max(r.TickMs, now-(e.body.due-r.TickMs))
}

// hasMisfired reports whether a recurring timer which falls due is not to be fired as it stands, but by its misfire
// policy. Due times of a backlog, and one that was fired ahead of its time, have been decided about; but a calendar
// counts until the last moment.
func (l *leader) hasMisfired(c *body, now int64) bool {
	if l.o.Rules == nil {
		return false
	}
	e := edit{body: *c, extra: c.decodedExtra()}
	r := e.extra.Repeat
	switch {
	case e.firedByHand() || e.body.due > now:
		return false
	case !l.calendarsLoaded(r) || l.isExcepted(r, r.TickMs) || e.clockReturned(now):
		return true
	case inBacklog(r, r.TickMs):
		return false
	}
	if r.FixedDelay {
		return tooLate(r, e.misfireClock(now))
	}
	r.MaxCatchUp = min(r.MaxCatchUp, 2) // what else was missed is for Prepare to find
	turn := l.o.Rules.Turn(r, e.misfireClock(now))
	return len(turn.Fire) != 1 || turn.Fire[0] != r.TickMs
}

// tooLate reports whether the misfire policy drops the due time of a recurring timer with a fixed delay, which never misses
// more than one.
func tooLate(r *logv1.Repeat, now int64) bool {
	limit := lateLimit(r)
	return limit > 0 && now-r.TickMs > limit
}

// prepareAdvance finds out what follows from due times that were missed or become timers.
func (l *leader) prepareAdvance(epoch uint64, c *logv1.Advance) *Result {
	t := l.s.find(namespaceOrDefault(c.Namespace), c.Id)
	if r := l.staleVerdict(epoch, &t, c.Revision, c.Attempt); r != nil {
		return r
	}
	if c.Rearm != nil {
		return l.prepareRearm(epoch, &t, c)
	}
	admitted := int(c.Admitted)
	c.Next = nil
	c.SpawnMs = nil
	c.Admitted = 0
	if l.isRecurringAt(&t, c.Revision, c.Attempt) {
		e := l.s.edit(&t)
		switch r := e.extra.Repeat; {
		case !l.calendarsLoaded(r):
			return &Result{Code: StaleEpoch, Detail: "its calendars are not loaded yet"}
		case r.Overlap != overlapAllow || e.clockReturned(l.now):
			c.Next = l.nextAfterMisfire(&t, e, e.misfireClock(l.now))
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
	} else if t.found && l.s.table.header(&t.record).leeway() > 0 {
		c.Next = l.prepareCorrection(&t)
	}
	c.Hold = l.lockDelivery(epoch, &t)
	return nil
}

// With overlap allow, each run of a recurring timer becomes a timer of its own. No client schedules those timers, so
// nothing on a client's path could refuse them. The leader therefore asks its node before it creates any
// (Options.AdmitRuns). While the node says no, the recurring timer stays overdue, and its misfire policy decides about
// the runs afterwards.

// prepareRuns decides which runs become timers in this entry, and where the recurring timer goes on.
func (l *leader) prepareRuns(t *target, e *edit, c *logv1.Advance, admitted int) *Result {
	r, now := e.extra.Repeat, e.misfireClock(l.now)
	turn := Turn{Fire: []int64{e.body.due}, Next: r.TickMs, Ended: r.HasEnd && r.TickMs > r.EndMs}
	if !e.firedByHand() {
		turn = l.o.Rules.Turn(r, now)
	}
	runs := len(turn.Fire)
	if admitted > 0 {
		runs = min(runs, admitted)
	} else if runs > 0 && !l.admitsRuns(e, c, runs) {
		return &Result{Code: StaleEpoch, Detail: "its runs wait for their queue or their quota"}
	}
	runs = l.spawns.reserve(&e.body, runs)
	c.SpawnMs = turn.Fire[:runs]
	if runs < len(turn.Fire) {
		c.Next = &logv1.Next{TickMs: turn.Fire[runs], DueMs: turn.Fire[runs]} // it is due, and goes on there in the next entry
	} else {
		c.Next = l.nextAt(t, e, turn.Next, !turn.Ended)
	}
	if len(turn.Fire) > 0 {
		c.Next.Skipped = l.countDropped(r, turn.Fire[0], now)
	} else {
		c.Next.Skipped = l.countDropped(r, skippedUntil(c.Next, now), now)
	}
	return nil
}

func (l *leader) admitsRuns(e *edit, c *logv1.Advance, runs int) bool {
	return l.o.AdmitRuns == nil || l.o.AdmitRuns(RunRequest{
		Shard:      l.o.Shard,
		Namespace:  e.profile.namespace,
		ID:         strings.Clone(c.Id),
		Queue:      e.profile.queue,
		Revision:   c.Revision,
		Attempt:    c.Attempt,
		Runs:       runs,
		QuotaBytes: e.body.runQuotaBytes(),
	})
}

// spawns is what the due times of one entry that become timers take.
type spawns struct{ timers, bytes int }

// reserve is how many of so many due times may become timers in this entry: together no more than a batch may have, but of
// each recurring timer one at least.
func (s *spawns) reserve(c *body, most int) int {
	size := 1 + len(c.payload) + len(c.headers) + len(c.labels)
	n := min(most, max(1, min(MaxBatchItems-s.timers, (MaxBatchBytes-s.bytes)/size)))
	s.timers += n
	s.bytes += n * size
	return n
}

// countDropped counts the due times of a recurring timer from its tick on that are before an end and are not fired, as its
// misfire policy has it. They are judged by an instant.
func (l *leader) countDropped(r *logv1.Repeat, end, now int64) *logv1.Skipped {
	n := l.countBetween(r, r.TickMs, end)
	switch {
	case n == 0:
		return nil
	case r.Misfire == misfireNone:
		return &logv1.Skipped{Misfire: n}
	case r.MaxLateMs <= 0:
		return &logv1.Skipped{Merged: n}
	}
	late := l.countBetween(r, r.TickMs, min(end, now-r.MaxLateMs))
	return &logv1.Skipped{Late: late, Merged: n - late}
}

// countOverlapped counts the due times from one on that are before an end and came while a delivery was in flight.
func (l *leader) countOverlapped(r *logv1.Repeat, due, end int64) *logv1.Skipped {
	if n := l.countBetween(r, due, end); n > 0 {
		return &logv1.Skipped{Overlap: n}
	}
	return nil
}

// countBetween counts the due times from one on that are before an end. Below level 1 the log has no place for them.
func (l *leader) countBetween(r *logv1.Repeat, from, end int64) int64 {
	if l.s.level == 0 || end <= from {
		return 0
	}
	return l.o.Rules.Count(r, from, end-1)
}

// skippedUntil is where the due times that are not fired end: at the next one, or, if there is none, now.
func skippedUntil(n *logv1.Next, now int64) int64 {
	if n.Ended {
		return now + 1
	}
	return n.TickMs
}
