package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The test clock would wait for a run whose payload fits the quota while its headers do not, and that never comes.
func TestLookCountsHeadersForTheQuota(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{Repeats: grid{}})
	r.apply(begin(1, 1000))
	timer := withHeader("a", 5000)
	timer.Extra = &logv1.Extra{
		Repeat: &logv1.Repeat{Misfire: misfireOne, Overlap: overlapAllow, EveryMs: 5000, TickMs: 5000, StartMs: 5000},
	}
	r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{scheduleOf(timer)}})
	// The clock is set late, because the check after each entry expects timers to be armed by the real one.
	r.f.o.TestClock = func(string) int64 { return 1000 }
	for room, want := range map[int64]int64{QuotaBytes(timer): timer.DueMs, QuotaBytes(timer) - 1: maxDueMillis} {
		var outlook Outlook
		r.f.Look("default", func(string) int64 { return 0 }, Usage{Timers: 1, Bytes: room}, &outlook)
		if outlook.Due != want {
			t.Errorf("with room for %d bytes it is due at %d, want %d", room, outlook.Due, want)
		}
	}
}
