package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/disk"
)

func says(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q in it", got, want)
	}
}

// startPair forms a cluster of n1 and n2.
func (c *testCluster) startPair(old bool) (n1, n2 *testNode) {
	n1 = c.start(nodeSpec{id: "n1", expect: 2})
	n2 = c.start(nodeSpec{id: "n2", expect: 2, old: old})
	c.form(n1, n2)
	return n1, n2
}

func TestTheLowestNodeBootstrapsAsSoonAsAllAreSeen(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n2 := c.start(nodeSpec{id: "n2", expect: 3})
		n1 := c.start(nodeSpec{id: "n1", expect: 3})
		time.Sleep(time.Minute + time.Millisecond)
		says(t, n1.NotJoined(), "waiting for the nodes that create the cluster")

		n3 := c.start(nodeSpec{id: "n3", expect: 3})
		synctest.Wait() // no time passes
		if len(n1.joined) != 1 || len(n2.joined) != 1 || len(n3.joined) != 1 {
			t.Fatal("the founders are waiting for a timer")
		}
		if <-n2.joined != nil || <-n3.joined != nil {
			t.Error("a node other than the proposer gives Raft a first configuration")
		}
		c.form(n1, n2, n3)
		state := n1.state()
		if len(state.Voters()) != 3 || len(state.Placement) != testShards || n3.deps.DataDir.ClusterID() != state.ClusterID {
			t.Errorf("the first state: %+v", state)
		}
	})
}

func TestALoneNodeListensFirst(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		began := time.Now()
		<-c.start(nodeSpec{id: "n1", expect: 1}).joined
		if took := time.Since(began); took != testBootstrapWait {
			t.Errorf("it bootstrapped after %v, want %v", took, testBootstrapWait)
		}
	})
}

func TestAVetoKeepsAClusterFromBeingCreated(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1 := c.start(nodeSpec{id: "n1", expect: 2})
		n2 := c.start(nodeSpec{id: "n2", expect: 2, vetoBootstrap: errors.New("claimed by another cluster")})
		time.Sleep(time.Minute)
		says(t, n2.NotJoined(), "claimed by another cluster")
		if len(n1.joined) != 0 || n2.deps.DataDir.ClusterID() != "" {
			t.Error("the cluster was created")
		}
	})
}

// A promise binds a node to one cluster, before its answer leaves and across restarts.
func TestAPromiseIsGivenOnce(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		spec := nodeSpec{id: "n2", expect: 3, dir: t.TempDir()}
		n := c.start(spec)
		ask := func(cluster string, shards uint32, nodes ...string) error {
			proposal := &logv1.Pledge{ClusterId: cluster, Proposer: nodes[0], Nodes: nodes, Shards: shards, Replicas: 3}
			promise, err := n.serveBootstrap(t.Context(), peerrpc.Caller{Node: nodes[0]}, proposal)
			if err == nil && promise.Member.GetDiskUuid() != n.deps.DataDir.Record().DiskUUID {
				t.Errorf("the promise is %v", promise)
			}
			return err
		}
		for name, err := range map[string]error{
			"other shards": ask("c1", 3, "n1", "n2", "n3"),
			"other count":  ask("c1", 2, "n1", "n2"),
			"not for me":   ask("c1", 2, "n1", "n3", "n4"),
			"no cluster":   ask("", 2, "n1", "n2", "n3"),
		} {
			if err == nil {
				t.Errorf("%s: a promise was given", name)
			}
		}
		if stored := n.deps.DataDir.Record(); stored.ClusterID != "" {
			t.Fatalf("a refused proposal was stored: %+v", stored)
		}
		if err := ask("c1", 2, "n1", "n2", "n3"); err != nil {
			t.Fatal(err)
		}
		for _, when := range []string{"before a restart", "after a restart"} {
			if err := ask("c2", 2, "n1", "n2", "n3"); err == nil {
				t.Errorf("%s: a second cluster got a promise", when)
			}
			if err := ask("c1", 2, "n1", "n2", "n3"); err != nil {
				t.Errorf("%s: asked again: %v", when, err)
			}
			n.stop()
			n = c.start(spec)
		}
	})
}

// The proposer crashes after it has bound itself. When it comes back, it goes on with the same cluster.
func TestBootstrapGoesOnAfterACrash(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		spec := nodeSpec{id: "n1", expect: 2, dir: t.TempDir()}
		dir, err := datadir.Open(disk.OS, spec.dir, spec.id)
		if err != nil {
			t.Fatal(err)
		}
		bootstrap := &datadir.Bootstrap{Proposer: "n1", Nodes: []string{"n1", "n2"}, Replicas: 2}
		err = dir.JoinCluster(datadir.Cluster{ID: "c-first", Shards: testShards, Bootstrap: bootstrap})
		if err := errors.Join(err, dir.Close()); err != nil {
			t.Fatal(err)
		}
		n1, n2 := c.start(spec), c.start(nodeSpec{id: "n2", expect: 2})
		c.form(n1, n2)
		if n1.state().ClusterID != "c-first" || n2.deps.DataDir.ClusterID() != "c-first" {
			t.Errorf("the cluster is %s, and n2 belongs to %s", n1.state().ClusterID, n2.deps.DataDir.ClusterID())
		}
	})
}

// The leader hung, and a new node asked only that one, for ever, although another led by then.
func TestJoinAsksOneMemberAfterTheOther(t *testing.T) {
	t.Parallel()
	member := gossip.Peer{Meta: gossip.Meta{Cluster: "c"}}
	peers := map[string]gossip.Peer{"n1": member, "n2": {}, "n3": member, "n4": member, "n5": member}
	var asked []string
	for i := range 5 {
		asked = append(asked, nextMember(peers, "n4", i))
	}
	if want := []string{"n1", "n3", "n5", "n1", "n3"}; !slices.Equal(asked, want) {
		t.Errorf("asked %v, want %v", asked, want)
	}
	if name := nextMember(map[string]gossip.Peer{"n2": {}}, "n4", 1); name != "" {
		t.Errorf("asked %q, which belongs to no cluster", name)
	}
}

func TestALateNodeJoinsAsANonVoter(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, _ := c.startPair(false)
		late := c.start(nodeSpec{id: "n3", expect: 1}) // it joins rather than bootstraps
		<-late.joined
		member, known := n1.state().Members["n3"]
		if !known || member.Voter || late.deps.DataDir.ClusterID() != n1.state().ClusterID {
			t.Errorf("the member is %+v", member)
		}
		says(t, <-c.start(nodeSpec{id: "n4", old: true}).ended, "start a newer version")

		squatter := metadata.Member{ID: "n5", Level: raftfsm.NewestLevel, Addrs: metadata.Addrs{Peer: "n2"}}
		_, err := n1.admit(t.Context(), squatter)
		says(t, err, "its peer address n2 is that of n2")
		if got := n1.state().MemberIDs(); len(got) != 3 {
			t.Errorf("the members are %v", got)
		}
	})
}

func TestALostDiskIsReplacedOnceItsProcessIsSurelyGone(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2 := c.startPair(false)
		n2.stop()
		lostAt := time.Now()
		n2 = c.start(nodeSpec{id: "n2"})
		<-n2.joined
		member := n1.state().Members["n2"]
		if time.Since(lostAt) < otherDiskPatience || member.Disk != n2.self.Disk || !member.Voter {
			t.Errorf("after %v the member is %+v", time.Since(lostAt), member)
		}
		if member.DiskNumber != 1 || n2.deps.DataDir.Record().DiskNumber != 1 {
			t.Errorf("the disk has number %d", member.DiskNumber)
		}
	})
}

func TestAnOlderMemberHoldsTheLevelBack(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2 := c.startPair(true)
		time.Sleep(time.Minute)
		if level := n1.state().Level; level != 0 {
			t.Errorf("level %d with an older member", level)
		}
		n2.stop()
		wiped := c.start(nodeSpec{id: "n2"})
		says(t, <-wiped.ended, "could vote twice")
		wiped.stop()

		c.start(nodeSpec{id: "n2", addr: "moved", dir: n2.deps.DataDir.Path()})
		time.Sleep(time.Minute)
		if state := n1.state(); state.Level != raftfsm.NewestLevel || state.Members["n2"].Peer != "moved" {
			t.Errorf("after the upgrade: level %d, member %+v", state.Level, state.Members["n2"])
		}
	})
}

// The release before failure domains stops at a member that has one.
func TestDomainsAreStoredFromTheirLevelOn(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1 := c.start(nodeSpec{id: "n1", expect: 2, domain: "a"})
		n2 := c.start(nodeSpec{id: "n2", expect: 2, level: metadata.DomainsLevel - 1})
		c.form(n1, n2)
		formed := n1.state()
		c.start(nodeSpec{id: "n3", domain: "c"})
		time.Sleep(time.Minute)
		state := n1.state()
		if got := fmt.Sprint(formed.FailureDomains(), state.FailureDomains()); got != "map[n1: n2:] map[n1: n2: n3:]" {
			t.Errorf("below the level: %s", got)
		}
		if state.Version != formed.Version+1 {
			t.Errorf("one admission took the metadata from version %d to %d", formed.Version, state.Version)
		}

		n2.stop()
		c.start(nodeSpec{id: "n2", dir: n2.deps.DataDir.Path(), domain: "b"})
		time.Sleep(time.Minute)
		if got := fmt.Sprint(n1.state().FailureDomains()); got != "map[n1:a n2:b n3:c]" {
			t.Errorf("after the upgrade: %s", got)
		}
	})
}

func TestANewClusterIsSpreadOverDomainsAtOnce(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		var founders []*testNode
		for i, domain := range strings.Fields("a a a a b c") {
			founders = append(founders, c.start(nodeSpec{id: fmt.Sprint("n", i+1), expect: 6, domain: domain}))
		}
		c.form(founders...)
		for shard, nodes := range founders[0].state().Placement {
			if !slices.Contains(nodes, "n5") || !slices.Contains(nodes, "n6") {
				t.Errorf("shard %d is placed on %v", shard, nodes)
			}
		}
	})
}

// Two machines are given one ID. The second says so and ends, the first goes on, and a supervisor's next attempt does not
// take the member's place during a restart.
func TestASecondProcessUnderAMembersID(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2 := c.startPair(false)
		second := c.start(nodeSpec{id: "n2", addr: "elsewhere"})
		says(t, <-second.ended, "node ID n2 is in use")
		time.Sleep(2 * twinPatience)
		if len(n2.ended) != 0 {
			t.Fatalf("the member has ended: %v", <-n2.ended)
		}
		second.stop()

		n2.stop()
		second = c.start(nodeSpec{id: "n2", addr: "elsewhere"})
		time.Sleep(duplicatePatience - time.Second)
		if n1.state().Members["n2"].Disk != n2.self.Disk {
			t.Error("the duplicate has taken the member's place")
		}
		says(t, second.NotJoined(), "has used the ID n2")
		time.Sleep(2 * time.Second)
		if len(second.joined) != 1 {
			t.Errorf("the member is gone for good, and its ID stays blocked: %v", second.NotJoined())
		}
	})
}

func TestTheLaterProcessOnACopiedDataDirectoryEnds(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		_, n2 := c.startPair(false)
		copied := t.TempDir()
		if err := os.CopyFS(copied, os.DirFS(n2.deps.DataDir.Path())); err != nil {
			t.Fatal(err)
		}
		says(t, <-c.start(nodeSpec{id: "n2", addr: "elsewhere", dir: copied}).ended, "must have been copied")
		time.Sleep(2 * twinPatience)
		if len(n2.ended) != 0 {
			t.Errorf("the original has ended: %v", <-n2.ended)
		}
	})
}

func TestANewAddressIsPendingUntilTheMembersHaveStoredIt(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1, n2 := c.startPair(false)
		peerrpc.Condition.Handle(n2.deps.Peers,
			func(_ context.Context, from peerrpc.Caller, _ peerrpc.None) (peerrpc.NodeCondition, error) {
				return peerrpc.NodeCondition{Caller: n2.deps.DataDir.Record().Members[from.Node]}, nil
			})
		for _, step := range []struct {
			next    *testNode
			pending string
		}{{n1, "has not recorded"}, {n2, "not yet stored by n2"}} {
			time.Sleep(time.Second)
			says(t, n1.AddressPending(), step.pending)
			if err := step.next.deps.DataDir.SaveMembers(n1.state()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		if err := n1.AddressPending(); err != nil {
			t.Error(err)
		}
	})
}
