package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// await waits until a change is carried out.
func (c *testCluster) await(change client.ClusterChange, err error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*testWait)
	defer cancel()
	var left []client.ReplicaMove
	if err == nil {
		err = c.client().Await(ctx, change, func(moves []client.ReplicaMove) { left = moves })
	}
	if err != nil {
		c.t.Fatalf("%v; left: %+v", err, left)
	}
}

// holds waits until a node has the files of so many shards.
func (c *testCluster) holds(id string, shards int) {
	c.t.Helper()
	poller.Eventually(c.t, func() error {
		dirs, _ := os.ReadDir(filepath.Join(c.dir, id, datadir.ShardsDir)) // none is none
		if noted := c.nodes[id].dataDir.Record().Replicas; len(dirs) != shards || len(noted) != shards {
			return fmt.Errorf("%s has the directories %v and has noted %v, want %d", id, dirs, noted, shards)
		}
		return nil
	})
}

// A node dies for good and another takes its place, in the shards and in the metadata group. Its data directory is
// refused; its name may come back.
func TestADeadNodeIsReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		configs := c.startThreeNodes()
		c.schedule("before", 20)
		c.stop("n3")
		_, err := c.client().Remove(t.Context(), "n3", client.LeaveOptions{})
		if bad, ok := errors.AsType[*client.InvalidError](err); !ok || !strings.Contains(bad.Limit, "2 would be left for 3 copies") {
			t.Fatalf("remove without another node: %v", err)
		}
		change, err := c.client().Replace(t.Context(), "n3")
		c.start(c.config("n4", 0))
		c.waitReady()
		c.await(change, err)
		c.awaitInSync(20)

		if err := c.restart(configs[2]).mustEnd(t); !errors.Is(err, metadata.ErrDiskChanged) && !errors.Is(err, metadata.ErrRemoved) {
			t.Errorf("the removed node came back: %v", err)
		}
		delete(c.nodes, "n3")
		c.stop("n1")
		c.schedule("without n1", 5)
		configs[2].Dir = t.TempDir()
		c.restart(configs[2])
		c.waitReady()
		c.await(c.client().Remove(t.Context(), "n1", client.LeaveOptions{}))
		c.awaitInSync(25)
	})
}

// While new nodes waited for their share the status had nothing under way and all replicas in sync, so carillon cluster
// copies returned at once.
func TestNewNodesAreWaitedFor(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		for expect, id := range []string{"n1", "n2"} {
			config := c.config(id, 1-expect)
			config.BalanceAfter = time.Hour
			c.start(config)
			c.waitReady()
		}
		cl := c.client()
		poller.Eventually(t, func() error {
			s := must(cl.Status(t.Context()))
			if len(s.Moves) != 1 || !slices.Equal(s.Moves[0].To, []string{"n2"}) || s.Copies != 4 || s.CopiesWhole != 2 {
				return fmt.Errorf("%d of %d copies, under way %+v", s.CopiesWhole, s.Copies, s.Moves)
			}
			return nil
		})
	})
}

// The only copy goes to another node and comes back. The node that has founded the shards does not do so again, nor
// does it delete what it has when a start tells it of the time in between.
func TestReplicasGoAndComeBack(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		first := c.config("n1", 1)
		first.Copies, first.SnapshotEntries = 1, 100
		c.start(first)
		c.waitReady()
		c.schedule("before", 20)
		second := c.config("n2", 0)
		second.LogStore = LogStoreBolt
		n2 := c.start(second)
		c.holds("n2", 1) // by itself
		c.await(c.client().Drain(t.Context(), "n1", client.LeaveOptions{}))
		c.holds("n1", 0)
		c.schedule("drained", 10)
		if _, err := c.client().Undrain(t.Context(), "n1"); err != nil {
			t.Fatal(err)
		}
		delete(c.nodes, "n2")
		c.await(c.client().Remove(t.Context(), "n2", client.LeaveOptions{}))
		if err := n2.mustEnd(t); !errors.Is(err, metadata.ErrDiskChanged) && !errors.Is(err, metadata.ErrRemoved) {
			t.Errorf("the removed node: %v", err)
		}
		c.stop("n1")
		c.restart(first)
		c.awaitInSync(30)
	})
}

// A data directory was copied while it had the only copy of a shard. It must not lead alone when the shard has three.
func TestAnOlderOnlyCopyDoesNotLead(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, configs := newTestCluster(t, 1), map[string]Config{}
		for _, id := range []string{"n1", "n2", "n3"} {
			config := c.config(id, 3)
			config.Copies = 1
			configs[id] = config
			c.start(config)
		}
		c.waitReady()
		only, kept := configs[c.nodes["n1"].state().Placement[0][0]], filepath.Join(t.TempDir(), "kept")
		c.stop(only.ID)
		c.copyDataDir(only.Dir, kept)
		c.restart(only)
		c.await(c.client().SetCopies(t.Context(), 3))
		c.schedule("three", 10)
		c.stop(only.ID)
		c.copyDataDir(kept, only.Dir)
		n := c.restart(only)
		poller.Eventually(t, func() error {
			open := n.replicas.Shard(0)
			if open == nil || len(open.Voters()) == 0 {
				return errors.New("it is not open")
			}
			if s := open.Status(); s.Leading && len(s.Servers) == 1 {
				t.Fatal("it leads alone")
			} else if s.Pending != 10 {
				return fmt.Errorf("it has %d timers", s.Pending)
			}
			return nil
		})
	})
}
