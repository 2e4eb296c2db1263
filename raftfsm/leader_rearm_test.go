package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// holidays is a grid whose rules with an Except leave out what lies from one instant to another. It is Rules, too.
type holidays struct {
	grid
	from, to int64
	unloaded bool
}

func (h *holidays) has(r *logv1.Repeat, at int64) bool {
	return r.Except != "" && h.from <= at && at < h.to
}

func (h *holidays) Next(r *logv1.Repeat, after int64) (int64, bool) {
	due, ok := h.grid.Next(r, after)
	if h.has(r, due) {
		return h.grid.Next(r, h.to-1)
	}
	return due, ok
}

func (h *holidays) Turn(r *logv1.Repeat, now int64) Turn {
	var turn Turn
	for _, due := range h.grid.Turn(r, now).Fire {
		if !h.has(r, due) {
			turn.Fire = append(turn.Fire, due)
		}
	}
	next, ok := h.Next(r, max(now, r.TickMs-1))
	turn.Next, turn.Ended = next, !ok
	return turn
}

func (h *holidays) Count(r *logv1.Repeat, due, to int64) int64 {
	if h.has(r, due) {
		return 0
	}
	return 1 + (to-due)/r.EveryMs
}

func (h *holidays) Ready(*logv1.Repeat) bool { return !h.unloaded }

func (h *holidays) Anchor(r *logv1.Repeat, notAfter int64) int64 {
	return r.StartMs - ((r.StartMs-notAfter)/r.EveryMs+1)*r.EveryMs
}

func newHolidayFlight(t *testing.T) (*flight, *holidays) {
	w, h := newFlight(t, 0), &holidays{}
	for _, r := range []*replica{w.replica, w.follower} {
		r.f.o.Rules = h
	}
	return w, h
}

// rearm makes a pass as a leader would, and returns when "a" is due then. A second pass must find nothing.
func (w *flight) rearm() int64 {
	w.t.Helper()
	for _, c := range w.f.Outdated(0, w.now).Commands {
		if r := w.do(c); r.Code != OK {
			w.t.Fatalf("re-arming: %+v", r)
		}
	}
	if again := w.f.Outdated(0, w.now).Commands; len(again) > 0 {
		w.t.Fatalf("still outdated: %v", again)
	}
	return w.stored().NextDue
}

func (w *flight) expectDue(step string, want int64) {
	w.t.Helper()
	if got := w.rearm(); got != want {
		w.t.Errorf("%s: due in %d ms, want in %d", step, got-w.now, want-w.now)
	}
}

func daily(start int64) *logv1.Repeat {
	return &logv1.Repeat{EveryMs: day, StartMs: start, Except: "holidays"}
}

// A range with a wrong year sent a daily timer years ahead, and it stayed there when the calendar was corrected.
func TestCalendarChangesMoveTheNextRunBothWays(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	w.do(declared(daily(start)))
	h.from, h.to = start, start+2*day
	w.expectDue("days were added", start+2*day)
	h.to = 0
	w.expectDue("they were taken away", start)

	h.from, h.to = start+1, start+2000*day
	w.now = start
	w.runOnce()
	w.failOver()
	w.now += 3*day + hour
	h.to = 0
	w.expectDue("after a run and a failover", start+4*day)
}

// Re-arming must never bring forward what a client has put off, lose a time that a client chose, or end a timer.
func TestCalendarChangesKeepWhatAClientChose(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	r := daily(start)
	r.HasEnd, r.EndMs = true, start+100*day
	w.do(declared(r))
	chosen := start + 10*day + 7
	w.do(reschedule("a", chosen))
	w.do(&Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "a", Now: true}}})
	w.runOnce()
	w.expectDue("moved, then fired by hand", chosen)
	h.from, h.to = start+10*day, start+15*day
	w.expectDue("its day is excluded", start+15*day)
	h.to = start + 11*day
	w.expectDue("fewer days are", start+11*day)
	h.to = 0
	w.expectDue("none is", chosen)
	h.to = start + 2000*day
	w.expectDue("all up to its end are", chosen)
}

// Paused and frozen timers came back with the due time of a calendar that was long corrected.
func TestCalendarChangesReachPausedTimers(t *testing.T) {
	t.Parallel()
	resume := func() *Command { return &Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}} }
	for _, freeze := range []bool{false, true} {
		w, h := newHolidayFlight(t)
		start := w.now + hour
		h.from, h.to = start, start+2000*day
		w.do(declared(daily(start)))
		w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a", Freeze: freeze}}})
		h.to = 0
		w.rearm()
		if due := w.do(resume()).Due; due != start {
			t.Errorf("frozen %v: due in %d ms, want in an hour", freeze, due-w.now)
		}
	}
	w, h := newHolidayFlight(t)
	start := w.now + hour
	w.do(declared(daily(start)))
	w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a"}}})
	h.from, h.to = start, start+2000*day
	w.now += 2 * hour
	w.do(resume())
	h.to = 0
	w.expectDue("resumed under the wrong calendar", start+day)
}

// After a restart a calendar looked deleted until the node had its metadata, and runs were made on the holiday.
func TestNoRunComesBeforeTheCalendarsAreLoaded(t *testing.T) {
	t.Parallel()
	for _, overlap := range []uint32{overlapSkip, overlapAllow} {
		w, h := newHolidayFlight(t)
		start := w.now + hour
		w.do(declared(daily(start), func(m *logv1.Schedule) { m.Extra.Repeat.Overlap = overlap }))
		w.now, h.unloaded = start, true
		if w.runOnce() != nil || w.f.Stats().Pending != 1 || !w.f.Outdated(0, w.now).Postponed {
			t.Errorf("overlap %d: it went on without its calendars", overlap)
		}
		h.from, h.to, h.unloaded = start, start+day, false
		if w.runOnce() != nil || w.f.Stats().Pending != 1 || w.stored().NextDue != start+day {
			t.Errorf("overlap %d: the holiday was not left out", overlap)
		}
	}
}

// Timers that were armed while the clock was ahead stayed ahead.
func TestTimersAreRearmedWhenTheClockComesBack(t *testing.T) {
	t.Parallel()
	for _, ahead := range []int64{365 * day, hour, 2 * minute} {
		for name, arm := range map[string]func(w *flight){
			"it ran": func(w *flight) {
				w.do(declared(&logv1.Repeat{EveryMs: 5000}))
				w.now += ahead
				w.runOnce()
			},
			"it was created": func(w *flight) {
				w.now += ahead
				w.do(declared(&logv1.Repeat{EveryMs: 5000}))
			},
			"its rule changed": func(w *flight) {
				w.do(declared(&logv1.Repeat{EveryMs: 1000 * day}))
				w.now += ahead
				w.do(declared(&logv1.Repeat{EveryMs: 5000, StartMs: 1}))
			},
			"its run failed": func(w *flight) {
				w.do(declared(&logv1.Repeat{EveryMs: 5000}))
				w.now += ahead
				w.fire("a")
				w.land(0)
				w.do(retry("a", w.fire("a").Revision, 0, w.epoch))
			},
			"a timer that fires once failed": func(w *flight) {
				w.do(schedule("a", w.now))
				w.now += ahead
				w.do(retry("a", w.fire("a").Revision, 0, w.epoch))
			},
		} {
			w, _ := newHolidayFlight(t)
			right := w.now
			arm(w)
			w.now = right + 1000
			w.failOver()
			if due := w.rearm(); due < w.now || due > w.now+5000 {
				t.Errorf("%s, %d ms ahead: due in %d ms", name, ahead, due-w.now)
			}
			for runs := 0; runs < 2 && w.has("a"); runs++ {
				w.now += 5000
				if w.runOnce() == nil {
					t.Errorf("%s, %d ms ahead: run %d did not come", name, ahead, runs+1)
				}
			}
		}
	}
}

// A clock that goes back a little must not have a run fire again; nor must one that goes back far by mistake, and returns.
func TestAClockSetBackRepeatsNoRun(t *testing.T) {
	t.Parallel()
	for _, back := range []int64{5000, hour, 9000 * day} {
		w, _ := newHolidayFlight(t)
		w.do(declared(&logv1.Repeat{EveryMs: day}))
		tick := w.stored().NextDue
		w.now = tick
		w.runOnce()
		w.now -= back
		if due := w.rearm(); back < day && due != tick+day {
			t.Errorf("%d ms back: the run is due again", back)
		}
		w.now = tick + minute
		if r := w.runOnce(); r != nil {
			t.Errorf("%d ms back, and forth: the run at %d came after that at %d", back, r.Due, tick)
		}
		w.expectDue("back and forth", tick+day)
	}
}

// With overlap allow, runs became timers whatever the node said, and were delivered however late.
func TestRunsKeepTheirGateAndTheirLateness(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	var asked RunRequest
	w.f.o.AdmitRuns = func(r RunRequest) bool { asked = r; return false }
	start := w.now + 1000
	w.do(declared(&logv1.Repeat{EveryMs: 100, StartMs: start}, func(m *logv1.Schedule) {
		r := m.Extra.Repeat
		r.Overlap, r.Misfire, r.MaxCatchUp, r.MaxLateMs = overlapAllow, misfireAll, 100, 450
	}))
	w.now = start + 6000
	if w.runOnce(); w.f.Stats().Pending != 1 || asked.Runs != 5 {
		t.Fatalf("%d timers are pending, and %d runs asked; want 1 and 5", w.f.Stats().Pending, asked.Runs)
	}
	w.do(asked.Command(2))
	children := ids(w.f.List(ListQuery{Prefix: "{a}@"}))
	if len(children) != 2 {
		t.Fatalf("two runs were admitted: %v", children)
	}
	failed := w.fire(children[1])
	w.do(retry(failed.ID, failed.Revision, 0, w.epoch))
	w.now += 2000
	late := w.describe(children[0])
	if verdict := w.f.Dispatch(w.epoch, w.now, []Ref{late.Ref}, nil)[0].Verdict; verdict != PastExpiry {
		t.Errorf("a run that is too late has the verdict %d", verdict)
	}
	w.do(&Command{Kind: &logv1.Command_Expire{Expire: &logv1.Expire{Id: children[0], Revision: late.Revision}}})
	if w.has(children[0]) || w.fire(children[1]) == nil {
		t.Error("the late run must expire, and the one that began in time must be retried")
	}
}

// An imported timer looked as if a client had chosen its next run, so it stayed away after its calendar was corrected.
func TestCalendarChangesReachImportedTimers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ exported, want int64 }{
		"at the next run of its rule": {exported: 2000 * day, want: 0},
		"put off by a client":         {exported: 2005 * day, want: 2005 * day},
	} {
		w, h := newHolidayFlight(t)
		start := w.now + hour
		h.from, h.to = start, start+2000*day
		due := start + c.exported
		w.do(declared(daily(start), func(m *logv1.Schedule) {
			m.Apply, m.First, m.DueMs = nil, false, due
			m.Imported = &logv1.Imported{Placed: true, DueMs: due, TickMs: due}
		}))
		h.to = 0
		w.expectDue(name, start+c.want)
	}
}

// Re-arming gives a timer a new revision, which an undo took for a client's change: the timer stayed paused.
func TestUndoResumesARearmedTimer(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	w.do(declared(daily(start)))
	w.do(forJob("j", pauseTimer("a", false)))
	h.from, h.to = start, start+2*day
	w.rearm()
	w.do(undoOf("j", "a"))
	if got := w.stored(); got.Extra.Paused || got.NextDue != start+2*day {
		t.Errorf("paused %v and due in %d ms, want pending and due after the holidays", got.Extra.Paused, got.NextDue-w.now)
	}
}

// After a clock that was ahead had been corrected, a run that had fired under the wrong clock was dropped if its delivery
// was a few milliseconds late, and such a run was not counted as skipped.
func TestALateRunAfterARewindIsFiredOrCounted(t *testing.T) {
	t.Parallel()
	for late, fires := range map[int64]bool{0: true, 50: true, ClockBackMillis: true, minute: false} {
		w, _ := newHolidayFlight(t)
		w.do(declared(&logv1.Repeat{EveryMs: day}))
		tick := w.stored().NextDue
		w.now = tick + 5
		w.runOnce()
		w.now -= 4 * hour
		w.expectDue("the clock was corrected", tick)

		w.now = tick + late
		fired := w.runOnce() != nil
		skipped := w.stored().Extra.Repeat.Skipped.GetMerged()
		if fired != fires || fired == (skipped == 1) || skipped > 1 {
			t.Errorf("%d ms late: fired %v, want %v; %d skipped", late, fired, fires, skipped)
		}
		w.expectDue("afterwards", tick+day)
	}
}

// An undo brought back the next run as the calendar had it at the time of the job, until a sweep came by.
func TestUndoFollowsThePresentCalendar(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(start int64) *Command{
		"cancel": func(int64) *Command { return cancel("a") },
		"move":   func(start int64) *Command { return reschedule("a", start+9*day) },
	} {
		for _, c := range []struct{ holidaysBefore, holidaysAfter int64 }{{0, 2 * day}, {2 * day, 0}} {
			w, h := newHolidayFlight(t)
			start := w.now + hour
			h.from, h.to = start, start+c.holidaysBefore
			w.do(declared(daily(start)))
			w.do(forJob("j", change(start)))
			h.to = start + c.holidaysAfter
			if r := w.do(undoOf("j", "a")); r.Code != OK {
				t.Fatalf("%s: %+v", name, r)
			}
			if got := w.stored().NextDue; got != h.to {
				t.Errorf("%s, %+v: due %d ms after the start", name, c, got-start)
			}
			w.expectDue("a sweep finds nothing more", h.to)
		}
	}
}

// A time that a client had chosen came back with its day, but somewhere else in the timer's window.
func TestAChosenRunComesBackAtItsExactTime(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	chosen := start + 10*minute
	w.do(declared(daily(start), withWindow(hour)))
	w.do(reschedule("a", chosen))
	h.from, h.to = start, start+day
	if due := w.rearm(); due < start+day {
		t.Fatalf("due %d ms after the start, on the holiday", due-start)
	}
	h.to = 0
	w.expectDue("the holiday was taken away", chosen)
}

// A frozen timer that was resumed while the clock was ahead stayed ahead.
func TestAResumedTimerKeepsItsTimeLeftWhenTheClockComesBack(t *testing.T) {
	t.Parallel()
	w, _ := newHolidayFlight(t)
	right := w.now
	w.do(declared(daily(right + 5*hour)))
	w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a", Freeze: true}}})
	w.now += 200 * day
	w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}})
	w.expectDue("while the clock is ahead", w.now+5*hour)

	w.now = right + hour
	w.failOver()
	w.expectDue("after the clock has come back", w.now+5*hour)
}

// The time left of a frozen timer is the client's choice, so no calendar change brings it forward to the rule's next run.
func TestAResumedTimerKeepsItsTimeLeftAcrossCalendarChanges(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	w.do(declared(daily(w.now + 5*hour)))
	w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a", Freeze: true}}})
	w.now += 3 * hour
	due := w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}}).Due
	w.expectDue("with an empty calendar", due)

	h.from, h.to = due, due+hour
	if got := w.rearm(); got <= due {
		t.Errorf("on a holiday: due in %d ms, want later than in %d", got-w.now, due-w.now)
	}
	h.to = 0
	w.expectDue("with the calendar corrected", due)
}
