package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// idOf finds a timer ID that lives on the shard.
func idOf(shard, shards int) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("t", i); carillonv1.ShardOf("", id, shards) == shard {
			return id
		}
	}
}

var inAnHour = &carillonv1.Timer_Delay{Delay: durationpb.New(time.Hour)}

// A replica that ends by itself is opened again, with all that it had; nothing else takes notice.
func TestReplicaIsOpenedAgain(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(1)
		cl := c.client()
		if _, err := cl.Schedule(t.Context(), client.Timer{ID: "kept", After: time.Hour, Queue: "q"}); err != nil {
			t.Fatal(err)
		}
		r := c.nodes["n1"].replicas.Replica(0)
		if err := r.Shard().Close(); err != nil {
			t.Fatal(err)
		}
		poller.Eventually(t, func() error {
			if n := r.Reopened(); n != 1 {
				return fmt.Errorf("opened again %d times", n)
			}
			return c.nodes["n1"].readiness()
		})
		if s, err := cl.Get(t.Context(), "kept"); err != nil || s.State != client.Pending {
			t.Errorf("kept: state %v, %v", s.State, err)
		}
	})
}

// A replica that does not stop in time is not there any more: the node is not ready and its metrics say so, however long it runs on. It is
// opened again once it has ended.
func TestReplicaThatStopsSlowlyIsNotOpen(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		config := c.config("n1", 1)
		config.StopTimeout = time.Second
		config.HeartbeatTimeout, config.ElectionTimeout = 200*time.Millisecond, 200*time.Millisecond
		config.LeaseTimeout = 150 * time.Millisecond
		n := c.start(config)
		c.waitReady()
		r := n.replicas.Replica(0)
		applied, release := make(chan struct{}), make(chan struct{})
		hung := &logv1.Schedule{Id: "kept", IsDelay: true, DelayMs: time.Hour.Milliseconds(), Queue: "q"}
		_, err := r.Shard().Submit([]*raftfsm.Command{{Kind: &logv1.Command_Schedule{Schedule: hung}}}, func([]raftfsm.Result, error) {
			close(applied)
			<-release // what applies goes no further
		})
		if err != nil {
			t.Fatal(err)
		}
		<-applied
		if err := r.Shard().Close(); err != nil {
			t.Fatal(err)
		}
		poller.Eventually(t, func() error {
			err := n.readiness()
			if err == nil ||
				!strings.HasPrefix(err.Error(), "shard 0 is not open again since it stopped: "+group.ErrSlowStop.Error()) {
				return fmt.Errorf("readiness: %v", err)
			}
			if _, body := c.httpGet("n1", "/metrics"); !strings.Contains(body, `carillon_shard_open{shard="0"} 0`) {
				return errors.New("the metrics say that it is open")
			}
			return nil
		})
		if again := r.Reopened(); again != 0 {
			t.Errorf("opened again %d times while it ran on", again)
		}
		close(release)
		poller.Eventually(t, n.readiness)
		if s, err := c.client().Get(t.Context(), "kept"); err != nil || s.State != client.Pending {
			t.Errorf("kept: state %v, %v", s.State, err)
		}
	})
}

// The node that leads most is cut off while timers fall due, though gossip still sees it: the others take over, nothing is
// lost or early, and it is a good member again once it is back.
func TestNodeCutOff(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, clusterShards)
		c.startAll(3)
		cl := c.client()
		const count = 60
		for i := range count {
			_, err := cl.Schedule(t.Context(), client.Timer{
				ID:    fmt.Sprint("cut-", i),
				After: time.Duration(300+30*i) * time.Millisecond,
				Queue: "cut",
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		worker := work(t, cl, "cut")
		c.network.Part(c.network.hostsOf("n1").main)
		for _, d := range worker.wait(t, "cut-", count) { // what was on its way when the network was cut comes again
			if d.HandedOut.Before(d.Due) {
				t.Errorf("%s was early", d.ID)
			}
		}
		leads := func() (map[string]int, error) {
			shards, err := c.client("n2", "n3").Shards(t.Context())
			leads := map[string]int{}
			for _, s := range shards {
				leads[s.Leader]++
			}
			return leads, err
		}
		poller.Eventually(t, func() error {
			if leads, err := leads(); err != nil || leads["n2"]+leads["n3"] != clusterShards {
				return fmt.Errorf("leaders %v, %v", leads, err)
			}
			return nil
		})
		c.network.HealAll()
		state, _ := c.nodes["n2"].metadata.Watch()
		want := 0
		for s := range state.Shards {
			if state.ReplicasOf(s)[0] == "n1" {
				want++
			}
		}
		poller.Eventually(t, func() error {
			leads, err := leads()
			if err != nil || leads["n1"] != want {
				return fmt.Errorf("leaders %v, want %d of n1; %w", leads, want, err)
			}
			return nil
		})
	})
}
