package raftfsm

import (
	"context"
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
	r.loadAll()
	if loaded := r.describe("far"); loaded.Slot != stale.Slot || loaded.Revision != stale.Revision {
		t.Fatalf("the test needs slot and revision of %+v for %+v", stale, loaded.Ref)
	}
	if got := r.f.Dispatch(2, 1000, []Ref{stale}, nil)[0]; got.Verdict != Refused {
		t.Errorf("the ref of a cancelled timer hands out %q", got.Record.ID)
	}
}

// The executor also asks about a slot that it knew, and that a far timer has got since.
func TestFarTimersAreNotHeldForTheLoader(t *testing.T) {
	t.Parallel()
	g, now := newFarLeader(t, 0, 1), int64(1000)
	g.f.o.Now = func() int64 { return now }
	g.spillTimers(1)
	g.must(OK, schedule("far", day))
	if ok, held := g.describe("far").OK, len(g.f.s.far.waiters); !ok || held > 0 {
		t.Errorf("a day before it is due the timer is OK: %v, and %d slots are held", ok, held)
	}
	now = day
	if g.describe("far").OK {
		t.Error("when it is due, the timer overtakes the one on disk")
	}
}

func TestTouchedTimersDoNotKeepOthersFromBeingSpilled(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	touch := func() *Command { return touchOf("touched", 9000, 0, &logv1.Touch{SlackMs: 500}) }
	g.must(OK, touch())
	if answers, _ := g.f.Answer(1, 1100, []*Command{touch()}); answers[0] == nil {
		t.Fatal("the test needs a touch that is not written")
	}
	g.must(OK, schedule("plain", 9000))
	moved := must(g.f.Spill(context.Background(), SpillLimits{Most: 1}, between(nil)))
	if stats := g.f.FarStats(); moved != 1 || stats.Reclaimable() > 0 {
		t.Errorf("%d timers were spilled, want 1 and no reason for another spill: %+v", moved, stats)
	}
}

// Deleting the leftovers of a split brings each of them in from the store.
func TestLeftoversNoteNoMoves(t *testing.T) {
	t.Parallel()
	g := newFarLeader(t, 0, 1)
	g.spillTimers(20)
	g.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	snapshot := must(g.f.SnapshotToCopy())
	defer snapshot.Release()
	for batch := range snapshot.Leftovers(Part{Shard: 1, Modulus: 2}) {
		g.must(OK, &Command{Kind: &logv1.Command_Import{Import: batch}})
	}
	if left := g.f.FarStats().Timers; left == 20 || len(snapshot.moved.names) > 0 {
		t.Errorf("%d of 20 timers are left, and the snapshot keeps %d names", left, len(snapshot.moved.names))
	}
}
