package replica

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/replica/recovery"
	"github.com/carillon-timers/carillon/node/internal/replica/stale"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

// Config has a Manager's settings.
type Config struct {
	// Group has the settings that all Raft groups share. The Manager fills in ID, Name, Node and Dir.
	Group group.Config
	// MetadataVoters is how many of the nodes that create the cluster vote in the metadata group.
	MetadataVoters int
	// TransferTimeout bounds TransferLeaderships.
	TransferTimeout time.Duration
}

// Network carries Raft's messages. *peer.Mux implements it.
type Network interface {
	// Group returns a new transport for a Raft group, and closes the one before.
	Group(id uint32) raft.Transport
	// DropFormer closes the connections to a node's retired disks.
	DropFormer(node string)
}

// Liveness says which nodes run. *liveness.View implements it.
type Liveness interface {
	// Alive reports whether a node runs and is not leaving.
	Alive(node string) bool
	// ClientAddr returns where clients reach a node, or "".
	ClientAddr(node string) string
}

// Reports asks a node about its replicas. *nodereport.Collector implements it.
type Reports interface {
	Ask(ctx context.Context, node string) (*logv1.NodeReport, error)
}

// Gossip says which nodes have been discovered. *gossip.Gossip implements it.
type Gossip interface {
	Peers() map[string]gossip.Peer
	SeedsAsked() bool
}

// ShardSetup is what one shard needs from the rest of the node.
type ShardSetup struct {
	// Config and Deps go to shard.Open. The Manager fills in Deps.Deps and Deps.SendInFlight.
	Config shard.Config
	Deps   shard.Deps
	// Closed is called when the shard has run and takes no more calls.
	Closed func()
}

// Metadata is the cluster's metadata, a *metadata.Store. The Manager opens its replica, and follows its placement.
type Metadata interface {
	Open(group.Config, group.Deps) (*metadata.Replica, error)
	Replica() *metadata.Replica
	State() *metadata.State
	Watch() (*metadata.State, <-chan struct{})
	Latest(ctx context.Context) (*metadata.State, error)
}

// Deps are what a Manager needs from the rest of the node.
type Deps struct {
	DataDir  *datadir.Dir
	Metadata Metadata
	Peers    *peerrpc.Peers
	Reports  Reports
	Network  Network
	Liveness Liveness
	Gossip   Gossip

	// SetUpShard is called each time a shard is opened. It has to build its Config on the given one.
	SetUpShard func(common group.Config) (ShardSetup, error)
	// ReleaseShard is called when a shard will not be opened again, and waits until its files are no longer in use.
	ReleaseShard func(id int)
	// MayLead reports whether this node should take over from a leader that is gone.
	MayLead func() bool
	// BeforePlacing is given each state of the metadata that is valid for this disk, before replicas are opened or
	// deleted for it. An error stops the node. AfterPlacing is given the same state afterwards.
	BeforePlacing func(state *metadata.State) error
	AfterPlacing  func(state *metadata.State)

	// Go runs a short, bounded call that nobody waits for.
	Go        func(func())
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Manager opens, supervises, repairs and deletes this node's replicas.
type Manager struct {
	// These are set before sharing.
	config     Config
	deps       Deps
	self       string
	log        *slog.Logger
	guard      *stale.Guard
	recovery   *recovery.Coordinator
	heartbeats *group.Heartbeats
	metadata   *supervisor
	// snapshotSlots lets one shard at a time take a snapshot. turns lets one for each processor read its log at a start.
	snapshotSlots chan struct{}
	turns         *group.Turns

	// shards has the replicas that are placed here, and movedAway the last one of each shard that was deleted, for its
	// totals. Only the placement loop writes them.
	shards    [metadata.MaxShards]atomic.Pointer[Replica]
	movedAway [metadata.MaxShards]atomic.Pointer[Replica]
	// added carries new replicas from the placement loop to RunShards.
	added chan *Replica
	// metadataFounders carries the argument of JoinMetadataGroup to RunMetadata.
	metadataFounders chan []string

	// checkedAt is when CheckCaughtUp last ran, by the wall clock in Unix milliseconds.
	checkedAt atomic.Int64
	// progressSavedAt is touched by Compare alone.
	progressSavedAt time.Time
}

// New returns a Manager, and registers its peer methods.
func New(config Config, deps Deps) *Manager {
	m := &Manager{
		config:           config,
		deps:             deps,
		self:             deps.Peers.Self(),
		log:              deps.Logger,
		snapshotSlots:    make(chan struct{}, 1),
		turns:            group.NewTurns(runtime.GOMAXPROCS(0)),
		added:            make(chan *Replica, metadata.MaxShards),
		metadataFounders: make(chan []string, 1),
		progressSavedAt:  deps.Monotonic(),
	}
	m.metadata = m.newMetadataSupervisor()
	m.heartbeats = m.newHeartbeats()
	m.guard = stale.New(stale.Deps{
		DataDir:       deps.DataDir,
		Metadata:      deps.Metadata,
		Replicas:      localReplicas{m},
		Peers:         deps.Peers,
		AskReport:     deps.Reports.Ask,
		GossipMembers: m.gossipMembers,
		DropFormer:    deps.Network.DropFormer,
		Monotonic:     deps.Monotonic,
		Logger:        deps.Logger,
	})
	m.recovery = recovery.New(recovery.Deps{
		DataDir:       deps.DataDir,
		Peers:         deps.Peers,
		GossipMembers: m.gossipMembers,
		SeedsAsked:    deps.Gossip.SeedsAsked,
		Waiting:       m.metadata.waitsFor.set,
		Now:           deps.Now,
		Logger:        deps.Logger,
	})
	peerrpc.Resigned.Handle(deps.Peers, m.serveResigned)
	peerrpc.SendSnapshot.Handle(deps.Peers, m.serveSnapshot)
	peerrpc.HandOver.Handle(deps.Peers, m.serveInFlight)
	peerrpc.Reconfigure.Handle(deps.Peers, m.serveReconfigure)
	return m
}

// Run follows the placement and runs the other background loops. An error means that the node must stop.
func (m *Manager) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var loops sync.WaitGroup
	var recoveryErr error
	loops.Go(func() { m.guard.Recall(ctx) })
	loops.Go(func() { m.enforceFirstTerms(ctx) })
	loops.Go(func() {
		if err := m.recovery.Decide(ctx); err != nil {
			recoveryErr = fmt.Errorf("decide recovery: %w", err)
			cancel()
		}
	})
	placementErr := m.followPlacement(ctx)
	cancel()
	loops.Wait()
	return errors.Join(recoveryErr, placementErr)
}

// Replica returns this node's replica of a shard, open or not. It is nil if the shard is not placed here.
func (m *Manager) Replica(id int) *Replica {
	if id < 0 || id >= metadata.MaxShards {
		return nil
	}
	return m.shards[id].Load()
}

// All returns this node's replicas of shards, in order.
func (m *Manager) All() []*Replica {
	var all []*Replica
	for id := range m.shards {
		if r := m.shards[id].Load(); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// Shard returns a shard if its replica here is open, else nil. It takes no lock.
func (m *Manager) Shard(id int) *shard.Shard {
	if r := m.Replica(id); r != nil {
		return r.Shard()
	}
	return nil
}

// OpenShards yields the shards that are open here, in order.
func (m *Manager) OpenShards() iter.Seq2[int, *shard.Shard] {
	return func(yield func(int, *shard.Shard) bool) {
		for id := range m.shards {
			if open := m.Shard(id); open != nil && !yield(id, open) {
				return
			}
		}
	}
}

// RecoveryPending reports whether this node takes part in a recovery that a state does not know of yet.
func (m *Manager) RecoveryPending(state *metadata.State) bool { return m.recovery.Pending(state) }

// StateAfterRecovery returns the state that the metadata group's leader has to commit for a pending recovery, else nil.
func (m *Manager) StateAfterRecovery(state *metadata.State) *metadata.State {
	return m.recovery.NextState(state)
}

func (m *Manager) state() *metadata.State { return m.deps.Metadata.State() }

// supervisorOf returns nil if this node has no replica of the group.
func (m *Manager) supervisorOf(id uint32) *supervisor {
	if id == metadata.Group {
		return m.metadata
	}
	if r := m.Replica(int(id)); r != nil {
		return r.supervisor
	}
	return nil
}

// runningGroup returns this node's replica of a group while it runs, else nil.
func (m *Manager) runningGroup(id uint32) raftGroup {
	if s := m.supervisorOf(id); s != nil {
		if running := s.running.Load(); running != nil {
			return *running
		}
	}
	return nil
}

func (m *Manager) gossipMembers() []string {
	peers := m.deps.Gossip.Peers()
	return stringset.Filter(stringset.Keys(peers), func(node string) bool { return peers[node].Cluster != "" })
}

// localReplicas implements stale.Replicas.
type localReplicas struct{ m *Manager }

func (l localReplicas) Stores(id uint32) *group.Stores {
	if s := l.m.supervisorOf(id); s != nil {
		return s.stores.Load()
	}
	return nil
}

func (l localReplicas) RunningVoters(id uint32) (voters []string, running bool) {
	if g := l.m.runningGroup(id); g != nil {
		return g.Voters(), true
	}
	return nil, false
}
