package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/backup"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// These tests are about mistakes of operators and faults of networks that Raft does not notice.

// saysEventually waits until a text has all the parts.
func saysEventually(t *testing.T, text func() any, parts ...string) {
	t.Helper()
	poller.Eventually(t, func() error {
		got := fmt.Sprintf("%+v", text())
		for _, part := range parts {
			if !strings.Contains(got, part) {
				return fmt.Errorf("got %s, want %q in it", got, part)
			}
		}
		return nil
	})
}

func (n *testNode) whyUnready() any { return n.readiness() }

func (n *testNode) status() any {
	return n.overview.Status(context.Background())
}

// scheduleAt is one attempt at one node.
func (c *testCluster) scheduleAt(node, id string) error {
	timer := &carillonv1.Timer{Id: id, When: inAnHour, Target: &carillonv1.Timer_Queue{Queue: "q"}}
	_, err := c.timers(node).Schedule(c.t.Context(), &carillonv1.ScheduleRequest{Timer: timer})
	return err
}

// wipe stops a node, deletes its data directory, and returns its config with the addresses that it had.
func (c *testCluster) wipe(config Config) Config {
	c.t.Helper()
	at := c.nodes[config.ID].Addrs()
	config.ClientAddr, config.PeerAddr, config.GossipAddr, config.HTTPAddr = at.Client, at.Peer, at.Gossip, at.HTTP
	c.stop(config.ID)
	if err := os.RemoveAll(config.Dir); err != nil {
		c.t.Fatal(err)
	}
	return config
}

// lateListener accepts nothing before open is closed.
type lateListener struct {
	net.Listener
	open <-chan struct{}
}

func (l lateListener) Accept() (net.Conn, error) {
	<-l.open
	return l.Listener.Accept()
}

// The first node of a cluster lost its disk and was started as always, with --bootstrap-expect 1. It created a second
// cluster and accepted timers that no worker saw, while the members dialled it.
func TestAnEmptyNodeCreatesNoSecondCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		config := c.startThreeNodes()[0]
		c.schedule("before", 5)
		cluster := c.nodes["n2"].dataDir.ClusterID()
		config = c.wipe(config)
		config.BootstrapExpect, config.Join = 1, nil

		// The dials come too late: it has created a cluster, and refuses writes.
		open, letIn := context.WithCancel(t.Context())
		defer letIn()
		elsewhere := config
		elsewhere.GossipAddr = c.config("n1", 1).GossipAddr // a new port, so that gossip does not find it
		n1 := c.startWith(elsewhere, Deps{Listen: func(_, addr string) (net.Listener, error) {
			ln, err := c.network.Listen(addr)
			if addr == config.PeerAddr {
				ln = lateListener{Listener: ln, open: open.Done()}
			}
			return ln, err
		}})
		c.waitReady()
		letIn()
		saysEventually(t, n1.whyUnready, "--cluster-id "+cluster)
		if err := c.scheduleAt("n1", "unseen"); !strings.Contains(fmt.Sprint(err), "dials it as a member") {
			t.Errorf("a write to the second cluster: %v", err)
		}
		c.stop("n1")
		pinned := config
		pinned.ClusterID = cluster
		if err := c.start(pinned).mustEnd(t); !strings.Contains(err.Error(), "belongs to cluster "+n1.dataDir.ClusterID()) {
			t.Errorf("a data directory of another cluster than the pinned one: %v", err)
		}

		// The dials come in time: it creates nothing, and rejoins once gossip finds it.
		if err := os.RemoveAll(config.Dir); err != nil {
			t.Fatal(err)
		}
		elsewhere.BootstrapWait, config.BootstrapWait = testWait, testWait
		n1 = c.start(elsewhere)
		saysEventually(t, n1.whyUnready, "creates no cluster", cluster)
		pledge := &logv1.Pledge{ClusterId: "other", Proposer: "n1", Nodes: []string{"n1"}, Shards: 1, Replicas: 3}
		if _, err := peerrpc.Bootstrap.Call(t.Context(), n1.peers, "n1", pledge); !strings.Contains(fmt.Sprint(err), "creates no cluster") {
			t.Errorf("asked to help create another cluster: %v", err)
		}
		c.stop("n1")
		c.start(config)
		c.awaitInSync(5)
	})
}

// Data directories were deleted under running nodes, which went on acknowledging writes; all were gone after a restart.
func TestDeletedDataDirectories(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		configs := c.startThreeNodes()
		c.schedule("before", 5)
		segments := must(filepath.Glob(filepath.Join(configs[0].Dir, datadir.SegmentsDir, "*.seg")))
		if err := os.Remove(segments[0]); err != nil {
			t.Fatal(err)
		}
		saysEventually(t, c.nodes["n1"].whyUnready, segments[0]+" is gone")
		c.schedule("on two disks", 5)

		if err := errors.Join(os.RemoveAll(configs[1].Dir), os.RemoveAll(configs[2].Dir)); err != nil {
			t.Fatal(err)
		}
		for id, n := range c.nodes {
			saysEventually(t, n.status, "writes are refused", "carillon backup still works", "is not on disk")
			saysEventually(t, func() any { return n.fence.CheckShard(0, []*raftfsm.Command{{}}) }, "n1, n2, n3")
			if err := c.scheduleAt(id, "lost"); !strings.Contains(fmt.Sprint(err), "writes are refused") {
				t.Errorf("a write at %s: %v", id, err)
			}
		}
		// What a node has to note in node.json must not end it: its memory has the last copy.
		if err := c.nodes["n2"].dataDir.RetireDisksBefore("n9", 1); err != nil {
			t.Error(err)
		}
		var backup bytes.Buffer
		if err := c.client().Backup(t.Context(), &backup, nil); err != nil {
			t.Fatal(err)
		}
		if info, err := CheckBackup(&backup); err != nil || info.Timers != 10 {
			t.Errorf("the backup has %d timers, want 10; %v", info.Timers, err)
		}
	})
}

// n1 and n2 could not reach each other, and both reached n3. A worker that polled n1 never got what n2 led, and no
// status named the cut.
func TestTwoNodesCutFromEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		avoiding := func(node string) Deps {
			peer := c.nodes[node].Addrs().Peer
			return Deps{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				if addr == peer {
					return nil, syscall.EHOSTUNREACH
				}
				return c.network.dial(ctx, addr)
			}}
		}
		config := c.startThreeNodes()[0]
		// The cut begins with a restart of both, which ends their connections.
		for id, deps := range map[string]Deps{"n1": avoiding("n2"), "n2": avoiding("n1")} {
			at := c.nodes[id].Addrs()
			config.ID, config.Dir = id, filepath.Join(c.dir, id)
			config.ClientAddr, config.PeerAddr, config.GossipAddr, config.HTTPAddr = at.Client, at.Peer, at.Gossip, at.HTTP
			c.stop(id)
			c.startWith(config, deps)
		}
		saysEventually(t, c.nodes["n3"].status, "n1 cannot reach n2", "n2 cannot reach n1", "through n3")
		for s := range 3 {
			poller.Eventually(t, func() error { return c.leadAt("n2", s) })
			must(c.client("n3").Schedule(t.Context(), client.Timer{ID: idOf(s, 3), After: time.Millisecond, Queue: "q"}))
		}
		n1 := c.conn("n1")
		came := map[string]bool{}
		poller.Eventually(t, func() error {
			request := &carillonv1.ReceiveRequest{Queue: "q", Max: 3, Ack: true}
			got, err := carillonv1.NewDeliveriesClient(n1).Receive(t.Context(), request)
			for _, d := range got.GetDeliveries() {
				came[d.Id] = true
			}
			if len(came) < 3 {
				return fmt.Errorf("%d of 3 came through n1; %v", len(came), err)
			}
			return nil
		})
		saysEventually(t, func() any { return must(c.client("n1").Count(t.Context(), client.CountQuery{})) }, "0")
	})
}

// Nodes were restarted on new addresses, each as soon as the one before was ready. None had stored where the others
// had gone, and they never met again.
func TestANodeOnANewAddressIsReadyOnceThatIsStored(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		for _, config := range c.startThreeNodes() {
			c.stop(config.ID)
			config.Join = nil
			moved := c.start(config)
			c.waitReady()
			for id, n := range c.nodes {
				want := datadir.MemberAddrs{Peer: moved.Addrs().Peer, Gossip: moved.Addrs().Gossip}
				if got := n.dataDir.Record().Members[config.ID]; got != want {
					t.Fatalf("%s is ready, and %s has it at %v, not %v", config.ID, id, got, want)
				}
			}
		}
	})
}

// A second process with n2's ID and an empty data directory kept trying. It took n2's place during a short restart.
func TestADuplicateDoesNotTakeTheMembersPlace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		config := c.startThreeNodes()[1]
		n2, second := c.nodes["n2"], c.config("n2", 0)
		second.Dir = t.TempDir()
		duplicate := c.start(second)
		c.nodes["n2"] = n2
		saysEventually(t, c.nodes["n1"].status, "a second process at "+duplicate.Addrs().Peer)
		if err := duplicate.mustEnd(t); !strings.Contains(err.Error(), "node ID n2 is in use") {
			t.Errorf("the duplicate: %v", err)
		}
		if err := n2.readiness(); err != nil {
			t.Errorf("the member: %v", err)
		}

		c.stop("n2")
		second.Dir = t.TempDir()
		duplicate = c.restart(second)
		saysEventually(t, duplicate.whyUnready, "has used the ID n2")
		c.restart(config) // now the real one is the later process
		c.awaitInSync(0)
	})
}

// With two of three disks wiped the status said "3 of 3 alive", and nothing named the way out.
func TestTheStatusNamesALostMajority(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		configs := c.startThreeNodes()
		for _, config := range []Config{c.wipe(configs[1]), c.wipe(configs[2])} {
			c.restart(config)
		}
		saysEventually(t, c.nodes["n1"].status, "n2 has lost its data, n3 has lost its data", "carillon recover", "members_alive:1")
		for _, n := range c.nodes {
			saysEventually(t, n.whyUnready, "carillon recover")
		}
	})
}

// While a restore was held nothing fired, and every metric was green.
func TestAHeldRestoreIsAMetric(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(1)
		cl := c.client()
		var backup bytes.Buffer
		if err := cl.Backup(t.Context(), &backup, nil); err != nil {
			t.Fatal(err)
		}
		page := func(path string) func() any {
			return func() any { _, body := c.httpGet("n1", path); return body }
		}
		saysEventually(t, page("/metrics"), `carillon_restore_phase{phase="held"} 0`)
		must(cl.Restore(t.Context(), &backup, client.RestoreOptions{Hold: true}))
		saysEventually(t, page("/metrics"), `carillon_restore_phase{phase="held"} 1`)
		saysEventually(t, page("/readyz"), "restore --release")
	})
}

// A backup of a feature level that this version does not know passed the check, and was refused when it was needed.
func TestCheckingABackupOfANewerLevel(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint32]error{raftfsm.NewestLevel: nil, raftfsm.NewestLevel + 1: ErrNewerBackup} {
		var encoder backup.Encoder
		header := must(encoder.Encode(&logv1.BackupFrame{Header: &logv1.BackupHeader{Level: level}}))
		end := must(encoder.Encode(&logv1.BackupFrame{End: true}))
		_, err := CheckBackup(io.MultiReader(bytes.NewReader(header), bytes.NewReader(end)))
		if !errors.Is(err, want) {
			t.Errorf("level %d: got %v, want %v", level, err, want)
		}
	}
}

// leadAt moves the leadership of a shard to a node; nil once it is there.
func (c *testCluster) leadAt(node string, s int) error {
	for id, n := range c.nodes {
		open := n.replicas.Shard(s)
		switch {
		case open == nil || !open.Holds():
		case id == node:
			return nil
		default:
			return errors.Join(shard.ErrUnavailable, open.Transfer(c.t.Context(), node))
		}
	}
	return shard.ErrUnavailable
}
