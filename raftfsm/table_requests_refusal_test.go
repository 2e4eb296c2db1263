package raftfsm

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A cancel that was answered NOT_FOUND took a later timer of that ID when it was repeated with its request ID.
func TestRepeatedRequestGetsItsFirstRefusal(t *testing.T) {
	t.Parallel()
	const due = 2e12
	id := []byte("request")
	cancelA := &Command{Kind: &logv1.Command_Cancel{Cancel: &logv1.Cancel{Id: "a", RequestId: id}}}
	scheduleOnce := func(timer string) *Command {
		return scheduleOf(&logv1.Schedule{Id: timer, Queue: "q", DueMs: due, RequestId: id})
	}
	change := func(m *logv1.Reschedule) *Command {
		m.Id, m.RequestId = "a", id
		return &Command{Kind: &logv1.Command_Reschedule{Reschedule: m}}
	}
	resume := &Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a", RequestId: id}}}
	batch := &Command{Kind: &logv1.Command_Atomic{Atomic: &logv1.Atomic{Commands: []*Command{scheduleOnce("b"), scheduleOnce("a")}}}}
	expiring := scheduleOf(&logv1.Schedule{Id: "a", Queue: "q", DueMs: due, Extra: &logv1.Extra{ExpiryMs: due + 1}})
	a := schedule("a", due)
	for _, c := range []struct {
		before  []*Command
		request *Command
		code    Code
		between []*Command // they take the reason for the refusal away
	}{
		{nil, cancelA, NotFound, []*Command{a}},
		{[]*Command{a}, scheduleOnce("a"), AlreadyExists, []*Command{cancel("a")}},
		{[]*Command{a, cancel("a")}, change(&logv1.Reschedule{DueMs: 5}), NotPending, []*Command{a}},
		{[]*Command{a}, change(&logv1.Reschedule{DueMs: 5, ExpectedRevision: 99}), RevisionMismatch, []*Command{cancel("a")}},
		{[]*Command{a, pauseTimer("a", false)}, change(&logv1.Reschedule{Now: true}), IsPaused, []*Command{resumeTimer("a")}},
		{[]*Command{a}, resume, NotPaused, []*Command{pauseTimer("a", false)}},
		{[]*Command{expiring}, change(&logv1.Reschedule{DueMs: due + 5}), Invalid, []*Command{cancel("a"), a}},
		{[]*Command{a}, batch, AlreadyExists, []*Command{cancel("a"), schedule("b", due)}},
	} {
		w := newFlight(t, 0)
		for _, before := range c.before {
			w.do(before)
		}
		first := w.do(proto.CloneOf(c.request))
		for _, between := range c.between {
			w.do(between)
		}
		w.failOver()
		w.failOver() // to a replica that was restored from a snapshot
		if again := w.do(c.request); first.Code != c.code || !reflect.DeepEqual(again, first) {
			t.Errorf("%v: first %+v, then %+v; want code %d both times", c.request, first, again, c.code)
		}
		// A split carries it as a message.
		kept := requestOf(w.f.s.requests.At(w.f.s.requests.Last()))
		if carried := requestFrom(requestMessage(kept)); *carried != kept {
			t.Errorf("%+v arrives as %+v", kept, carried)
		}
	}
}
