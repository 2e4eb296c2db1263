package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
)

// Gossip took healthy nodes for dead while one was overloaded, and members flapped (hashicorp/consul #916, #1212). What gossip
// says of a node that works moves no leadership, removes no member and keeps no timer from its worker.
func TestGossipAloneMovesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, clusterShards)
		c.startAll(3)
		cl := c.client()
		before := c.epochs(t, cl)
		version := func() uint64 { state, _ := c.nodes["n1"].metadata.Watch(); return state.Version }
		leads := func() (leaders []string) {
			shards, err := cl.Shards(t.Context())
			if err != nil {
				t.Error(err)
			}
			for _, s := range shards {
				leaders = append(leaders, s.Leader)
			}
			return leaders
		}
		poller.Eventually(t, func() error { // no leadership transfer to a preferred node is on its way
			state, _ := c.nodes["n1"].metadata.Watch()
			for s, leader := range leads() {
				if want := state.ReplicasOf(s)[0]; leader != want {
					return fmt.Errorf("%s leads shard %d, not %s", leader, s, want)
				}
			}
			before = c.epochs(t, cl)
			return nil
		})
		map0 := version()
		if err := c.nodes["n2"].gossip.Leave(testWait); err != nil {
			t.Fatal(err)
		}
		poller.Eventually(t, func() error {
			for id, n := range c.nodes {
				if _, seen := n.gossip.Find("n2"); seen {
					return fmt.Errorf("the gossip of %s still sees n2", id)
				}
			}
			return nil
		})
		cl = c.client("n1")            // it has never been told that n2 lives
		for s := range clusterShards { // later than a leadership transfer would take
			timer := client.Timer{ID: idOf(s, clusterShards), After: 4 * time.Second, Queue: "gossip"}
			_, err := cl.Schedule(t.Context(), timer)
			if err != nil {
				t.Errorf("shard %d: %v", s, err)
			}
		}
		work(t, cl, "gossip").wait(t, "t", clusterShards)
		if after := c.epochs(t, cl); !slices.Equal(before, after) || version() != map0 { // each leader has its own epoch
			t.Errorf("epochs %v, then %v; map %d, then %d", before, after, map0, version())
		}
		if state, _ := c.nodes["n1"].metadata.Watch(); state.Members["n2"].ID != "n2" {
			t.Error("n2 is no member any more")
		}
		poller.Eventually(t, func() error {
			s := must(cl.Status(t.Context()))
			const reason = "the node answers, but gossip does not see it; open the gossip ports between the nodes, for TCP and UDP"
			want := []client.ReplicaTrouble{{Node: "n2", Shard: nodereport.OfNode, Reason: reason}}
			if !s.Ready || s.MembersAlive != 3 || !slices.Equal(s.Troubles, want) {
				return fmt.Errorf("status: %+v", s)
			}
			return nil
		})
		if got := c.nodes["n1"].liveness.RunningPeers(); !slices.Equal(got, []string{"n2", "n3"}) {
			t.Errorf("Receive asks %v", got)
		}
	})
}
