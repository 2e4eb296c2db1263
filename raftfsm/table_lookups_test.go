package raftfsm

import (
	"fmt"
	"reflect"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// refuseForGood fires a timer that is due, and makes a dead letter of it.
func (w *flight) refuseForGood(id, why string) {
	r := w.fire(id)
	nack := retry(id, r.Revision, r.Attempt, w.epoch)
	nack.GetRetry().Dead, nack.GetRetry().Error = true, why
	w.do(nack)
}

// After the retention, Get said "not found" of a timer whose dead letter was still listed.
func TestDeadLetterIsFoundByItsID(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		for step := range 80 {
			letters := ids(w.f.List(ListQuery{Dead: true}))
			if id := fmt.Sprint("t", w.IntN(4)); len(letters) == 0 || w.IntN(5) < 3 {
				w.do(schedule(id, w.now-w.Int64N(1e7))) // a snapshot has the letters in the order of these times
				w.refuseForGood(id, fmt.Sprint("step ", step))
			} else {
				w.do(&Command{Kind: &logv1.Command_Purge{Purge: &logv1.Purge{Keys: []string{letters[w.IntN(len(letters))]}}}})
			}
			w.now += DefaultRetentionMillis + 1
			w.failOver()
			newest := map[string]string{}
			all := w.f.List(ListQuery{Dead: true}).Timers
			for _, s := range all {
				newest[s.Record.Extra.Dead.Id] = s.Record.LastError
			}
			for i := range 5 {
				id := fmt.Sprint("t", i)
				s, found := w.f.Get("default", id)
				if found != (newest[id] != "") || found && (s.State != Dead || s.Record.ID != id || s.Record.LastError != newest[id]) {
					t.Fatalf("step %d: %s is %+v, its newest letter says %q", step, id, s.Record, newest[id])
				}
				if _, found := w.f.Get("other", id); found {
					t.Fatalf("step %d: %s is found in another namespace", step, id)
				}
			}
			if indexed := w.f.s.letters.Len(); indexed != len(all) {
				t.Fatalf("step %d: the index has %d letters, want %d", step, indexed, len(all))
			}
		}
	})
}

// A recurring timer whose runs all died showed only how often it had fired.
func TestDeadRunsAreCounted(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(applyOf("a", 0, &logv1.Repeat{EveryMs: 100, MaxCount: 3}))
	for run, wantDead := range []int64{1, 1, 2} {
		w.now += 101
		if run == 1 {
			w.ack(w.fire("a"))
			w.land(0)
			w.do(applyOf("a", 1, &logv1.Repeat{EveryMs: 100, MaxCount: 3})) // a change keeps the count
		} else {
			w.refuseForGood("a", "no")
		}
		w.failOver()
		if s := w.status("a"); s.Fired != int64(run+1) || s.DeadRuns != wantDead {
			t.Errorf("run %d: %d runs, %d of them dead; want %d dead", run+1, s.Fired, s.DeadRuns, wantDead)
		}
	}
}

// After the retention, a cancel said "not found" of a timer that Get still found by its dead letter or its receipt.
func TestChangesFindWhatGetFinds(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(schedule("dead", w.now))
	w.refuseForGood("dead", "no")
	keep := &logv1.Extra{Retention: &logv1.Retention{Ms: day, Count: 10, Bytes: 1000}}
	w.do(scheduleOf(&logv1.Schedule{Id: "fired", Queue: "q", DueMs: w.now, Extra: keep}))
	w.ack(w.fire("fired"))
	w.land(0)

	answers := func() (all []Result) {
		for _, id := range []string{"dead", "fired", "unknown"} {
			all = append(all, w.do(cancel(id)), w.do(reschedule(id, w.now)), w.do(pauseTimer(id, false)))
		}
		return all
	}
	want := answers()
	w.now += DefaultRetentionMillis + 1
	w.failOver()
	if got := answers(); !reflect.DeepEqual(got, want) || got[0].State != Dead || got[3].Answer != AnswerFired {
		t.Errorf("after the retention:\n%+v\nwithin it:\n%+v", got, want)
	}
}
