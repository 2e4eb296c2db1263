package membership

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/disk"
)

const (
	testShards        = 2
	testBootstrapWait = 250 * time.Millisecond
)

// testCluster is processes that gossip sees at once. The proposer's metadata group is real, and has it as its only voter.
type testCluster struct {
	t       *testing.T
	network peerrpctest.Network

	mu        sync.Mutex
	processes map[string]gossip.Peer // by peer address; guarded by mu
	goneAt    map[string]time.Time   // by disk; guarded by mu
	watchers  []loop.Signal          // guarded by mu
}

func runCluster(t *testing.T, test func(t *testing.T, c *testCluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(t, &testCluster{t: t, processes: map[string]gossip.Peer{}, goneAt: map[string]time.Time{}})
	})
}

// change edits what gossip shows.
func (c *testCluster) change(edit func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	edit()
	for _, signal := range c.watchers {
		signal.Notify()
	}
}

// testNode is one process, and the fake of all that its Manager needs.
type testNode struct {
	*Manager
	cluster *testCluster
	joined  chan []string // the founders that JoinMetadataGroup was given
	ended   chan error
	stop    func()
}

// nodeSpec says how a process differs from the usual one.
type nodeSpec struct {
	id, addr, dir string // the address is the ID by default, and the data directory a new one
	domain        string
	expect        int
	level         uint32 // the highest feature level that it knows, if not the newest
	old           bool   // it knows no feature levels
	// vetoBootstrap is the answer of Checks.Bootstrap.
	vetoBootstrap error
}

func (c *testCluster) start(spec nodeSpec) *testNode {
	c.t.Helper()
	if spec.addr == "" {
		spec.addr = spec.id
	}
	if spec.dir == "" {
		spec.dir = c.t.TempDir()
	}
	dir, err := datadir.Open(disk.OS, spec.dir, spec.id)
	if err != nil {
		c.t.Fatal(err)
	}
	self := metadata.Member{
		ID:            spec.id,
		Boot:          time.Now().Format("15:04:05.000"),
		Disk:          dir.Record().DiskUUID,
		Addrs:         metadata.Addrs{Peer: spec.addr},
		FailureDomain: spec.domain,
	}
	if !spec.old {
		self.Level = cmp.Or(spec.level, raftfsm.NewestLevel)
	}
	n := &testNode{cluster: c, joined: make(chan []string, 1), ended: make(chan error, 1)}
	n.Manager = n.newManager(spec, self, dir)
	meta := gossip.Meta{Member: self, Expect: spec.expect, Shards: testShards}
	c.change(func() { c.processes[spec.addr] = gossip.Peer{Meta: meta, Since: time.Now()} })

	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.ended <- n.Run(ctx) })
	n.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		c.change(func() {
			delete(c.processes, spec.addr)
			c.goneAt[self.Disk] = time.Now()
		})
		if err := dir.Close(); err != nil {
			c.t.Error(err)
		}
	})
	c.t.Cleanup(n.stop)
	return n
}

func (n *testNode) newManager(spec nodeSpec, self metadata.Member, dir *datadir.Dir) *Manager {
	peers := n.cluster.network.Node(spec.addr)
	logger := slog.New(slog.DiscardHandler)
	bootstrap := BootstrapConfig{Expect: spec.expect, Wait: testBootstrapWait, Shards: testShards, DefaultReplicas: 3}
	return New(Config{Self: self, Bootstrap: bootstrap}, Deps{
		DataDir:  dir,
		Metadata: metadatatest.NewStore(peers),
		Peers:    peers,
		Reports:  nodereport.New(nodereport.Deps{Peers: peers, Logger: logger}),
		Gossip:   n,
		Liveness: n,
		Replicas: n,
		Checks: Checks{
			Bootstrap: func(string) error { return spec.vetoBootstrap },
			Reachable: func([]string) error { return nil },
			Shards:    func(int) error { return nil },
			NodeID:    func(string) error { return nil },
		},
		Monotonic: time.Now,
		Logger:    logger,
	})
}

// form has the proposer lead the metadata group, and all founders announce the cluster.
func (c *testCluster) form(founders ...*testNode) {
	c.t.Helper()
	proposer := founders[0]
	<-proposer.joined
	metadatatest.Lead(c.t, proposer.deps.Metadata.(*metadata.Store), proposer.self.ID)
	time.Sleep(2 * leaseEvery)
	if !proposer.state().Formed() {
		c.t.Fatal("the leader has not created the cluster at once")
	}
	for _, n := range founders {
		n.AnnounceCluster(proposer.state().ClusterID)
	}
}

func (n *testNode) state() *metadata.State { return n.deps.Metadata.State() }

func (n *testNode) JoinMetadataGroup(founders []string) error {
	n.joined <- founders
	return nil
}

func (n *testNode) Processes() []gossip.Peer {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	return slices.Collect(maps.Values(n.cluster.processes))
}

func (n *testNode) Peers() map[string]gossip.Peer {
	peers := map[string]gossip.Peer{}
	for _, p := range n.Processes() {
		if peers[p.ID].Cluster == "" {
			peers[p.ID] = p
		}
	}
	return peers
}

func (n *testNode) Twin() (gossip.Peer, bool) {
	for _, p := range n.Processes() {
		if p.ID == n.self.ID && p.Peer != n.self.Peer {
			return p, true
		}
	}
	return gossip.Peer{}, false
}

func (n *testNode) Absence(member metadata.Member) time.Duration {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	if n.cluster.processes[member.Peer].Disk == member.Disk {
		return 0
	}
	return time.Since(n.cluster.goneAt[member.Disk])
}

func (n *testNode) OnChange(signal loop.Signal) {
	n.cluster.change(func() { n.cluster.watchers = append(n.cluster.watchers, signal) })
}

func (n *testNode) Update(_ time.Duration, change func(*gossip.Meta)) {
	n.cluster.change(func() {
		p := n.cluster.processes[n.self.Peer]
		change(&p.Meta)
		n.cluster.processes[n.self.Peer] = p
	})
}

func (n *testNode) PeerAddr(node string) (string, bool) {
	p, seen := n.Peers()[node]
	return p.Peer, seen
}

func (n *testNode) MembersBelow(state *metadata.State, level uint32) []string {
	peers := n.Peers()
	return stringset.Filter(state.MemberIDs(), func(id string) bool {
		member := state.Members[id]
		if peers[id].Disk == member.Disk {
			member = peers[id].Member
		}
		return member.Level < level
	})
}

func (n *testNode) StoredPeers() []string {
	return stringset.Without(stringset.Keys(n.deps.DataDir.Record().Members), n.self.ID)
}

func (n *testNode) ConnectedAsMember(node string) bool   { return n.Peers()[node].Cluster != "" }
func (n *testNode) RecoveryPending(*metadata.State) bool { return false }
func (n *testNode) SeedsAsked() bool                     { return true }
func (n *testNode) SeenAs() string                       { return "" }
