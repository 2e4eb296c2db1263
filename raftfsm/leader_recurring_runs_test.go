package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A run was delivered in time, and its leader crashed. The next leader found the run too late and expired it, so the
// consumer's ack was refused, and after a nack there was no retry.
func TestARunThatMayBeInFlightDoesNotExpireAtAFailover(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer func(id string, revision uint64, attempt uint32, epoch uint64) *Command
		want   State
	}{
		"ack":       {answer: complete, want: Fired},
		"nack":      {answer: retry, want: Pending},
		"no answer": {want: Expired},
	} {
		w := newFlight(t, 0)
		start := w.now + 1000
		w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}, func(m *logv1.Schedule) {
			m.Extra.Repeat.Overlap, m.Extra.Repeat.MaxLateMs = overlapAllow, 500
		}))
		w.now = start
		w.runOnce()
		id, _ := childID("a", start)
		run, deliveredIn := w.fire(id), w.epoch
		expire := func() {
			w.do(&Command{Kind: &logv1.Command_Expire{Expire: &logv1.Expire{Id: id, Revision: run.Revision}}})
		}

		w.now += 2000
		w.failOver()
		if verdict := w.f.Dispatch(w.epoch, w.now, []Ref{w.describe(id).Ref}, nil)[0].Verdict; verdict != PastExpiry {
			t.Errorf("%s: a run that is too late has the verdict %d", name, verdict)
		}
		w.now += run.Retry.Lease - 1
		expire()
		if c.answer == nil {
			w.now++
			expire()
		} else if r := w.do(c.answer(id, run.Revision, 0, deliveredIn)); r.Code != OK {
			t.Errorf("%s: %+v", name, r)
		}
		if got, _ := w.f.Get("default", id); got.State != c.want {
			t.Errorf("%s: the run is %v, want %v", name, got.State, c.want)
		}
	}
}
