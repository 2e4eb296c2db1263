package raftfsm

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A schedule that was repeated after its expiry or its end was refused, although it had been accepted.
func TestOutlivedScheduleGetsItsFirstAnswer(t *testing.T) {
	t.Parallel()
	until := func(start, end int64) *logv1.Extra {
		return &logv1.Extra{Repeat: &logv1.Repeat{
			EveryMs: 1000, StartMs: start, HasEnd: true, EndMs: end, Misfire: misfireOne, Overlap: overlapSkip,
		}}
	}
	for kind := range 4 {
		for _, atomic := range []bool{false, true} {
			w := newFlight(t, 0)
			m := []*logv1.Schedule{
				{IsDelay: true, DelayMs: 1000, Extra: &logv1.Extra{ExpiryMs: w.now + 5000}},
				{IsDelay: true, DelayMs: 1000, Extra: until(0, w.now+5000)},
				{First: true, Extra: until(0, w.now+5000)},
				{First: true, Extra: until(w.now, w.now+5000)},
			}[kind]
			send := func(requestID string) Result {
				m := proto.CloneOf(m)
				m.Id, m.Queue, m.RequestId = "a", "q", []byte(requestID)
				if atomic {
					batch := &logv1.Atomic{Commands: []*Command{scheduleOf(m)}}
					return w.do(&Command{Kind: &logv1.Command_Atomic{Atomic: batch}})
				}
				return w.do(scheduleOf(m))
			}
			first := send("first")
			w.now += 10_000
			if again := send("first"); first.Code != OK || !reflect.DeepEqual(again, first) {
				t.Errorf("%v: first %+v, then %+v", m, first, again)
			}
			if other := send("other"); other.Code != Invalid {
				t.Errorf("%v: a new request got %+v", m, other)
			}
		}
	}
}
