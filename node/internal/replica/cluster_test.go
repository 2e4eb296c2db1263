package replica

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/group"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is Managers with real Raft groups and data directories, on an in-memory network. It runs in synctest.
type cluster struct {
	// clockUnjudgedFor is for how long a node may not lead after its start.
	clockUnjudgedFor time.Duration

	t     *testing.T
	ids   []string
	paths map[string]string
	nodes map[string]*testNode
	calls peerrpctest.Network

	mu         sync.Mutex
	transports map[uint32]map[string]*raft.InmemTransport // by group and node; guarded by mu
}

type testNode struct {
	*Manager
	// clockJump is added to the node's wall clock.
	clockJump atomic.Int64
	// held has the shards that were set up and are not released yet.
	held sync.Map
	stop func()
}

// newCluster creates a cluster in which every node has every shard, and returns when its first state is committed.
func newCluster(t *testing.T, shards int, ids ...string) *cluster {
	c := &cluster{
		t:          t,
		ids:        ids,
		paths:      map[string]string{},
		nodes:      map[string]*testNode{},
		transports: map[uint32]map[string]*raft.InmemTransport{},
	}
	state := metadatatest.State(shards, ids...)
	for _, id := range ids {
		c.paths[id] = t.TempDir()
		dir, err := datadir.Open(disk.OS, c.paths[id], id)
		must(t, err)
		must(t, dir.JoinCluster(datadir.Cluster{ID: state.ClusterID, Shards: shards, Level: state.Level}))
		member := state.Members[id]
		member.Disk = dir.Record().DiskUUID
		state.Members[id] = member
		must(t, dir.Close())
	}
	t.Cleanup(func() {
		for id := range c.nodes {
			c.stop(id)
		}
	})
	first := c.startAs(ids[0], ids)
	for _, id := range ids[1:] {
		c.start(id)
	}
	c.await("the metadata group has a leader", func() bool {
		metadataReplica := first.deps.Metadata.Replica()
		return metadataReplica != nil && metadataReplica.Holds()
	})
	must(t, first.deps.Metadata.Replica().Commit(t.Context(), state))
	return c
}

func (c *cluster) start(id string) *testNode { return c.startAs(id, nil) }

func (c *cluster) startAs(id string, founders []string) *testNode {
	dir, err := datadir.Open(disk.OS, c.paths[id], id)
	must(c.t, err)
	must(c.t, dir.OpenLog(datadir.LogConfig{Store: datadir.LogStoreBolt}, quiet))
	var running sync.WaitGroup
	timerLoop := executor.NewLoop(executor.LoopOptions{Sleeper: executor.NewTimerSleeper(), Logger: quiet})
	peers := c.calls.Node(id)
	n, clockJudged := &testNode{}, time.Now().Add(c.clockUnjudgedFor)
	n.Manager = New(Config{Group: group.DefaultConfig(), MetadataVoters: 5, TransferTimeout: time.Second}, Deps{
		DataDir:  dir,
		Metadata: metadatatest.NewStore(peers),
		Peers:    peers,
		Reports:  nodereport.New(nodereport.Deps{Peers: peers, Running: surroundings{}.Alive, Logger: quiet}),
		Network:  network{c: c, node: id},
		Liveness: surroundings{},
		Gossip:   surroundings{},
		SetUpShard: func(common group.Config) (ShardSetup, error) {
			n.held.Store(int(common.ID), nil)
			config := shard.DefaultConfig()
			config.Config = common
			deps := shard.Deps{Loop: timerLoop, Deliverer: surroundings{}}
			return ShardSetup{Config: config, Deps: deps, Closed: func() {}}, nil
		},
		ReleaseShard:  func(id int) { n.held.Delete(id) },
		MayLead:       func() bool { return !time.Now().Before(clockJudged) },
		BeforePlacing: func(*metadata.State) error { return nil },
		AfterPlacing:  func(*metadata.State) {},
		Go:            running.Go,
		Now:           func() time.Time { return time.Now().Add(time.Duration(n.clockJump.Load())) },
		Monotonic:     time.Now,
		Logger:        quiet,
	})
	peerrpc.Report.Handle(peers, func(_ context.Context, from peerrpc.Caller, _ peerrpc.None) (*logv1.NodeReport, error) {
		report := &logv1.NodeReport{Seen: n.ProgressOf(from.Node)}
		n.FillReport(report)
		return report, nil
	})
	must(c.t, n.JoinMetadataGroup(founders))
	ctx, cancel := context.WithCancel(context.Background())
	for _, run := range []func(context.Context) error{n.Run, n.RunShards, n.RunMetadata, n.RunHeartbeats, timerLoop.Run} {
		running.Go(func() {
			if err := run(ctx); err != nil && !errors.Is(err, context.Canceled) {
				c.t.Errorf("%s: %v", id, err)
			}
		})
	}
	n.stop = func() {
		cancel()
		running.Wait()
		for unreleased := range n.held.Range {
			c.t.Errorf("%s has stopped, and shard %d was not released", id, unreleased)
		}
		must(c.t, dir.Close())
	}
	c.nodes[id] = n
	return n
}

func (c *cluster) stop(id string) {
	c.nodes[id].stop()
	delete(c.nodes, id)
}

// await checks the nodes, as their readiness loops would, until a condition holds.
func (c *cluster) await(what string, holds func() bool) {
	c.t.Helper()
	poll.Every(10*time.Millisecond).For(time.Minute).Until(c.t, what, func() bool {
		if holds() {
			return true
		}
		for _, n := range c.nodes {
			n.CheckCaughtUp(c.t.Context())
		}
		return false
	})
}

// awaitReady waits until no running node's replica of shard 0 has a problem.
func (c *cluster) awaitReady() {
	c.t.Helper()
	for id, n := range c.nodes {
		c.await(id+" is ready", func() bool { return n.problem() == "" })
	}
}

func (n *testNode) problem() string {
	reason, _ := n.Replica(0).Problem()
	return reason
}

// leader returns the running node that leads shard 0, or "".
func (c *cluster) leader() string {
	for id, n := range c.nodes {
		if open := n.Shard(0); open != nil && open.Holds() {
			return id
		}
	}
	return ""
}

// surroundings is a node's view in which all nodes are alive, gossip knows none, and nobody takes deliveries.
type surroundings struct{}

func (surroundings) Alive(string) bool                     { return true }
func (surroundings) ClientAddr(string) string              { return "" }
func (surroundings) Peers() map[string]gossip.Peer         { return nil }
func (surroundings) SeedsAsked() bool                      { return true }
func (surroundings) Ready(executor.Source, executor.Queue) {}

type network struct {
	c    *cluster
	node string
}

func (network) DropFormer(string) {}

func (n network) Group(id uint32) raft.Transport {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	_, own := raft.NewInmemTransportWithTimeout(raft.ServerAddress(n.node), 100*time.Millisecond)
	if n.c.transports[id] == nil {
		n.c.transports[id] = map[string]*raft.InmemTransport{}
	}
	n.c.transports[id][n.node] = own
	for node, other := range n.c.transports[id] {
		own.Connect(raft.ServerAddress(node), other)
		other.Connect(own.LocalAddr(), own)
	}
	return transport{own}
}

// transport adds what the transport of package peer has. That package tests Floor.
type transport struct{ *raft.InmemTransport }

func (transport) Floor(_, _ uint64) {}

func (t transport) Campaign(context.Context) error {
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	return t.TimeoutNow("", t.LocalAddr(), request, &raft.TimeoutNowResponse{})
}

// AppendEntriesPipeline is refused: the in-memory pipeline waits under a mutex, which keeps synctest's clock still.
func (transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}
