package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// An entry borrowed an undo copy, and the expiry of another closed their lane meanwhile. During a migration the lane stayed
// closed, so this replica kept the copy when the others dropped it.
func TestABorrowedUndoCopyExpiresDuringAMigration(t *testing.T) {
	t.Parallel()
	b := newBacklogLeader(t, farLevel)
	b.fill("q", 3, 5000, nil)
	b.spill(nil)
	b.epoch++
	b.apply(beginAtNewestLevel(b.epoch, b.now))
	b.f.Lead(b.epoch)
	b.one(b.epoch, 1000, forJob("j", cancel("q0")))
	b.one(b.epoch, 2000, forJob("j", reschedule("q1", day)))
	b.one(b.epoch, 2000, reschedule("q1", 2*day))
	b.spill(nil)
	if r := b.one(b.epoch, 1000+UndoMillis, undoOf("j", "q1")); r.Code != RevisionMismatch {
		t.Fatalf("the undo of a timer that has changed answers %+v", r)
	}
	b.apply(&logv1.Entry{Epoch: b.epoch, ClockMs: 2000 + UndoMillis})
	if stats := b.f.FarStats(); b.f.s.sideRecords.count > 0 || !stats.NeedsIndex {
		t.Errorf("%d copies are left after their time: %+v", b.f.s.sideRecords.count, stats)
	}
}

// passedStray makes a shard of level 4 whose loader has passed a timer that a split has given away, and returns its ID.
func passedStray(t *testing.T) (b *backlogLeader, id string) {
	b, id = newBacklogLeader(t, farLevel), "t"
	for (Part{Shard: 0, Modulus: 2}).Has(DefaultNamespace, id) {
		id += "t"
	}
	b.must(OK, schedule(id, 5000))
	b.spill(nil)
	b.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	b.load(6000, nil)
	return b, id
}

// A look at such a timer opened a lane, and a release of level 4 cannot read a snapshot that has one.
func TestALookAtAStrayOpensNoLaneBelowItsLevel(t *testing.T) {
	t.Parallel()
	b, id := passedStray(t)
	b.f.Get(DefaultNamespace, id)
	if lanes := len(b.restored().f.s.far.lanes); lanes > 0 {
		t.Errorf("the snapshot has %d lanes", lanes)
	}
}

// The scrub missed the keys of such a timer in the lanes, and stopped a replica whose store was whole.
func TestAPassedStrayIsNoDamage(t *testing.T) {
	t.Parallel()
	b, _ := passedStray(t)
	if err := b.f.Scrub(func(int) bool { return true }); err != nil {
		t.Error(err)
	}
}
