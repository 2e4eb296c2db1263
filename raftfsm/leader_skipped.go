package raftfsm

import (
	"sync/atomic"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Skips counts, by the reason, the due times that shards dropped while this process led them: those of logv1.Skipped,
// and timers whose expiry passed. The shards of a process share it.
type Skips struct {
	Overlap, Misfire, Merged, Late, Expired atomic.Int64
	// Letters counts the dead letters of recurring timers that were dropped for newer ones.
	Letters atomic.Int64
}

// dropped counts the due times of a recurring timer from its tick on that are before an end and are not fired, as its
// misfire policy has it. They are judged by an instant.
func (l *leader) dropped(r *logv1.Repeat, end, now int64) *logv1.Skipped {
	n := l.between(r, r.TickMs, end)
	switch {
	case n == 0:
		return nil
	case r.Misfire == misfireNone:
		return &logv1.Skipped{Misfire: n}
	case r.MaxLateMs <= 0:
		return &logv1.Skipped{Merged: n}
	}
	late := l.between(r, r.TickMs, min(end, now-r.MaxLateMs))
	return &logv1.Skipped{Late: late, Merged: n - late}
}

// overlapped counts the due times from one on that are before an end and came while a delivery was in flight.
func (l *leader) overlapped(r *logv1.Repeat, due, end int64) *logv1.Skipped {
	if n := l.between(r, due, end); n > 0 {
		return &logv1.Skipped{Overlap: n}
	}
	return nil
}

// between counts the due times from one on that are before an end. Below level 1 the log has no place for them.
func (l *leader) between(r *logv1.Repeat, from, end int64) int64 {
	if l.s.level == 0 || end <= from {
		return 0
	}
	return l.o.Repeats.Count(r, from, end-1)
}

// end is where the due times that are not fired end: at the next one, or, if there is none, now.
func end(n *logv1.Next, now int64) int64 {
	if n.Ended {
		return now + 1
	}
	return n.TickMs
}

// skip notes the due times of a recurring timer that are not fired.
func (sm *machine) skip(t *target, e *edit, n *logv1.Next) {
	sm.recordSkippedRuns(t, e, n)
	k := n.GetSkipped()
	if k == nil {
		return
	}
	sum := e.extra.Repeat.GetSkipped()
	e.extra.Repeat.Skipped = &logv1.Skipped{
		Overlap: sum.GetOverlap() + k.Overlap, Misfire: sum.GetMisfire() + k.Misfire, Merged: sum.GetMerged() + k.Merged,
		Late: sum.GetLate() + k.Late, LastMs: sm.s.now(),
	}
	sm.observer.runsSkipped(k)
}

// leads says that this replica does, under the epoch of the table.
func (l *leader) leads() bool { return l.led != 0 && l.led == l.s.epoch }
