package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An apply that was prepared while an ack was on its way took the acked run for one that it had displaced, and brought
// it back.
func TestApplyBehindAnAckRepeatsNoRun(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	tick := w.now + hour
	every := func(period int64) *Command { return declared(&logv1.Repeat{EveryMs: period, StartMs: tick}) }
	w.do(every(hour))
	w.do(every(day))
	w.now = tick
	w.ack(w.fire("a"))
	w.send(every(hour))
	w.land(0)
	if next := w.stored().Extra.Repeat.TickMs; next != tick+hour {
		t.Fatalf("the next run is %d ms after the one that was acked, want an hour", next-tick)
	}
}
