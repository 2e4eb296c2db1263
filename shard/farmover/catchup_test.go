package farmover

import (
	"testing"
	"time"
)

// A replay put the timers of the whole log into memory before the first spill began.
func TestAReplicaThatCatchesUpWaitsForSpillsThatWork(t *testing.T) {
	const budget = 1 << 20
	inBubble(t, Config{Budget: budget, TimerBudget: budget, Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		replay := func() (most int64, took time.Duration) {
			began := time.Now()
			for range 80 {
				r.schedule(100, -time.Minute)
				r.member.CatchingUp(100 << 10)
				most = max(most, r.FarStats().HeldBytes)
			}
			return most, time.Since(began)
		}
		if most, _ := replay(); most > 2*(budget+minSpillBytes)-budget {
			t.Errorf("the replica has held %d bytes", most)
		}
		r.diskFull.Store(true)
		if _, took := replay(); took > 2*spillPatience {
			t.Errorf("with a full disk the replay has waited for %v", took)
		}
	})
}

// The replay waited for a spill, the spill for the checkpoint of a snapshot, and Raft with that for the replay.
func TestASnapshotGivesWayToAReplicaThatCatchesUp(t *testing.T) {
	const budget = 1 << 20
	inBubble(t, Config{Budget: 0, TimerBudget: budget, Horizon: time.Minute, ScrubEvery: time.Hour}, func(n *node) {
		r := n.add()
		r.schedule(1, 48*time.Hour)
		wait(time.Second)
		snapshot, err := r.SnapshotToPersist()
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Release()
		r.schedule(5000, -time.Minute)
		began := time.Now()
		r.member.CatchingUp(catchUpBytes)
		if took := time.Since(began); took > time.Second || n.isOverBudget() || snapshot.Attach("too late") == nil {
			t.Errorf("after %v the replica has %+v, or the snapshot has a checkpoint that is not its own", took, r.FarStats())
		}
	})
}
