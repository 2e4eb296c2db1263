package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A run that a client had put on an excepted day was shown as due, and then dropped without a word.
func TestARunOnAnExceptedDayIsDroppedWithAWarning(t *testing.T) {
	t.Parallel()
	const start, holiday = 1e12 + hour, 1e12 + 3*day
	for name, change := range map[string]func(w *flight) Result{
		"reschedule": func(w *flight) Result {
			w.do(declared(daily(start)))
			return w.do(reschedule("a", holiday+2*hour))
		},
		"first run": func(w *flight) Result {
			return w.do(declared(daily(start), func(m *logv1.Schedule) { m.First, m.DueMs = false, holiday+2*hour }))
		},
		"resume": func(w *flight) Result {
			w.do(declared(daily(start)))
			w.do(pauseTimer("a", true))
			w.now = holiday + hour
			return w.do(resumeOf("a"))
		},
		"apply while the run waits": func(w *flight) Result {
			w.now = holiday
			w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}))
			w.now += 2 * hour
			planned := w.do(declared(daily(start), func(m *logv1.Schedule) { m.Apply.Plan = true }))
			applied := w.do(declared(daily(start)))
			if planned.Warning != applied.Warning || planned.Due != applied.Due {
				t.Errorf("the plan was %+v, and the apply answers %+v", planned, applied)
			}
			return applied
		},
	} {
		w, h := newHolidayFlight(t)
		h.from, h.to = holiday, holiday+day
		const want = start + 4*day
		if got := change(w); got.Warning != WarnExcepted || got.Due != want || w.stored().NextDue != want {
			t.Errorf("%s: the answer is %+v, and the timer is due at %d; want %d", name, got, w.stored().NextDue, int64(want))
		}
		if name == "reschedule" || name == "first run" {
			h.to = h.from
			w.expectDue(name+", without the holiday", holiday+2*hour)
		}
	}
}

func TestApplyOfAnExceptLeavesARunThatHasStarted(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		w, h := newHolidayFlight(t)
		h.from, h.to = w.now, w.now+day
		w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: w.now + hour}))
		run := w.deliver("a")
		if fails {
			w.do(w.tokenOf(run).Retry("broken"))
		}
		if got := w.do(declared(daily(run.Due))); got.Warning != 0 || w.stored().Due != run.Due {
			t.Errorf("fails %v: the apply answers %+v", fails, got)
		}
	}
}

// A plan that placed a run in its window left it among the counts by the second until the next Prepare. If the state was
// replaced before that, Prepare took it out of counts that did not exist.
func TestAPlanLeavesNothingPlacedInAWindow(t *testing.T) {
	t.Parallel()
	const start, holiday = 1e12 + hour, 1e12 + 3*day
	withWindow := func(m *logv1.Schedule) { m.Extra.WindowMs = 60_000 }
	w, h := newHolidayFlight(t)
	h.from, h.to = holiday, holiday+day
	w.now = holiday
	w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}, withWindow))
	w.now += 2 * hour
	plan := declared(daily(start), withWindow, func(m *logv1.Schedule) { m.Apply.Plan = true })
	epoch := w.f.Stats().Epoch
	if answers, ok := w.f.Answer(epoch, w.now, []*Command{plan}); !ok || answers[0].Warning != WarnExcepted {
		t.Fatalf("the plan is %+v, %v; want a run that leaves an excepted day", answers, ok)
	}
	if err := w.f.Check(); err != nil {
		t.Error(err)
	}
	if err := w.f.Restore(persist(t, must(w.f.SnapshotToPersist()))); err != nil {
		t.Fatal(err)
	}
	if _, rejected := w.f.Prepare(epoch, w.now, []*Command{cancel("a")}); rejected[0] != nil {
		t.Errorf("a cancel after the restore is rejected: %+v", rejected[0])
	}
}
