package raftfsm

import (
	"fmt"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The last use of a key must reach whoever delivers the key's timers next: a replica restored from a snapshot, and the right half
// of a split. Otherwise a slow rate lets one more delivery through. It must not count as a timer, and must go when its gap is over.
func TestKeyUseFollowsItsTimers(t *testing.T) {
	t.Parallel()
	t.Run("the key is the hash tag", func(t *testing.T) { testKeyUseInASplit(t, "{k%d}/%s") })
	t.Run("the key is no hash tag", func(t *testing.T) { testKeyUseInASplit(t, "k%d/%s") })
}

func testKeyUseInASplit(t *testing.T, idFormat string) {
	parent, child, half := newFenced(t, 0, 2), newFenced(t, 1, 3), Part{Shard: 1, Modulus: 2}
	const keys, gap = 12, 600_000
	id := func(key int, queue string) string { return fmt.Sprintf(idFormat, key, queue) }
	for key := range keys {
		for _, queue := range []string{"slow", "other"} {
			extra := &logv1.Extra{Key: fmt.Sprint("k", key)}
			parent.must(OK, scheduleOf(&logv1.Schedule{Id: id(key, queue), DueMs: 900, Queue: queue, Extra: extra}))
		}
		timer := parent.f.Record(parent.slot(id(key, "slow")))
		parent.must(OK, parent.f.KeyUse(timer, timer.Extra.Key, 500, gap))
		parent.must(OK, parent.f.KeyUse(timer, timer.Extra.Key, int64(900+key), gap))
	}
	if got := parent.f.Stats().Pending; got != 2*keys {
		t.Errorf("%d timers are pending, want %d", got, 2*keys)
	}
	parent.same(parent.restored())

	parent.must(OK, fenceOf(&logv1.Gate{Step: FenceCut, Modulus: 2, Shards: 2}))
	attempt := child.must(OK, fenceOf(&logv1.Gate{Step: FenceAdopt, Modulus: 2, Shards: 2})).Revision
	child.fill(attempt, parent.snapshot().Changes(nil, half))
	child.must(OK, fenceOf(&logv1.Gate{Step: FenceOpen, Copy: attempt, Epoch: 2}))
	parent.fill(0, parent.snapshot().Leftovers(half))

	usedAt := func(key int, queue string) int64 {
		owner := parent
		if half.Has("", id(key, queue)) {
			owner = child
		}
		return owner.f.KeyUsedAt(owner.slot(id(key, queue)))
	}
	for key := range keys {
		if slow, other := usedAt(key, "slow"), usedAt(key, "other"); slow != int64(900+key) || other != 0 {
			t.Errorf("key %d was used at %d, and in another queue at %d; want %d and 0", key, slow, other, 900+key)
		}
	}
	for _, g := range []*fenced{parent, child} {
		g.apply(&logv1.Entry{Epoch: g.epoch, ClockMs: 2000 + gap})
	}
	for key := range keys {
		if at := usedAt(key, "slow"); at != 0 {
			t.Errorf("after its gap the use of key %d at %d is still stored", key, at)
		}
	}
}

// A replica of the released version stops at a command that it does not know.
func TestNoKeyUseBelowItsLevel(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{})
	first := begin(1, 1000)
	first.Level = keyUseLevel - 1
	r.apply(first)
	if cmd := r.f.KeyUse(&Record{Namespace: "default", Queue: "q"}, "k", 1000, 1000); cmd != nil {
		t.Errorf("got %v", cmd)
	}
}
