package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const (
	minute = 60_000
	hour   = 60 * minute
	day    = 24 * hour
)

// declared is an apply of the timer "a". It names a start if the rule has one.
func declared(r *logv1.Repeat, change ...func(*logv1.Schedule)) *Command {
	c := applyOf("a", 0, r)
	c.GetSchedule().Apply.Floating = r.StartMs == 0
	r.Overlap = overlapSkip
	for _, f := range change {
		f(c.GetSchedule())
	}
	return c
}

func withWindow(ms int64) func(*logv1.Schedule) {
	return func(m *logv1.Schedule) { m.Extra.WindowMs = ms }
}

func withExpiry(ms int64) func(*logv1.Schedule) {
	return func(m *logv1.Schedule) { m.Extra.ExpiryMs = ms }
}

// stored is the record of "a" as the table has it.
func (w *flight) stored() *Record {
	w.t.Helper()
	return w.f.Record(w.slot("a"))
}

// runOnce delivers and acks the run of "a" that is due, after whatever its misfire policy decides. It returns nil if
// there is none.
func (w *flight) runOnce() *Record {
	for range 3 {
		r := w.fire("a")
		if r != nil {
			w.ack(r)
		}
		w.land(0)
		if r != nil {
			return r
		}
	}
	return nil
}

// An apply after the time of a run, but before its place in the window, took that run away without counting it.
func TestApplyKeepsARunThatWaitsInItsWindow(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		tick := w.now + hour
		due := w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: tick}, withWindow(4*hour))).Due
		w.now = tick + (due-tick)/2
		got := w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: tick, Except: "2000-01-01"}, withWindow(4*hour)))
		if got.Answer != AnswerChanged || got.Due != due {
			t.Fatalf("%+v, want it changed and due at %d", got, due)
		}
		w.now = due
		if r := w.runOnce(); r == nil || r.Extra.Repeat.TickMs != tick {
			t.Fatalf("the run did not come: %+v", r)
		}
	})
}

// The first run after a new rule ignored the window, and a changed window counted only from the run after the next.
func TestApplyPlacesTheNextRunInItsWindow(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		start := w.now + hour
		w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}))
		for _, step := range []struct{ start, window int64 }{
			{start, 4 * hour}, {start + hour, 4 * hour}, {start + hour, minute}, {start + hour, 0},
		} {
			due := w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: step.start}, withWindow(step.window))).Due
			if due < step.start || due > step.start+step.window || (due == step.start) != (step.window == 0) {
				t.Fatalf("due %d ms after its time, in a window of %d", due-step.start, step.window)
			}
		}
		w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}, withWindow(4*hour)))
		w.now = start + 1
		if due := w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start})).Due; due != w.now {
			t.Fatalf("the run waits %d ms more in a window that is gone", due-w.now)
		}
	})
}

// A frozen timer whose period went from a day to a minute resumed with a day left.
func TestApplyChangesTheTimeLeftOfAFrozenTimer(t *testing.T) {
	t.Parallel()
	for _, frozenFor := range []int64{0, hour, 3 * day} {
		for _, c := range []struct{ from, to int64 }{{day, minute}, {minute, day}, {day, 5000}} {
			w := newFlight(t, 0)
			w.do(declared(&logv1.Repeat{EveryMs: c.from}))
			w.now += 10_001
			w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a", Freeze: true}}})
			w.now += frozenFor
			w.do(declared(&logv1.Repeat{EveryMs: c.to}))
			w.now += hour
			due := w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}}).Due
			if want := max(0, c.to-10_000); due-w.now != want {
				t.Errorf("%+v, frozen for %d ms: %d ms are left, want %d", c, frozenFor, due-w.now, want)
			}
		}
	}
}

// An apply that took a future start away answered "unchanged". A first due time, or a start that has passed, stays.
func TestApplyRemovesAFutureStart(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(declared(&logv1.Repeat{EveryMs: hour, StartMs: w.now + 30*day}))
	if got := w.do(declared(&logv1.Repeat{EveryMs: hour})); got.Detail != "start" || got.Due != w.now+hour {
		t.Errorf("%+v, want the start changed and the run in an hour", got)
	}
	for name, first := range map[string]*Command{
		"no start":     declared(&logv1.Repeat{EveryMs: hour}),
		"a past start": declared(&logv1.Repeat{EveryMs: hour, StartMs: w.now - minute}),
		"a first time": declared(&logv1.Repeat{EveryMs: hour}, func(m *logv1.Schedule) { m.First, m.DueMs = false, w.now+30*day }),
	} {
		w.do(cancel("a"))
		due := w.do(first).Due
		if got := w.do(declared(&logv1.Repeat{EveryMs: hour})); got.Answer != AnswerUnchanged || got.Due != due {
			t.Errorf("%s: %+v, want it unchanged", name, got)
		}
	}
}

// While a run that was fired by hand was out, a new rule left the next run where the old rule had put it.
func TestApplyBesideARunFiredByHand(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(declared(&logv1.Repeat{EveryMs: day}))
	w.do(&Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "a", Now: true}}})
	r := w.fire("a")
	w.do(declared(&logv1.Repeat{EveryMs: minute}))
	if got := w.do(complete("a", r.Revision, 0, w.epoch)); got.Code != OK || got.Due > w.now+minute+1 {
		t.Errorf("%+v, want the next run within a minute of %d", got, w.now)
	}
}

// An apply was refused once its schedule had no run left, so a deployment that worked yesterday failed today.
func TestApplyOfAScheduleThatHasEnded(t *testing.T) {
	t.Parallel()
	for name, bounded := range map[string]func(at int64) *Command{
		"end":    func(at int64) *Command { return declared(&logv1.Repeat{EveryMs: hour, HasEnd: true, EndMs: at}) },
		"expiry": func(at int64) *Command { return declared(&logv1.Repeat{EveryMs: hour}, withExpiry(at)) },
	} {
		w := newFlight(t, 0)
		expect := func(step string, c *Command, answer uint32, pending bool) {
			t.Helper()
			if got := w.do(c); got.Code != OK || got.Answer != answer || w.has("a") != pending {
				t.Errorf("%s, %s: %+v, pending %v; want answer %d", name, step, got, w.has("a"), answer)
			}
		}
		expect("passed", bounded(w.now-day), AnswerEnded, false)
		expect("near", bounded(w.now+minute), AnswerEnded, false)
		last := w.now + 90*minute
		expect("ahead", bounded(last), AnswerMade, true)
		w.now += 50 * minute
		expect("near, with a run to come", bounded(last), AnswerUnchanged, true)
		expect("nearer, with a run to come", bounded(last-minute), AnswerChanged, true)
		expect("before the run", bounded(w.now+minute), AnswerEnded, false)
		expect("again", bounded(w.now+minute), AnswerEnded, false)
	}
}

// A run that was dispatched between Prepare and Apply of an apply which changed its queue lost its token, and came twice.
func TestEachRunComesOnceWhileAppliesFlipItsQueue(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		var out *Record
		runs := map[int64]bool{}
		for step := range 600 {
			w.now += 7
			flip := declared(&logv1.Repeat{EveryMs: 200}, func(m *logv1.Schedule) { m.Extra.Priority = uint32(step % 2) })
			if !w.f.Yields(w.now, []*Command{flip}) {
				w.send(flip)
			}
			if r := w.fire("a"); r != nil {
				if runs[r.Due] {
					t.Fatalf("step %d: the run at %d came twice", step, r.Due)
				}
				runs[r.Due], out = true, r
			}
			w.land(w.IntN(2))
			if out != nil && w.IntN(2) == 0 {
				w.ask(complete("a", out.Revision, 0, w.epoch), func(r Result) {
					if !r.NeedsPrepareAgain() {
						out = nil
					}
				})
				w.land(0)
			}
		}
		if len(runs) < 18 {
			t.Fatalf("%d of 21 runs came", len(runs))
		}
	})
}

// Logs from before level 4 are replayed, and old replicas run beside new ones: there an apply must do what it did.
func TestApplyBelowLevel4IsUnchanged(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{Rules: grid{}})
	opening := begin(1, 1e12)
	opening.Level = recurringLevel - 1
	r.apply(opening)
	r.f.Lead(1)
	tick := int64(1e12 + hour)
	r.one(1, 1e12, declared(&logv1.Repeat{EveryMs: day, StartMs: tick}, withWindow(4*hour)))
	apply := declared(&logv1.Repeat{EveryMs: day, StartMs: tick, Except: "2000-01-01"}, withWindow(4*hour))
	if got := r.one(1, tick, apply); got.Due != tick+day {
		t.Errorf("due %d ms after the tick, want a day", got.Due-tick)
	}
	if field, _ := Above(recurringLevel-1, apply); field != "" {
		t.Errorf("the leader wrote %s", field)
	}
}
