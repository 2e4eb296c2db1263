package clocksync

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
)

// testNode is one of three nodes, whose wall clock can be set.
type testNode struct {
	id        string
	clock     *Clock
	skew      atomic.Int64
	successor atomic.Value // to whom it last gave shard 0
}

var threeNodes = metadatatest.State(1, "n1", "n2", "n3")

func (n *testNode) RunningPeers() []string { return stringset.Without(threeNodes.MemberIDs(), n.id) }
func (n *testNode) StoredPeers() []string  { return n.RunningPeers() }
func (n *testNode) Stays(node string) bool { return node != n.id }

func startNode(t *testing.T, network *peerrpctest.Network, id string) *testNode {
	n := &testNode{id: id}
	n.clock = NewClock(Sources{
		Wall:      func() time.Time { return time.Now().Add(time.Duration(n.skew.Load())) },
		Monotonic: time.Now,
		Suspended: func() time.Duration { return 0 },
	}, testGuard, slog.New(slog.DiscardHandler))
	monitor := New(Config{ElectionTimeout: peerrpctest.ElectionTimeout}, Deps{
		Clock:     n.clock,
		Peers:     network.Node(id),
		Liveness:  n,
		Gossiping: func() map[string]gossip.Peer { return nil },
		TransferLeaderships: func(_ context.Context, pick func(*metadata.State, int) string) {
			n.successor.Store(pick(threeNodes, 0))
		},
	})
	var running sync.WaitGroup
	running.Go(func() {
		if err := monitor.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return n
}

func TestASkewedNodeTransfersItsLeaderships(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var network peerrpctest.Network
		n1 := startNode(t, &network, "n1")
		time.Sleep(time.Minute)
		if n1.clock.Healthy() {
			t.Error("n1 may lead, although no other member has answered")
		}
		n2 := startNode(t, &network, "n2")
		startNode(t, &network, "n3")
		time.Sleep(2 * compareEvery)
		if !n1.clock.Healthy() || n1.successor.Load() != nil {
			t.Error("n1 is not healthy among equal clocks")
		}

		n1.skew.Store(int64(time.Hour))
		n1.clock.Now()
		synctest.Wait() // no time passes: the step itself starts the comparison
		if n1.clock.Healthy() || n1.successor.Load() != "n2" || !n1.clock.Now().Equal(time.Now()) {
			t.Errorf("an hour ahead: healthy %t, successor %v", n1.clock.Healthy(), n1.successor.Load())
		}
		time.Sleep(2 * compareEvery)
		if !n2.clock.Healthy() || n2.clock.Agrees("n1") {
			t.Error("n2 does not know that n1 is the one that is wrong")
		}

		n1.skew.Store(0)
		time.Sleep(2 * compareEvery)
		if !n1.clock.Healthy() {
			t.Error("n1 is not healthy again")
		}
	})
}
