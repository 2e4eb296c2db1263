package raftfsm

import (
	"fmt"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func atMostOnce(m *logv1.Schedule) { m.Extra.AtMostOnce = true }

// sendOnce completes the next run of an at-most-once timer, and returns the token that its consumer gets.
func (w *flight) sendOnce(id string) Token {
	w.t.Helper()
	info := w.describe(id)
	w.now = max(w.now, info.NextDue)
	token := Token{ID: id, Revision: info.Revision, Epoch: w.epoch, DispatchedAt: w.now}
	ahead := token.Complete()
	ahead.GetComplete().Ahead = true
	if r := w.do(ahead); r.Code != OK {
		w.t.Fatalf("completing %s: %+v", id, r)
	}
	return token
}

// A run that was sent at most once counted as a success, also if its consumer failed or never answered.
func TestAtMostOnceRunsCountByTheirAnswers(t *testing.T) {
	t.Parallel()
	const within = 2000
	longLease := func(m *logv1.Schedule) { m.Retry = &logv1.RetryPolicy{LeaseMs: hour} }
	kinds := map[string]func(w *flight) (id string){
		"once": func(w *flight) string {
			w.do(oneShot(w.now+hour, atMostOnce, withRetention, reported(5, within)))
			return "a"
		},
		"recurring": func(w *flight) string {
			w.do(declared(&logv1.Repeat{EveryMs: hour}, atMostOnce, reported(5, within)))
			return "a"
		},
		"last run": func(w *flight) string {
			w.do(declared(&logv1.Repeat{EveryMs: hour, MaxCount: 1}, atMostOnce, withRetention, reported(5, within)))
			return "a"
		},
		"overlap allow": func(w *flight) string {
			due := w.do(declared(&logv1.Repeat{EveryMs: hour}, atMostOnce, reported(5, within), withOverlapAllow, longLease)).Due
			w.spawnRun("a")
			return fmt.Sprint("{a}@", due)
		},
	}
	for kind, create := range kinds {
		for _, story := range []string{"acked", "nacked", "acked late"} {
			w, step := newFlight(t, 0), kind+", "+story
			start := w.now
			token := w.sendOnce(create(w))
			w.expectRuns(start, "1: sent 1 ")
			if story == "acked late" {
				w.now += within + hour/2 // an outage that is longer than a stand-in waits for its answer
				w.failOver()
				w.watch("")
				w.expectNotices(step, "missed")
			}
			if health := w.health(); health.LastSuccessMs != 0 || health.FailuresInARow != 0 {
				t.Errorf("%s: before the answer its health is %v", step, health)
			}
			w.failOver()
			answer, run, notices := token.Complete(), "1: succeeded 1 ", []string(nil)
			switch story {
			case "nacked":
				answer, run, notices = token.Retry("HTTP 500"), "1: failed 1 HTTP 500", []string{"failing"}
			case "acked late":
				notices = []string{"recovered"}
			}
			for _, want := range []Code{OK, StaleToken} {
				if got := w.do(answer); got.Code != want {
					t.Errorf("%s: the answer gets %+v, want %v", step, got, want)
				}
			}
			w.expectNotices(step, notices...)
			w.expectRuns(start, run)
			if succeeded := w.health().LastSuccessMs != 0; succeeded == (story == "nacked") {
				t.Errorf("%s: its health is %v", step, w.health())
			}
		}
	}
}

func TestAnOvertakenAnswerChangesOnlyTheHistory(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now
	w.do(declared(&logv1.Repeat{EveryMs: hour}, atMostOnce, reported(5, 0)))
	first, second := w.sendOnce("a"), w.sendOnce("a")
	w.do(second.Complete())
	w.do(first.Retry("timed out"))
	w.expectRuns(start, "1: failed 1 timed out", "2: succeeded 1 ")
	w.expectNotices("after the newer success")
}

func TestTheReceiptOfAnAtMostOnceTimerHasItsFailure(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(oneShot(w.now, atMostOnce, withRetention))
	token := w.sendOnce("a")
	sent := w.status("a").Record
	w.do(token.Retry("HTTP 500"))
	w.now += day
	w.failOver()
	if got := w.status("a").Record; !sent.Extra.GetAtMostOnce() || got.Attempt != 1 || got.Revision <= sent.Revision {
		t.Errorf("it is %+v; before the answer it was %+v", got, sent)
	}
}
