package router

import (
	"reflect"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

func TestTimersTravel(t *testing.T) {
	t.Parallel()
	want := raftfsm.Status{
		State: raftfsm.Fired, FinishedAt: 9, DispatchedAt: 11, DispatchEpoch: 12,
		Fired: 13, DeadRuns: 3, Waits: "w",
		Epochs:   []raftfsm.EpochStart{{Epoch: 14, Node: "n", Begun: 15}},
		Returned: &raftfsm.Returned{At: 1, DispatchedAt: 2, Epoch: 3, Attempt: 4, Count: 5, Why: "gone"},
		Record: &raftfsm.Record{
			Namespace: "a", ID: "b", Queue: "c", Payload: []byte{0, 1}, ContentType: "d",
			Headers: []*raftfsm.Pair{{Key: "e", Value: "f"}}, Labels: []*raftfsm.Pair{{Key: "g", Value: "h"}},
			Retry: raftfsm.RetryPolicy{Lease: 1, InitialBackoff: 2, MaxBackoff: 3, Multiplier: 4.5, MaxAttempts: 16},
			Due:   5, NextDue: 6, Accepted: 7, Revision: 8, Attempt: 9, Created: 10, LastError: "i",
			Extra: &logv1.Extra{ExpiryMs: 17},
		},
	}
	raw, err := statusToProto(want).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	travelled := &logv1.TimerRead{}
	err = travelled.UnmarshalVT(raw)
	got := statusFromProto(travelled)
	if err != nil || got.Record.Extra.GetExpiryMs() != 17 {
		t.Fatalf("got %+v, %v", got.Record, err)
	}
	got.Record.Extra = want.Record.Extra // a message is not compared by its fields
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got.Record, want.Record)
	}
	// Every field must travel: a new one fails here until wire.go, or for results package raftfsm, knows it.
	for _, known := range []struct {
		is     reflect.Type
		fields int
	}{
		{reflect.TypeFor[raftfsm.Record](), 16},
		{reflect.TypeFor[raftfsm.Status](), 10},
		{reflect.TypeFor[raftfsm.RetryPolicy](), 5},
		{reflect.TypeFor[raftfsm.EpochStart](), 3},
		{reflect.TypeFor[raftfsm.Result](), 14},
		{reflect.TypeFor[raftfsm.ListQuery](), 15},
		{reflect.TypeFor[raftfsm.ListPage](), 7},
		{reflect.TypeFor[raftfsm.ForecastQuery](), 7},
	} {
		n := 0
		for _, f := range reflect.VisibleFields(known.is) {
			if f.IsExported() {
				n++
			}
		}
		if n != known.fields {
			t.Errorf("%v has %d exported fields; this test and wire.go know %d", known.is, n, known.fields)
		}
	}
}
