package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A timer finished in real time, so a list of the last hours of its test clock was empty. Its retention stays in real
// time, and a log of an earlier level gives the state that it gave.
func TestATimerFinishesByItsTestClock(t *testing.T) {
	t.Parallel()
	const realTime, testTime = 1000, 500 * hourMillis
	for level, want := range map[uint32]int64{testEndLevel - 1: realTime, testEndLevel: testTime} {
		r := newReplica(t, Options{})
		opening := begin(1, realTime)
		opening.Level = level
		r.apply(opening)
		commands := retained("default", "a", &logv1.Retention{Ms: 2 * hourMillis, Count: 1, Bytes: 1000})
		for _, c := range commands {
			c.TestClockMs = testTime
		}
		r.apply(&logv1.Entry{Epoch: 1, ClockMs: realTime, Commands: commands})
		for _, hours := range []int64{0, 1} { // from the window, and then from its receipt
			r.apply(&logv1.Entry{Epoch: 1, ClockMs: realTime + hours*hourMillis})
			restored := r.restored()
			r.same(restored)
			if got, _ := restored.f.Get("default", "a"); got.FinishedAt != want {
				t.Errorf("level %d, after %d h: it finished at %d, want %d", level, hours, got.FinishedAt, want)
			}
		}
		r.apply(&logv1.Entry{Epoch: 1, ClockMs: realTime + 3*hourMillis})
		if _, found := r.f.Get("default", "a"); found {
			t.Errorf("level %d: it has outlived its retention", level)
		}
	}
}
