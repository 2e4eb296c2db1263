package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The undo of a pause left timers paused that might have been delivered, or whose delivery had ended during the pause.
func TestUndoResumesWhatTheJobPaused(t *testing.T) {
	t.Parallel()
	type story struct {
		recurring, atMostOnce bool
		// during is what happens while the timer is paused; held is its delivery, if it was in flight at the pause.
		inFlight bool
		during   func(w *flight, held *Record)
	}
	nack := func(w *flight, held *Record) { w.do(retry("a", held.Revision, held.Attempt, w.epoch)) }
	for name, s := range map[string]story{
		"overdue at a failover":   {during: func(w *flight, _ *Record) { w.now += 5000; w.failOver() }},
		"at most once":            {recurring: true, atMostOnce: true, during: func(*flight, *Record) {}},
		"in flight":               {inFlight: true, during: func(*flight, *Record) {}},
		"in flight, nacked":       {inFlight: true, during: nack},
		"nacked, then failover":   {inFlight: true, during: func(w *flight, held *Record) { nack(w, held); w.failOver() }},
		"recurring, run is acked": {recurring: true, inFlight: true, during: func(w *flight, held *Record) { w.ack(held); w.land(0) }},
	} {
		w := newFlight(t, 0)
		timer := schedule("a", w.now+1000)
		if s.recurring {
			timer = applyOf("a", 7, &logv1.Repeat{EveryMs: 999})
			timer.GetSchedule().Extra.AtMostOnce = s.atMostOnce
		}
		w.do(timer)
		w.now += 1000
		var held *Record
		if s.atMostOnce {
			ahead := complete("a", w.describe("a").Revision, 0, w.epoch)
			ahead.GetComplete().Ahead = true
			w.do(ahead)
		} else if s.inFlight {
			held = w.fire("a")
		}
		w.do(forJob("j", pauseTimer("a", false)))
		s.during(w, held)
		want := w.status("a")
		if r := w.do(undoOf("j", "a")); r.Code != OK {
			t.Errorf("%s: the undo answers %+v", name, r)
		}
		got := w.status("a")
		if got.State != Pending || got.Fired != want.Fired || got.Record.NextDue != want.Record.NextDue ||
			got.Record.Attempt != want.Record.Attempt || string(got.Record.Payload) != string(want.Record.Payload) {
			t.Errorf("%s: it is %s; while paused it was %s", name, statusText(got), statusText(want))
		}
	}
}

// An ack during a job's pause must not open the way for the undo of an earlier job, whose copy would repeat that run; and a
// client's own pause stays.
func TestUndoAfterAnAckKeepsWhatHappened(t *testing.T) {
	t.Parallel()
	for _, clientPauses := range []bool{false, true} {
		w := newFlight(t, 0)
		w.do(applyOf("a", 0, &logv1.Repeat{EveryMs: 1000}))
		w.do(forJob("move", reschedule("a", w.now)))
		held := w.fire("a")
		w.do(forJob("pause", pauseTimer("a", false)))
		w.ack(held)
		if clientPauses {
			w.do(pauseTimer("a", false))
		}
		w.do(undoOf("pause", "a"))
		w.do(undoOf("move", "a"))
		if s := w.status("a"); s.Fired != 1 || (s.State == Paused) != clientPauses {
			t.Errorf("a client has paused it: %v; it is %s", clientPauses, statusText(s))
		}
	}
}

// The undo of a pause did not count as a resume, so a timer missed the deadline that had passed while it was paused.
func TestUndoOfAPauseRestartsTheDeadline(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(oneShot(w.now+1000, reported(0, hour)))
	w.do(forJob("j", pauseTimer("a", false)))
	w.now += hour + 5000
	w.do(undoOf("j", "a"))
	w.now += hour - 1
	w.watch("")
	w.expectNotices("within an hour of the undo")
	w.now++
	w.watch("")
	w.expectNotices("an hour after the undo", "missed")
}

// A miss gave the timer a new revision, which the undo of a move took for a client's change.
func TestUndoOfMovesOutlastsAMiss(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	due := w.now + day
	w.do(oneShot(due, reported(0, 1000)))
	w.do(forJob("first", reschedule("a", due-hour)))
	w.do(forJob("second", reschedule("a", w.now)))
	w.now += 5000
	w.watch("")
	w.expectNotices("after the moves", "missed")
	for _, job := range []string{"second", "first"} {
		if r := w.do(undoOf(job, "a")); r.Code != OK {
			t.Fatalf("the undo of the %s move answers %+v", job, r)
		}
	}
	if got := w.describe("a").NextDue; got != due {
		t.Errorf("it is due at %d, want %d", got, due)
	}
	w.attempt("a", "done")
	w.expectNotices("after its success", "recovered")
}

// Re-arming gave a timer a new revision, so an undo took it for changed by a client. The run that a job had moved was gone.
func TestUndoOutlastsWhatTheClusterDoesByItself(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]struct {
		jobs   []*Command
		paused bool
		// misfires lets the run be dropped as too late; otherwise its day becomes a holiday.
		misfires bool
	}{
		"moved":                  {},
		"moved while paused":     {paused: true},
		"moved, paused, resumed": {jobs: []*Command{pauseTimer("a", false), resumeOf("a")}},
		"moved, too late":        {misfires: true},
	} {
		w, h := newHolidayFlight(t)
		timer := declared(daily(w.now + day))
		timer.GetSchedule().Extra.Repeat.Misfire = misfireNone
		w.do(timer)
		want := w.stored().Due
		if s.paused {
			w.do(pauseTimer("a", false))
		}
		moved := want + 3*day
		if s.misfires {
			moved = w.now - hour
		}
		jobs := append([]*Command{reschedule("a", moved)}, s.jobs...)
		for i, c := range jobs {
			w.do(forJob(fmt.Sprint("job-", i), c))
		}
		revision := w.stored().Revision
		if s.misfires {
			w.spawnRun("a")
		} else {
			h.from, h.to = moved, moved+day
			w.rearm()
		}
		if w.stored().Revision == revision {
			t.Fatalf("%s: the cluster has not changed the timer", name)
		}
		for i := range slices.Backward(jobs) {
			if r := w.do(undoOf(fmt.Sprint("job-", i), "a")); r.Code != OK {
				t.Errorf("%s: the undo of job %d answers %+v", name, i, r)
			}
		}
		if got := w.stored(); got.Due != want || got.Extra.Paused != s.paused {
			t.Errorf("%s: it is due %d ms after its time; paused: %v", name, got.Due-want, got.Extra.Paused)
		}
	}
}
