package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// Of two kinds of timers the leader knows the due time better than the log: those that are touched, and those at a
// local time, whose zone's rules may have changed. Shortly before the true due time an Advance corrects the record, so
// nothing fires by what only one process knows.

const (
	// correctAhead is how long before the true due time that is, in milliseconds: a commit fits in.
	correctAhead = 20
	// zoneShiftMillis is more than a change of time-zone rules can bring a local time forward.
	zoneShiftMillis = 27 * 3600 * 1000
)

// leeway is how long before the due time of its record a timer may need a correction.
func (g Header) leeway() int64 {
	switch {
	case g.slack > 0:
		return g.slack + correctAhead
	case g.local:
		return zoneShiftMillis
	}
	return 0
}

// trueDue is when a timer is due by all that this replica knows.
func (l *leader) trueDue(slot uint32, r *record, g Header) int64 {
	if g.leeway() == 0 || !l.leads() {
		return r.nextDue
	}
	c := l.s.table.body(r)
	switch x := c.more(); {
	case g.slack > 0:
		return l.touchedDue(slot, r, x.Touched)
	case x.Local.DueMs == r.nextDue && r.attempt == 0 && l.o.Repeats != nil:
		return l.o.Repeats.Instant(x.Local)
	}
	return r.nextDue
}

// prepareCorrection finds the true due time. Touches that come after it are written.
func (l *leader) prepareCorrection(t *target) *logv1.Next {
	flags := l.touches[t.slot]
	flags.closed = t.record.revision
	l.rememberTouch(t.slot, flags)
	return &logv1.Next{DueMs: l.trueDue(t.slot, &t.record, l.s.table.header(&t.record))}
}

func (sm *machine) correct(t *target, e *edit, n *logv1.Next) Result {
	if r := validNext(n); r != nil {
		return *r
	}
	e.record.nextDue, e.body.due = n.DueMs, n.DueMs
	if e.extra.Local != nil {
		e.extra.Local.DueMs = n.DueMs
	}
	return sm.put(t, e)
}
