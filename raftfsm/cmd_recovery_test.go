package raftfsm

import (
	"fmt"
	"slices"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func withRetention(m *logv1.Schedule) {
	m.Extra.Retention = &logv1.Retention{Ms: 7 * day, Count: 100, Bytes: 1 << 20}
}

func redriveAll() *Command { return &Command{Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{}}} }

func gate(step uint32) *Command {
	return &Command{Kind: &logv1.Command_Gate{Gate: &logv1.Gate{Step: step, Copy: 1}}}
}

// A schedule that came back overdue was missed at once, for a time in which nobody could have run it.
func TestDeadlineCountsFromTheReturn(t *testing.T) {
	t.Parallel()
	const within, away = 10_000, hour
	undone := func(c *Command) func(*flight) *flight {
		return func(w *flight) *flight {
			w.do(forJob("j", c))
			w.now += away
			w.do(undoOf("j", "a"))
			return w
		}
	}
	for name, comeBack := range map[string]func(*flight) *flight{
		"undo of a cancel": undone(cancel("a")),
		"undo of a move":   undone(reschedule("a", 1e12+day)),
		"merge": func(w *flight) *flight {
			to := newFlight(t, 0)
			to.now += away
			to.do(mergeCommand(mergesOf(t, w.replica)[0]))
			return to
		},
		"held restore": func(w *flight) *flight {
			to := newFlight(t, 0)
			saved := mergesOf(t, w.replica)[0].Record
			to.do(gate(FenceClose))
			to.do(&Command{Kind: &logv1.Command_Import{Import: &logv1.Import{
				Copy: 1, Sequence: 1, Revision: saved.Revision, Records: []*logv1.Record{saved},
			}}})
			to.now += away
			to.do(gate(FenceOpen))
			return to
		},
	} {
		w := newFlight(t, 0)
		w.do(declared(&logv1.Repeat{EveryMs: 60_000}, reported(0, within)))
		w = comeBack(w)
		w.now += within - 1
		w.watch("")
		w.expectNotices(name)
		w.failOver()
		w.now++
		w.watch("")
		w.expectNotices(name+", at the deadline", "missed")
	}
}

// A timer that an undo, a redrive or a merge had brought back was listed as finished.
func TestWhatComesBackIsNotFinished(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]func(w *flight, ended func()){
		"undo": func(w *flight, ended func()) {
			w.do(forJob("j", cancel("a")))
			ended()
			w.do(undoOf("j", "a"))
		},
		"redrive": func(w *flight, ended func()) {
			w.attempt("a", "!broken")
			ended()
			w.do(redriveAll())
		},
		"merge": func(w *flight, ended func()) {
			saved := mergesOf(t, w.replica)[0]
			saved.IncludeCancelled = true
			w.do(cancel("a"))
			ended()
			w.do(mergeCommand(saved))
		},
	} {
		w := newFlight(t, 0)
		expectFinished := func(want int) {
			if got := w.f.List(ListQuery{Finished: true, ByTime: &logv1.ByTime{}}); len(got.Timers) != want {
				t.Errorf("%s: %d timers are listed as finished, want %d", name, len(got.Timers), want)
			}
		}
		w.do(oneShot(w.now, withRetention, withAttempts(1)))
		story(w, func() { expectFinished(1) })
		expectFinished(0)
	}
}

// A dead letter that was redriven and acked came back with a merge, and its next redrive delivered it again.
func TestMergeKnowsWhatBecameOfADeadLetter(t *testing.T) {
	t.Parallel()
	purgeAll := func(w *flight, _ string) { w.do(&Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{}}}) }
	redrive := func(w *flight, _ string) { w.do(redriveAll()) }
	ack := func(w *flight, id string) { w.attempt(id, "") }
	die := func(w *flight, id string) { w.attempt(id, "!again") }
	reuse := func(w *flight, id string) { w.do(schedule(id, w.now+day)) }
	wait := func(w *flight, _ string) { w.now += day; w.failOver() }
	for name, story := range map[string]struct {
		steps []func(w *flight, id string)
		code  Code
		state State
	}{
		"still there":      {code: AlreadyExists},
		"redriven":         {steps: []func(*flight, string){redrive, wait}, code: AlreadyExists},
		"acked":            {steps: []func(*flight, string){redrive, wait, ack}, code: NotPending, state: Fired},
		"acked a day ago":  {steps: []func(*flight, string){redrive, ack, wait}, code: NotPending, state: Fired},
		"ID used again":    {steps: []func(*flight, string){redrive, ack, reuse}, code: NotPending, state: Fired},
		"died again":       {steps: []func(*flight, string){redrive, die, wait}, code: NotPending, state: Dead},
		"acked at last":    {steps: []func(*flight, string){redrive, die, redrive, ack}, code: NotPending, state: Fired},
		"purged":           {steps: []func(*flight, string){purgeAll, wait}, code: NotPending, state: Cancelled},
		"purged once more": {steps: []func(*flight, string){redrive, die, purgeAll}, code: NotPending, state: Cancelled},
	} {
		for _, recurs := range []bool{false, true} {
			w := newFlight(t, 0)
			timer, id := oneShot(w.now, withRetention, withAttempts(1)), "a"
			if recurs {
				timer = declared(&logv1.Repeat{EveryMs: 30 * day}, withRetention, withAttempts(1))
			}
			if due := w.do(timer).Due; recurs {
				id = fmt.Sprint("{a}@", due)
			}
			w.attempt("a", "!broken")
			saved := mergesOf(t, w.replica)
			letter := saved[slices.IndexFunc(saved, func(m *logv1.Merge) bool { return m.Record.Timer.Extra.Dead != nil })]
			for _, step := range story.steps {
				w.now += 10
				step(w, id)
			}
			if got := w.do(mergeCommand(letter)); got.Code != story.code || got.State != story.state {
				t.Errorf("%s, recurring %v: the merge answers %+v", name, recurs, got)
			}
			letter.IncludeCancelled = true
			if got := w.do(mergeCommand(letter)); (got.Code == OK) != (story.state == Cancelled) {
				t.Errorf("%s, recurring %v: with the cancelled ones, the merge answers %+v", name, recurs, got)
			}
		}
	}
}

// The deletion of a namespace purges its dead letters, and forgets that it has. A letter that had died for the second time
// then counted as dead since the backup, and no merge brought it back.
func TestMergeBringsBackARedrivenLetterOfADeletedNamespace(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(oneShot(w.now, withAttempts(1)))
	w.attempt("a", "!broken")
	w.do(redriveAll())
	w.attempt("a", "!again")
	letter := mergesOf(t, w.replica)[0]
	for _, receipts := range []bool{false, true} {
		w.do(&Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Limit: MaxBatchItems, Receipts: receipts}}})
	}
	if got := w.do(mergeCommand(letter)); got.Code != NotPending || got.State != Cancelled {
		t.Errorf("the merge answers %+v", got)
	}
	letter.IncludeCancelled = true
	if got := w.do(mergeCommand(letter)); got.Code != OK {
		t.Errorf("with the cancelled ones, the merge answers %+v", got)
	}
}

// After a total loss, the application may use the ID of a dead letter again before the merge.
func TestAnotherTimerKeepsNoDeadLetterOut(t *testing.T) {
	t.Parallel()
	from, to := newestReplica(t), newestReplica(t)
	settleNew(from, 1100, true)
	settleNew(to, 2500, true)
	settleNew(to, 2600, false)
	if got := to.one(1, 3000, mergeCommand(mergesOf(t, from)[0])); got.Code != OK {
		t.Errorf("the merge answers %+v", got)
	}
}

func TestARunThatPassedWhileItsTimerWasAwayIsNotMissed(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(declared(&logv1.Repeat{EveryMs: hour, MaxLateMs: 1000}, reported(0, 5000)))
	w.do(forJob("j", cancel("a")))
	w.now += hour + 60_000
	w.do(undoOf("j", "a"))
	w.spawnRun("a") // a worker asks, and the run is too late
	w.now += 60_000
	w.watch("")
	w.expectNotices("after the undo")
}
