package group

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/transport/peer"
	"github.com/hashicorp/raft"
)

// slowLink connects the replicas by the real transport, and has each snapshot take transferTime.
type slowLink struct {
	// begun counts the transfers, campaigns the elections that were started early.
	begun, campaigns atomic.Int32
}

// transferTime is far beyond all time-outs of a group.
const transferTime = 25 * time.Second

func (l *slowLink) connect(c *cluster) {
	withShortLogs(c)
	network, muxes, deps := memnet.New(), map[string]*peer.Mux{}, c.deps
	c.deps = func(d *Deps) {
		deps(d)
		id := string(d.Transport.LocalAddr())
		if muxes[id] == nil {
			muxes[id] = runMux(c.t, network, id)
		}
		d.Transport = slowTransport{peerTransport: muxes[id].Group(7).(peerTransport), link: l}
	}
}

func runMux(t *testing.T, network *memnet.Network, id string) *peer.Mux {
	mux := peer.New(peer.Config{
		NodeID:    id,
		BootID:    "boot",
		ClusterID: func() string { return "cluster" },
		Resolve:   func(node string) (string, bool) { return node, true },
		Dial:      network.Dialer(id),
		Logger:    slog.New(slog.DiscardHandler),
	})
	listener, err := network.Listen(id)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = mux.Run(t.Context(), listener)
	}()
	t.Cleanup(func() { <-ended })
	return mux
}

type peerTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
	Campaigner
}

type slowTransport struct {
	peerTransport
	link *slowLink
}

func (t slowTransport) Campaign(ctx context.Context) error {
	t.link.campaigns.Add(1)
	return t.peerTransport.Campaign(ctx)
}

func (t slowTransport) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	t.link.begun.Add(1)
	return t.peerTransport.InstallSnapshot(id, to, args, resp, trickle{Reader: data, size: args.Size})
}

// trickle takes transferTime for so many bytes.
type trickle struct {
	io.Reader
	size int64
}

func (t trickle) Read(b []byte) (int, error) {
	n, err := t.Reader.Read(b)
	time.Sleep(transferTime * time.Duration(n) / time.Duration(t.size))
	return n, err
}

// beginTransfer returns when a follower that has missed too much has begun to store the leader's snapshot.
func (c *cluster) beginTransfer(refuse func() error) (leader, follower *node) {
	leader = c.leader()
	follower = c.followerOf(leader)
	follower.stop()
	leader.shelveSparse("far", 1<<20)
	leader.forceSnapshot()
	follower.open()
	follower.library.refuse = refuse
	follower.run()
	poll.Every(100*time.Millisecond).For(time.Minute).Until(c.t, "a transfer begins", follower.group.snapshots.isReceiving)
	return leader, follower
}

// The log is still there afterwards. Meanwhile the follower stands for no election, and takes no snapshot slot from the
// other groups of its node.
func TestLongTransferIsNeededOnce(t *testing.T) {
	t.Parallel()
	var link slowLink
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.beginTransfer(nil)
		epoch := leader.group.Epoch()
		leader.write(300)
		leader.snapshot()
		if follower.group.snapshots.create(t.Context()) {
			t.Error("it has asked Raft for a snapshot")
		}
		follower.group.PeerLost(t.Context(), leader.id)
		if got := link.campaigns.Load(); got > 0 {
			t.Errorf("it stood %d times", got)
		}
		time.Sleep(transferTime)
		c.inStep()
		if got := link.begun.Load(); got != 1 || leader.group.Epoch() != epoch {
			t.Errorf("%d transfers; the epoch went from %d to %d", got, epoch, leader.group.Epoch())
		}
	}, link.connect)
}

// Its entries wait for the follower, and a restart of the leader would only begin the transfer again.
func TestLeaderThatWaitsForATransferIsNotWedged(t *testing.T) {
	t.Parallel()
	var link slowLink
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.beginTransfer(nil)
		c.followerOf(follower).stop()
		if _, err := leader.group.Propose(t.Context(), []string{"late"}); !errors.Is(err, ErrUnknown) {
			t.Errorf("propose: %v", err)
		}
		time.Sleep(transferTime)
		if !strings.HasSuffix(follower.words.text(), "late") || link.begun.Load() != 1 {
			t.Errorf("the follower lacks the entry after %d transfers", link.begun.Load())
		}
	}, link.connect)
}

func TestSnapshotThatHasArrivedIsNotSentAgain(t *testing.T) {
	t.Parallel()
	var link slowLink
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.beginTransfer(func() error { return syscall.EMFILE })
		follower.wg.Wait()
		follower.restart()
		leader.write(1)
		c.inStep()
		if got := link.begun.Load(); got != 1 {
			t.Errorf("%d transfers", got)
		}
	}, link.connect)
}

func TestTransferEndsWhenTheLogIsCutBehindIt(t *testing.T) {
	t.Parallel()
	var link slowLink
	inBubble(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.beginTransfer(nil)
		leader.write(300)
		leader.snapshot()
		leader.group.Compact(Shortage{Local: true})
		time.Sleep(2 * transferTime)
		c.inStep()
		if got := follower.group.Status().Snapshot.Restored; got != 1 || link.begun.Load() != 2 {
			t.Errorf("%d of %d transfers came to their end, want the second alone", got, link.begun.Load())
		}
		for _, n := range []*node{leader, follower} {
			if left := n.inSnapshots(""); len(left) != 1 {
				t.Errorf("%s has %v, want one snapshot", n.id, left)
			}
		}
	}, link.connect)
}

func TestSnapshotThatIsOvertakenByAnInstallIsGivenUp(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		begun, err := (&fsm{r: n.group.replica}).Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		n.group.snapshots.reset(0, attachment{})
		if err := begun.Persist(&raft.DiscardSnapshotSink{}); !errors.Is(err, errSuperseded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestSnapshotThatWaitsForATransferLeavesItsSlot(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, c *cluster) {
		n := c.leader()
		c.propose(strings.Repeat("x", 200<<10))
		n.group.RequestSnapshot()
		time.Sleep(time.Second)
		before := len(n.group.d.SnapshotSlots)
		n.group.snapshots.setReceiving(true)
		if after := len(n.group.d.SnapshotSlots); before != 1 || after != 0 {
			t.Errorf("it had %d slots, and has %d", before, after)
		}
	}, func(c *cluster) { c.config = func(c *Config) { c.SnapshotRate = 64 << 10 } })
}
