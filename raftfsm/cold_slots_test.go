package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The timers that one entry has made at level 0 share their revision.
func TestARefDoesNotFitTheTimerThatIsLoadedIntoItsSlot(t *testing.T) {
	t.Parallel()
	r := newReplica(t, withStore(Options{}, 1000))
	r.apply(begin(1, 1000))
	r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{schedule("due", 1000), schedule("far", 9000)}})
	r.apply(beginAtNewestLevel(2, 1000))
	r.f.Lead(2)
	r.spill(nil)
	stale := r.describe("due").Ref
	r.one(2, 1000, cancel("due"))
	r.load(maxDueMillis, nil)
	if loaded := r.describe("far"); loaded.Slot != stale.Slot || loaded.Revision != stale.Revision {
		t.Fatalf("the test needs slot and revision of %+v for %+v", stale, loaded.Ref)
	}
	if got := r.f.Dispatch(2, 1000, []Ref{stale}, nil)[0]; got.Verdict != Refused {
		t.Errorf("the ref of a cancelled timer hands out %q", got.Record.ID)
	}
}
