package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A timer that was due at a failover and was then postponed answered CANCELLED, although the old leader could still
// deliver it. It answers FIRING for as long as that is possible, and no longer.
func TestCancelOfATimerThatChangedWhileLeadersOverlap(t *testing.T) {
	t.Parallel()
	const failover, margin = 10_000, 900
	for _, c := range []struct {
		name    string
		due     int64
		epoch   uint64 // of the cancel; 3 begins just before it
		cancels int64
		want    uint32
	}{
		{name: "within the margin", due: failover + margin, epoch: 2, cancels: failover + margin, want: AnswerFiring},
		{name: "after the margin", due: failover, epoch: 2, cancels: failover + margin + 1, want: AnswerCancelled},
		{name: "it was not due", due: failover + margin + 1, epoch: 2, cancels: failover, want: AnswerCancelled},
		{name: "a follower leads next", due: failover, epoch: 3, cancels: failover + 100, want: AnswerFiring},
		{name: "a follower leads much later", due: failover, epoch: 3, cancels: failover + margin + 1, want: AnswerCancelled},
	} {
		r := newReplica(t, Options{ClocksApart: 500, LeaderLease: 400})
		r.apply(begin(1, 1000))
		r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{schedule("a", c.due)}})
		r.apply(begin(2, failover))
		r.apply(&logv1.Entry{Epoch: 2, ClockMs: failover, Commands: []*Command{reschedule("a", hour)}})
		if c.epoch == 3 {
			r.apply(begin(3, c.cancels))
		}
		r.f.Lead(c.epoch)
		if got := r.one(c.epoch, c.cancels, cancel("a")); got.Code != OK || got.Answer != c.want {
			t.Errorf("%s: got %+v, want answer %d", c.name, got, c.want)
		}
	}
}
