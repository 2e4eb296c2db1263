package raftfsm

import (
	"cmp"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// On a server for tests each namespace has a clock that stands still (Options.TestClock). Timers count by it, and each
// command carries it into the log. Leases and retention stay in real time, and so does the executor: to it a timer is
// due long ago, or never.

// now is the time for the timer of the command that is being applied.
func (s *state) now() int64 { return cmp.Or(s.testClock, s.clock) }

// testEndLevel is the feature level from which a finished timer has the time of its test clock.
const testEndLevel = 5

// testEnd is what a timer that finishes now keeps of its test clock; 0 in real time.
func (s *state) testEnd() int64 {
	if s.level < testEndLevel {
		return 0
	}
	return s.testClock
}

func (l *leader) prepareTestClock(m *Command) {
	var c command
	c.of(m)
	m.TestClockMs = l.o.TestClock(c.namespace)
	l.now = m.TestClockMs
	switch k := c.message.(type) { // the clock has stood still since
	case *logv1.Complete:
		k.HandedMs = m.TestClockMs
	case *logv1.Retry:
		k.HandedMs = m.TestClockMs
	}
}

func (l *leader) describeTestTime(info *DueInfo) {
	now := l.o.TestClock(info.Namespace)
	for _, at := range []*int64{&info.NextDue, &info.Expiry} {
		if *at > now {
			*at = maxDueMillis
		} else if *at != 0 {
			*at -= maxDueMillis // in the same order
		}
	}
}

// TestClockDue is the due time by its test clock of a timer that the executor knows as due long ago.
func TestClockDue(longAgo int64) int64 { return longAgo + maxDueMillis }

// TestClockScan is what a test clock has to know of a namespace.
type TestClockScan struct {
	// ID is that of the timer to which something happens first, at Due: it is due, expires or becomes missed. It is empty
	// if there is none.
	ID  string
	Due int64
	// Sum changes when any timer does.
	Sum uint64
}

// scanTestClock is FSM.ScanTestClock.
func (l *leader) scanTestClock(namespace string, opens func(queue string) int64, quotaLeft Usage, o *TestClockScan) {
	t, now := &l.s.table, l.o.TestClock(namespace)
	l.s.order.from(namespace, "", func(slot uint32) bool {
		r := t.at(slot)
		p := &t.profiles[r.profile]
		if p.namespace != namespace || p.parked {
			return p.namespace == namespace
		}
		g := t.header(&r)
		expiry := cmp.Or(g.Expiry, maxDueMillis)
		due := min(max(l.trueDue(slot, &r, g), opens(p.queue)), expiry)
		if due <= now && l.flags.At(slot) == 0 {
			l.arm(slot, &r)
		}
		if g.Spawns {
			c := t.body(&r)
			if quotaLeft.Timers < 1 || quotaLeft.Bytes < c.runQuotaBytes() {
				due = expiry
			}
		}
		if at, open := l.missedAt(&r); open && at > now { // the caller has seen to those that have passed
			due = min(due, at)
		}
		o.Sum += r.revision * r.accepted
		if o.ID == "" || due < o.Due {
			o.ID, o.Due = string(t.id(&r)), due
		}
		return true
	})
}
