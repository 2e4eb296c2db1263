package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// backoffCase is how the recurring timer "a" comes to wait for a retry.
type backoffCase struct {
	// byHand says that the run which failed was fired by hand, before the first run of the rule.
	byHand, imported bool
	paused, frozen   bool
	window, backoff  int64
}

func backoffCases() (cases []backoffCase) {
	for _, c := range []backoffCase{{}, {imported: true}, {byHand: true}, {byHand: true, imported: true}} {
		for _, c.window = range []int64{0, 4 * hour} {
			for _, c.backoff = range []int64{30 * minute, 2 * hour, 3 * day} {
				paused, frozen := c, c
				paused.paused = true
				frozen.paused, frozen.frozen = true, true
				cases = append(cases, c, paused, frozen)
			}
		}
	}
	return cases
}

// failRun has the run of "a" that is due fail, and returns when it is to be tried again.
func (w *flight) failRun(backoff int64) int64 {
	r := w.fire("a")
	nack := retry("a", r.Revision, r.Attempt, w.epoch)
	nack.GetRetry().HasDelay, nack.GetRetry().DelayMs = true, backoff
	return w.do(nack).Due
}

// backOff creates "a", daily from a start, and returns the end of its back-off.
func (w *flight) backOff(c backoffCase, start int64) int64 {
	first := w.do(declared(daily(start), withWindow(c.window))).Due
	if c.byHand {
		w.do(&Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "a", Now: true}}})
	} else {
		w.now = first
	}
	end := w.failRun(c.backoff)
	if c.paused {
		w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a", Freeze: c.frozen}}})
	}
	if !c.imported {
		return end
	}
	was := w.stored()
	state := &logv1.Imported{
		Paused:  c.paused,
		Frozen:  c.frozen,
		LeftMs:  was.Extra.LeftMs,
		Placed:  true,
		DueMs:   end,
		TickMs:  was.Extra.Repeat.TickMs,
		Backoff: true,
	}
	if c.frozen {
		state.DueMs = was.Due // the export of a frozen timer has only the time left
	}
	w.do(cancel("a"))
	w.do(declared(daily(start), withWindow(c.window), func(m *logv1.Schedule) {
		m.Apply, m.First, m.DueMs, m.Imported = nil, false, state.DueMs, state
	}))
	return end
}

// An imported retry counts no failed attempt, so applies and calendars took it for a run that they may move: it came early.
func TestNoUpdateShortensABackoff(t *testing.T) {
	t.Parallel()
	type scene struct {
		*flight
		calendar      *holidays
		start, window int64
	}
	updates := map[string]func(s scene){
		"payload": func(s scene) {
			s.do(declared(daily(s.start), withWindow(s.window), func(m *logv1.Schedule) { m.Payload = []byte("new") }))
		},
		"except": func(s scene) {
			s.do(declared(&logv1.Repeat{EveryMs: day, StartMs: s.start}, withWindow(s.window)))
		},
		"window": func(s scene) { s.do(declared(daily(s.start), withWindow(minute))) },
		"expiry": func(s scene) { s.do(declared(daily(s.start), withWindow(s.window), withExpiry(s.now+minute))) },
		"period, twice": func(s scene) {
			s.do(declared(&logv1.Repeat{EveryMs: 2 * minute, StartMs: s.now}))
			s.do(declared(&logv1.Repeat{EveryMs: minute, StartMs: s.now}))
		},
		"calendar": func(s scene) {
			s.calendar.from, s.calendar.to = s.start, s.start+day
			s.rearm()
			s.calendar.to = 0
			s.rearm()
		},
	}
	for name, update := range updates {
		for _, c := range backoffCases() {
			w, h := newHolidayFlight(t)
			s := scene{flight: w, calendar: h, start: w.now + hour, window: c.window}
			end := w.backOff(c, s.start)
			update(s)
			if c.paused {
				w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}})
				update(s)
				updates["period, twice"](s)
			}
			w.failOver()
			if !w.has("a") {
				t.Errorf("%s, %+v: the timer has ended", name, c)
				continue
			}
			if due := w.stored().NextDue; due != end {
				t.Errorf("%s, %+v: due %d ms before the end of the back-off", name, c, end-due)
			}
		}
	}
}

// Only the imported run is a retry: once it is delivered or moved, an apply moves the next run again.
func TestAnImportedBackoffEndsWithItsRun(t *testing.T) {
	t.Parallel()
	resume := func(w *flight) { w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}}) }
	for name, leave := range map[string]func(w *flight, end int64){
		"acked": func(w *flight, end int64) {
			resume(w)
			w.now = end
			if w.runOnce() == nil {
				t.Error("the retry did not come")
			}
		},
		"rescheduled": func(w *flight, _ int64) { w.do(reschedule("a", w.now+day)) },
		"dropped at a resume": func(w *flight, end int64) {
			w.do(declared(daily(w.stored().Extra.Repeat.StartMs), func(m *logv1.Schedule) { m.Extra.Repeat.Misfire = misfireNone }))
			w.now = end + hour
			resume(w)
		},
	} {
		w, _ := newHolidayFlight(t)
		leave(w, w.backOff(backoffCase{imported: true, paused: true, backoff: hour}, w.now+hour))
		if due := w.do(declared(&logv1.Repeat{EveryMs: minute, StartMs: w.now})).Due; due != w.now+minute {
			t.Errorf("%s: due in %d ms, want in a minute", name, due-w.now)
		}
	}
}

// When the clock was set back, a recurring timer that backed off was re-armed with its retry due at once.
func TestAClockSetBackShortensNoBackoff(t *testing.T) {
	t.Parallel()
	for _, c := range []backoffCase{{}, {byHand: true}, {byHand: true, imported: true}} {
		w, _ := newHolidayFlight(t)
		right := w.now
		w.now += 365 * day
		c.backoff = 30 * minute
		end := w.backOff(c, right+hour)
		want := right + end - w.now
		if c.imported {
			want = end // nothing says by which clock it was counted
		}
		w.now = right
		w.failOver()
		if due := w.rearm(); due != want {
			t.Errorf("%+v: due in %d ms, want in %d", c, due-w.now, want-w.now)
		}
	}
}
