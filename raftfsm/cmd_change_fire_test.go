package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A fire during a run was accepted, and nothing came of it.
func TestFireDuringARunComesAfterwards(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*logv1.Schedule){
		"overlap skip": func(*logv1.Schedule) {},
		"overlap one":  func(m *logv1.Schedule) { m.Extra.Repeat.Overlap = overlapOne },
		"the last run": func(m *logv1.Schedule) { m.Extra.Repeat.HasEnd, m.Extra.Repeat.EndMs = true, 1e12+day+hour },
	} {
		for _, dies := range []bool{false, true} {
			w := newFlight(t, 0)
			w.do(declared(&logv1.Repeat{EveryMs: day}, change, withAttempts(1)))
			first := w.deliver("a")
			answer := w.tokenOf(first).Complete()
			if dies {
				answer = w.tokenOf(first).Retry("broken")
			}
			for range 2 {
				if got := w.do(fireNow("a")); got.Code != OK || got.Warning != WarnFiresAfterwards || w.fire("a") != nil {
					t.Fatalf("%s: the fire answers %+v, or starts a run beside the first", name, got)
				}
			}
			w.failOver()
			w.now += 1000
			if got := w.do(answer); got.Code != OK {
				t.Fatalf("%s: the answer to the first run is refused: %+v", name, got)
			}
			extra := w.runOnce()
			if extra == nil || keyOf(extra) == keyOf(first) {
				t.Fatalf("%s, dies %v: the extra run is %v", name, dies, extra)
			}
			if w.has("a") != (name != "the last run") || w.has("a") && w.stored().Due != first.Due+day {
				t.Errorf("%s, dies %v: it goes on as %s", name, dies, statusText(w.status("a")))
			}
		}
	}
}

func TestFireOfARunThatIsDue(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.now = w.do(declared(&logv1.Repeat{EveryMs: day, MaxCount: 1})).Due
	if got := w.do(fireNow("a")); got.Warning != WarnDueAlready {
		t.Errorf("while it waits, the fire answers %+v", got)
	}
	w.deliver("a")
	if got := w.do(fireNow("a")); got.Code != Invalid {
		t.Errorf("during the last run of its count, the fire answers %+v", got)
	}

	w = newFlight(t, 0)
	w.now = w.do(declared(&logv1.Repeat{EveryMs: day, MaxLateMs: 1000})).Due + hour
	w.do(fireNow("a"))
	if run := w.runOnce(); run == nil || run.Due != w.now {
		t.Errorf("after a run that is too late, the extra run is %v", run)
	}
}
