package peer

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
)

// Each test here runs the real library, and fails without a workaround of docs/internals/raft-library.md.

// countingTransport counts the pipelines that Raft starts.
type countingTransport struct {
	*groupTransport
	r *replica
}

func (t countingTransport) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	t.r.pipelines.Add(1)
	return t.groupTransport.AppendEntriesPipeline(id, to)
}

// failingLog is the log of a replica, which fails while the replica's diskFull is set.
type failingLog struct {
	raft.LogStore
	r *replica
}

func (l failingLog) StoreLogs(entries []*raft.Log) error {
	if l.r.diskFull.Load() {
		return errors.New("no space left on device")
	}
	return l.LogStore.StoreLogs(entries)
}

// write has a leader commit so many entries of a size, one after the other.
func (c *cluster) write(leader, entries, size int) {
	c.t.Helper()
	for range entries {
		if err := c.replicas[leader][0].raft.Apply(bytes.Repeat([]byte("x"), size), time.Second).Error(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// A follower would commit up to the end of its own log, whose last entry the new leader has not confirmed.
func TestRaftCommitsNoFurtherThanTheMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := two(t, memnet.New(), nil)
		defer b.stop()
		defer a.stop()
		follower := openReplica(t, b, 1, nil, nil)
		defer func() { _ = follower.raft.Shutdown().Error() }()
		leader := a.m.Group(1)
		for _, request := range []*raft.AppendEntriesRequest{
			{RPCHeader: testHeader, Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}},
			{RPCHeader: testHeader, Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 2},
		} {
			var response raft.AppendEntriesResponse
			if err := leader.AppendEntries("", "b", request, &response); err != nil || !response.Success {
				t.Fatalf("got %+v, %v", response, err)
			}
		}
		if got := follower.raft.CommitIndex(); got != 1 {
			t.Errorf("got the commit index %d, want 1", got)
		}
	})
}

// Raft puts all that a follower lacks into one append, which is larger than any message. It must go on from the last
// entry that was sent, and not from the last that it chose.
func TestRaftGoesOnFromAShortenedAppend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *config) { c.MaxMessage, c.AppendBytes = 256<<10, 64<<10 })
		defer c.stop()
		leader := c.leader(0)
		c.n.Isolate(names[(leader+1)%3])
		c.write(leader, 20, 32<<10)
		time.Sleep(10 * time.Second) // its pipeline ends
		c.n.HealAll()
		c.same(0, 20)
	})
}

// Raft gets each future before its answer, and calls Response alone. It would take an empty response for a refusal, and
// end the pipeline at each entry.
func TestRaftWaitsInResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		defer c.stop()
		leader := c.leader(0)
		for _, other := range []int{(leader + 1) % 3, (leader + 2) % 3} {
			c.n.Delay(names[leader], names[other], time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		pipelines := &c.replicas[leader][0].pipelines
		before := pipelines.Load()
		c.write(leader, 10, 1)
		if after := pipelines.Load(); before == 0 || after != before {
			t.Errorf("Raft had started %d pipelines, and %d after the writes", before, after)
		}
	})
}

// Raft reads no future after the first failure. Its sender, which waits for room in the pipeline by then, would never
// send to that follower again.
func TestRaftLeavesAFullPipelineThatFails(t *testing.T) {
	for name, refuses := range map[string]bool{"no answer": false, "refusal": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, nil)
				defer c.stop()
				leader := c.leader(0)
				defer c.hosts[leader].m.groupOf(0).shutdown() // or a sender that waits would hang the stop
				follower := (leader + 1) % 3
				time.Sleep(5 * time.Second)
				c.n.Freeze(names[follower])
				entries := 2 * defaults.PipelineDepth
				for range entries {
					c.write(leader, 1, 1)
					synctest.Wait() // so that each has a request of its own
				}
				if refuses {
					c.replicas[follower][0].diskFull.Store(true)
				} else {
					time.Sleep(10 * time.Second)
				}
				c.n.Thaw(names[follower])
				time.Sleep(time.Second)
				c.replicas[follower][0].diskFull.Store(false)
				c.same(0, entries)
			})
		})
	}
}

// Raft refuses the snapshot of an earlier term, and then reads all of it while its loop does nothing else.
func TestRaftDoesNotReadALargeSnapshotThatItRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(c *config) { c.LargeSnapshot = 1 << 20 })
		defer c.stop()
		leader := c.leader(0)
		from, to := c.hosts[leader].m, raft.ServerAddress(names[(leader+1)%3])
		request := install(16 << 20)
		request.Term = 0
		var response raft.InstallSnapshotResponse
		err := from.groupOf(0).InstallSnapshot("", to, request, &response, zeros{})
		if sent := from.Stats().SnapshotBytes; response.Success || sent > 1<<20 {
			t.Errorf("got %+v and %v after %d bytes", response, err, sent)
		}
	})
}
