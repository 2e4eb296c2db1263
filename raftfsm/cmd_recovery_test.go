package raftfsm

import (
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
