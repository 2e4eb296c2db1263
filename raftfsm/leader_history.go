package raftfsm

import (
	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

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
	if cause == afterDelivery && !e.firedByHand() || l.excluded(r, first) {
		first, _ = l.o.Repeats.Next(r, first) // there is one, since it was counted
	}
	if cause == afterPause {
		add(SkipPaused, first, skipped.Misfire+skipped.Late+skipped.Merged)
		return n
	}
	add(SkipOverlap, first, skipped.Overlap)
	add(SkipMisfire, first, skipped.Misfire)
	add(SkipLate, first, skipped.Late)
	if skipped.Late > 0 && skipped.Merged > 0 {
		first, _ = l.o.Repeats.Next(r, e.lateness(l.now)-r.MaxLateMs-1)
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
	if r.GetExcept() == "" || l.o.Repeats == nil || !l.ready(r) {
		return nil
	}
	everyDay := withoutExcept(r)
	after := max(created, health.GetExceptedUntilMs(), health.GetLastSuccessMs())
	first, ok := l.o.Repeats.Next(everyDay, after)
	if ok && first <= now && !l.excluded(r, first) { // that run was late, and may have a holiday behind it
		first, ok = l.o.Repeats.Next(everyDay, first)
	}
	if !ok || first > now || !l.excluded(r, first) {
		return nil
	}
	return skippedRuns(SkipExcepted, first, 0)
}

// countExcepted counts the due times in a row that a rule leaves out, from the first until now.
func (l *leader) countExcepted(r *logv1.Repeat, first, now int64) int64 {
	last := now
	if next, ok := l.o.Repeats.Next(r, first); ok {
		last = min(now, next-1)
	}
	return l.o.Repeats.Count(withoutExcept(r), first, last)
}

func withoutExcept(r *logv1.Repeat) *logv1.Repeat {
	everyDay := proto.CloneOf(r)
	everyDay.Except = ""
	return everyDay
}

// showExceptedRuns adds to a reader's copy of a timer the holidays that its history gets only with the next run.
func (rd *reader) showExceptedRuns(r *Record) {
	x := r.Extra
	if x.GetReporting().GetKeepRuns() == 0 || x.Paused {
		return
	}
	if excepted := rd.leader.exceptedRuns(x, r.Created, rd.leader.readerNow(r.Namespace)); excepted != nil {
		e := edit{extra: x}
		e.monitored(&target{}).addRun(excepted)
	}
}

// countShownRuns counts what showExceptedRuns has added. A list shows only outcomes, and does without.
func (rd *reader) countShownRuns(r *Record) {
	for _, run := range r.Extra.GetHealth().GetRuns() {
		if SkipReason(run.SkipReason) == SkipExcepted && run.Skipped == 0 && r.Extra.Repeat != nil {
			run.Skipped = rd.leader.countExcepted(r.Extra.Repeat, run.DueMs, rd.leader.readerNow(r.Namespace))
		}
	}
}

// prepareNote drops the note of an ack if nothing would keep it.
func (l *leader) prepareNote(t *target, ack *logv1.Complete) {
	if ack.Note == "" {
		return
	}
	if l.s.level < ReportingLevel || t.pending && l.s.table.reportingOf(&t.record).keepRuns == 0 {
		ack.Note = ""
	}
}
