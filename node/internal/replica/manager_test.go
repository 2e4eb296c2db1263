package replica

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
)

var heartbeatTimeout = group.DefaultConfig().HeartbeatTimeout

func TestNewGroupsElectWithoutATimeout(t *testing.T) {
	t.Parallel()
	for _, ids := range [][]string{{"n1"}, {"n1", "n2", "n3"}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			c := newCluster(t, 1, ids...)
			c.await("n1 leads", func() bool { return c.leader() == "n1" })
			// The metadata group's followers learn of the commit within twice its CommitTimeout of 200 ms.
			if took := time.Since(began); took >= heartbeatTimeout {
				t.Errorf("%d nodes: two elections took %v", len(ids), took)
			}
		})
	}
}

func TestOnlyNodeLeadsAtOnceAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		c.awaitReady()
		// A replica may open before the node has judged its clock, and then waited for the timeout.
		for _, c.clockUnjudgedFor = range []time.Duration{0, 20 * time.Millisecond} {
			c.stop("n1")
			began := time.Now()
			c.start("n1")
			c.awaitReady()
			if took := time.Since(began); took >= heartbeatTimeout {
				t.Errorf("with a clock that is judged after %v, it took %v", c.clockUnjudgedFor, took)
			}
		}
	})
}

// An early election skips the pre-vote, so a restarted node that started one would depose the leader.
func TestRestartStartsNoElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		c.nodes["n1"].TransferLeaderships(t.Context(), func(*metadata.State, int) string { return "n2" })
		c.await("n2 leads", func() bool { return c.leader() == "n2" })
		epoch := c.nodes["n2"].Shard(0).Epoch()
		c.stop("n1")
		c.start("n1")
		c.awaitReady()
		if got := c.nodes["n2"].Shard(0).Epoch(); got != epoch {
			t.Errorf("n2 led in term %d, and now in %d", epoch, got)
		}
	})
}

func TestWhoMayElectEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		alone := newCluster(t, 1, "n1")
		alone.awaitReady()
		only := alone.nodes["n1"].Replica(0)
		if !only.needsNoTimeout(t.Context(), []string{"n1"}, false) {
			t.Error("the only voter of the only node waits")
		}
		if only.needsNoTimeout(t.Context(), []string{"n1", "n2"}, false) {
			t.Error("one of two voters campaigns")
		}
		must(t, only.m.deps.DataDir.MarkPossiblyStale(0))
		if only.needsNoTimeout(t.Context(), []string{"n1"}, false) {
			t.Error("a possibly stale replica campaigns")
		}

		three := newCluster(t, 1, "n1", "n2", "n3")
		three.awaitReady()
		first := three.nodes["n1"].Replica(0)
		if first.needsNoTimeout(t.Context(), []string{"n1"}, false) {
			t.Error("an only voter campaigns before its clock could be compared with the other members'")
		}
		if first.needsNoTimeout(t.Context(), three.ids, true) {
			t.Error("a late founder campaigns in a group that has had a leader")
		}
	})
}

// A disk that was set back does not look like a copy. What the other nodes remember gives it away.
func TestReplicaBehindItsRememberedProgressWaitsForAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		n1 := c.nodes["n1"]
		n1.Compare(n1.state(), nodereport.Reports{"n3": {Replicas: []*logv1.ReplicaReport{{Shard: 0, Applied: 1 << 40}}}})
		c.stop("n3")
		c.calls.Set("n2", peerrpctest.Down)
		n3 := c.start("n3")
		c.await("n3 says whom it waits for", func() bool { return strings.Contains(n3.problem(), "log position of n2") })
		if !strings.Contains(n3.problem(), "have seen it at entry 1099511627776") || !n3.deps.DataDir.IsPossiblyStale(0) {
			t.Errorf("not marked as stale: %s", n3.problem())
		}
		c.calls.Set("n2", peerrpctest.Healthy)
		c.awaitReady()
		c.await("n3 is current", func() bool { return !n3.deps.DataDir.IsPossiblyStale(0) })
	})
}

func TestStoppedReplicaIsReopenedWithBackoffAndKeepsItsTotals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		c.awaitReady()
		r := c.nodes["n1"].Replica(0)
		for stops := range 3 {
			before, began := r.Totals(), time.Now()
			must(t, r.Shard().Close())
			c.await("it is reopened", func() bool { return r.Reopened() == int64(stops+1) })
			if took, want := time.Since(began), reopenBackoff.Min<<stops; took < want {
				t.Errorf("stop %d: reopened after %v, want %v", stops, took, want)
			}
			c.awaitReady()
			if after := r.Totals(); before.LogBytes == 0 || after.LogBytes <= before.LogBytes {
				t.Errorf("stop %d: log bytes went from %d to %d", stops, before.LogBytes, after.LogBytes)
			}
		}
	})
}

func TestReplicaThatCannotBeRepairedStaysClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		c.awaitReady()
		r := c.nodes["n1"].Replica(0)
		r.Shard().Fail(&group.DamagedError{Path: "file", Cause: errors.New("bad bit")})
		loop.Sleep(t.Context(), 2*reopenBackoff.Max)
		if reason, failed := r.Problem(); !failed || reason != "file is damaged: bad bit" || r.Reopened() != 0 {
			t.Errorf("got %q, failed %v, reopened %d times", reason, failed, r.Reopened())
		}
	})
}

// A node that was frozen was ready again at once, though it lacked what had been written meanwhile.
func TestFrozenNodeHasToCatchUpAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		follower := c.nodes["n2"]
		if follower.StoodStill() {
			t.Error("stood still right after a check")
		}
		follower.clockJump.Store(int64(10 * time.Second))
		if !follower.StoodStill() {
			t.Error("10 s without a check went unnoticed")
		}
		follower.CheckCaughtUp(t.Context())
		if follower.StoodStill() || follower.problem() != nodereport.NotCaughtUp {
			t.Errorf("after the next check: stood still %v, problem %q", follower.StoodStill(), follower.problem())
		}
		c.awaitReady()
	})
}

// The same holds for a node that was cut off from all leaders.
func TestNodeWithoutALeaderHasToCatchUpAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		for _, id := range []string{"n1", "n2"} {
			c.calls.Set(id, peerrpctest.Down)
			c.stop(id)
		}
		c.await("n3 no longer counts as caught up", func() bool { return !c.nodes["n3"].Replica(0).CaughtUp() })
		c.start("n1")
		c.awaitReady()
	})
}

// A leader that steps down by itself, as after it was frozen, tells the others, so that they need no timeout.
func TestAnnouncedResignationStartsAnElectionAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1", "n2", "n3")
		c.awaitReady()
		old, began := c.leader(), time.Now()
		c.nodes[old].Replica(0).announceResignation()
		c.await("another node leads", func() bool { return c.leader() != "" && c.leader() != old })
		if took := time.Since(began); took >= heartbeatTimeout {
			t.Errorf("took %v", took)
		}
	})
}
