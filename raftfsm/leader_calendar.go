package raftfsm

import (
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Only the leader knows the calendars. This file has what it computes for the days that a rule leaves out, and for the
// runs that a timer's history shows as skipped.

// calendarsLoaded is Rules.Ready.
func (l *leader) calendarsLoaded(r *logv1.Repeat) bool {
	return r.Except == "" || l.o.Rules == nil || l.o.Rules.Ready(r)
}

// isExcepted reports whether an instant is on a day which a rule leaves out.
func (l *leader) isExcepted(r *logv1.Repeat, at int64) bool {
	return r.Except != "" && l.o.Rules.Count(r, at, at) == 0
}

// missedAt is when this leader makes a timer missed, unless a run succeeds. That is its deadline, but none counts from a
// due time that a calendar has excluded since, or may have.
func (l *leader) missedAt(r *record) (at int64, open bool) {
	d, open := l.s.deadlineOf(r)
	if !open || !l.s.owns(r) {
		return 0, false
	}
	c := l.s.table.body(r)
	x := c.decodedExtra()
	repeat := x.Repeat
	if repeat.GetExcept() == "" || l.o.Rules == nil || x.Health.GetAwaitedMs() != 0 || r.attempt > 0 || c.due < repeat.TickMs {
		return d.at, true
	}
	if !l.calendarsLoaded(repeat) {
		return 0, false
	}
	if !l.isExcepted(repeat, repeat.TickMs) {
		return d.at, true
	}
	// Without a consumer the timer stays at that due time, so the run after it must be judged from here.
	next, ok := l.o.Rules.Next(repeat, repeat.TickMs)
	return max(d.at, next+x.Reporting.SucceedWithinMs), ok
}

// A run on a day that its rule excepts never fires, also if a client has put it there. The client must hear that at once,
// and the timer must show the run that will really come. Only the leader knows the calendars, so it writes that run into
// the command (cmd_change.go).

// exceptedAt says what follows if the run of an edited timer is at a tick; nil unless that is on an excepted day.
func (l *leader) exceptedAt(t *target, e *edit, tick int64) *logv1.Excepted {
	r := e.extra.Repeat
	if l.s.level < exceptedLevel || r.GetExcept() == "" || l.o.Rules == nil || !l.calendarsLoaded(r) || !l.isExcepted(r, tick) {
		return nil
	}
	excepted := &logv1.Excepted{Revision: t.record.revision, TickMs: tick}
	if next, ok := l.o.Rules.Next(r, tick); ok && (e.extra.ExpiryMs == 0 || next < e.extra.ExpiryMs) {
		excepted.Next = l.nextAt(t, e, next, true)
	}
	return excepted
}

// exceptedByMove is exceptedAt for a reschedule. The day of a frozen timer's run is open until its resume.
func (l *leader) exceptedByMove(m *logv1.Reschedule) *logv1.Excepted {
	t := l.s.find(namespaceOrDefault(m.Namespace), m.Id)
	if !t.found || !l.s.table.header(&t.record).Recurs || m.DueMs < minDueMillis || m.DueMs > maxDueMillis {
		return nil
	}
	if e := l.s.edit(&t); !e.extra.Frozen {
		return l.exceptedAt(&t, e, m.DueMs)
	}
	return nil
}

// exceptedByResume is exceptedAt for the resume of a frozen timer.
func (l *leader) exceptedByResume(t *target) *logv1.Excepted {
	if !t.found {
		return nil
	}
	if e := l.s.edit(t); e.extra.Frozen {
		return l.exceptedAt(t, e, l.logClock()+e.extra.LeftMs)
	}
	return nil
}

// exceptedByApply is exceptedAt for the run that an apply leaves waiting. A run that a consumer has goes on.
func (l *leader) exceptedByApply(t *target, m *logv1.Schedule, next, now int64) *logv1.Excepted {
	if !t.found || m.Extra.GetRepeat().GetExcept() == "" || l.revisionInFlight(t) != 0 {
		return nil
	}
	e := l.s.edit(t)
	if l.s.redeclare(e, m, now, next).Answer != AnswerChanged || e.extra.Frozen || e.extra.OutRevision != 0 {
		return nil
	}
	return l.exceptedAt(t, e, e.extra.Repeat.TickMs)
}

// leaveExceptedFirstRun moves the first run of a new timer off an excepted day that the client has chosen.
func (l *leader) leaveExceptedFirstRun(m *logv1.Schedule) {
	r := m.Extra.Repeat
	if m.Imported != nil || m.DueMs < minDueMillis || m.DueMs > maxDueMillis {
		return
	}
	unplaced := &edit{extra: &logv1.Extra{Repeat: r, ExpiryMs: m.Extra.ExpiryMs}} // prepareSettings adds the window
	if next := l.exceptedAt(&target{}, unplaced, m.DueMs).GetNext(); next != nil {
		displace(r, next.TickMs, l.now)
		m.DueMs = next.TickMs
	}
}

// Only the leader evaluates rules, so it writes the skipped runs of a timer's history into the command that moves the
// timer on. Due times in a row that were skipped for one reason become one item, so that an outage or a holiday does not
// push all other runs out.

// skipCause is the kind of command that moves a timer past due times.
type skipCause int

const (
	// afterDelivery: they came while a run was in flight.
	afterDelivery skipCause = iota
	// afterMisfire: nobody took the timer when it was due.
	afterMisfire
	afterPause
)

// withSkippedRuns completes where a recurring timer goes on, if it keeps its runs. n may be nil.
func (l *leader) withSkippedRuns(t *target, n *logv1.Next, cause skipCause) *logv1.Next {
	if n == nil || l.s.table.reportingOf(&t.record).keepRuns == 0 {
		return n
	}
	e := l.s.edit(t)
	if excepted := l.exceptedRuns(e.extra, e.body.created, l.now); excepted != nil {
		excepted.Skipped = l.countExcepted(e.extra.Repeat, excepted.DueMs, l.now)
		n.SkippedRuns = append(n.SkippedRuns, excepted)
	}
	if n.Skipped == nil {
		return n
	}
	add := func(reason SkipReason, first, count int64) {
		if count > 0 {
			n.SkippedRuns = append(n.SkippedRuns, skippedRuns(reason, first, count))
		}
	}
	r, skipped := e.extra.Repeat, n.Skipped
	first := r.TickMs
	if cause == afterDelivery && !e.firedByHand() || l.isExcepted(r, first) {
		first, _ = l.o.Rules.Next(r, first) // there is one, since it was counted
	}
	if cause == afterPause {
		add(SkipPaused, first, skipped.Misfire+skipped.Late+skipped.Merged)
		return n
	}
	add(SkipOverlap, first, skipped.Overlap)
	add(SkipMisfire, first, skipped.Misfire)
	add(SkipLate, first, skipped.Late)
	if skipped.Late > 0 && skipped.Merged > 0 {
		first, _ = l.o.Rules.Next(r, e.misfireClock(l.now)-r.MaxLateMs-1)
	}
	add(SkipMerged, first, skipped.Merged)
	return n
}

func skippedRuns(reason SkipReason, first, count int64) *logv1.Run {
	return &logv1.Run{DueMs: first, Outcome: runSkipped, Skipped: count, SkipReason: uint32(reason)}
}

// exceptedRuns is the due times that the except of a rule has left out between the last run and now; nil if there are
// none. It does not count them, which may take thousands of steps.
func (l *leader) exceptedRuns(x *logv1.Extra, created, now int64) *logv1.Run {
	r, health := x.GetRepeat(), x.GetHealth()
	if r.GetExcept() == "" || l.o.Rules == nil || !l.calendarsLoaded(r) {
		return nil
	}
	everyDay := withoutExcept(r)
	after := max(created, health.GetExceptedUntilMs(), health.GetLastSuccessMs())
	first, ok := l.o.Rules.Next(everyDay, after)
	if ok && first <= now && !l.isExcepted(r, first) { // that run was late, and may have a holiday behind it
		first, ok = l.o.Rules.Next(everyDay, first)
	}
	if !ok || first > now || !l.isExcepted(r, first) {
		return nil
	}
	return skippedRuns(SkipExcepted, first, 0)
}

// countExcepted counts the due times in a row that a rule leaves out, from the first until now.
func (l *leader) countExcepted(r *logv1.Repeat, first, now int64) int64 {
	last := now
	if next, ok := l.o.Rules.Next(r, first); ok {
		last = min(now, next-1)
	}
	return l.o.Rules.Count(withoutExcept(r), first, last)
}

func withoutExcept(r *logv1.Repeat) *logv1.Repeat {
	everyDay := proto.CloneOf(r)
	everyDay.Except = ""
	return everyDay
}
