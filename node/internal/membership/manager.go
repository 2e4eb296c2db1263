package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

const (
	// callTimeout bounds one round of asking for promises, or one attempt to be admitted.
	callTimeout = 3 * time.Second
	// announceWait bounds how long AnnounceCluster waits for gossip to spread the news.
	announceWait = time.Second
)

// Config says who this node is, and which cluster it may create or join.
type Config struct {
	// Self is this process. Its Level is the feature level to which it lets the cluster rise by itself.
	Self metadata.Member
	// KnownLevel is the highest feature level that it knows. That is above Self.Level if it holds the level.
	KnownLevel uint32
	// Join are the configured seeds. They only appear in messages.
	Join []string
	// PinnedCluster is the only cluster that the node may join. It may be empty.
	PinnedCluster string
	Bootstrap     BootstrapConfig
}

// BootstrapConfig describes the cluster that an empty node helps to create.
type BootstrapConfig struct {
	// Expect is the number of nodes that create the cluster together. With 0, the node only joins.
	Expect int
	// Wait is how long the node first listens for members that still know it.
	Wait   time.Duration
	Shards int
	// Replicas is the replication factor. With 0, the node accepts any, and proposes DefaultReplicas.
	Replicas, DefaultReplicas int
}

// Gossip is what a Manager needs of *gossip.Gossip.
type Gossip interface {
	Peers() map[string]gossip.Peer
	Processes() []gossip.Peer
	Twin() (gossip.Peer, bool)
	Absence(member metadata.Member) time.Duration
	SeedsAsked() bool
	SeenAs() string
	OnChange(signal loop.Signal)
	Update(wait time.Duration, change func(*gossip.Meta))
}

// Liveness is what a Manager needs of *liveness.View.
type Liveness interface {
	PeerAddr(node string) (addr string, known bool)
	StoredPeers() []string
	ConnectedAsMember(node string) bool
	MembersBelow(state *metadata.State, level uint32) []string
}

// Reports is what a Manager needs of *nodereport.Collector.
type Reports interface {
	Ask(ctx context.Context, node string) (*logv1.NodeReport, error)
}

// Replicas is what a Manager needs of this node's Raft replicas.
type Replicas interface {
	// JoinMetadataGroup has the replica of the metadata group opened. It is called once. Only the proposer of a new
	// cluster names founders, who become the group's first configuration.
	JoinMetadataGroup(founders []string) error
	// RecoveryPending reports whether a recovery has yet to remove the lost members from a state.
	RecoveryPending(state *metadata.State) bool
}

// Checks are the rules of other parts of the node that can keep a node out. Each returns nil to agree.
type Checks struct {
	// Bootstrap refuses to help create a cluster. The ID is empty for one that has not been proposed yet.
	Bootstrap func(cluster string) error
	// Reachable refuses if the nodes at some gossip addresses could not reach this one. It may ask a name server.
	Reachable func(others []string) error
	// Shards refuses a cluster with another number of shards than this node was told.
	Shards func(shards int) error
	// NodeID refuses a malformed ID.
	NodeID func(id string) error
}

// Metadata is the cluster's metadata, a *metadata.Store.
type Metadata interface {
	State() *metadata.State
	Replica() *metadata.Replica
	RunAsLeader(ctx context.Context, task func(context.Context, *metadata.Replica))
	Update(ctx context.Context, change func(*metadata.State) error) (*metadata.State, error)
	AwaitSpread(ctx context.Context, state *metadata.State)
}

// Deps are what a Manager needs from the rest of the node.
type Deps struct {
	DataDir   *datadir.Dir
	Metadata  Metadata
	Peers     *peerrpc.Peers
	Reports   Reports
	Gossip    Gossip
	Liveness  Liveness
	Replicas  Replicas
	Checks    Checks
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Manager is this node's part in the membership of its cluster.
type Manager struct {
	// These are set before sharing.
	config Config
	deps   Deps
	self   metadata.Member
	// wakeJoiner is notified by gossip, and when this node has given its promise.
	wakeJoiner loop.Signal

	// waitingFor is why the node belongs to no cluster yet. It is nil before the node has had to wait.
	waitingFor atomic.Pointer[string]
	// addressPending is nil once the members know this node's address.
	addressPending atomic.Pointer[error]

	mu         sync.Mutex
	duplicates map[string]duplicate // by node ID; guarded by mu
}

// New returns a Manager.
func New(config Config, deps Deps) *Manager {
	m := &Manager{
		config:     config,
		deps:       deps,
		self:       config.Self,
		wakeJoiner: loop.NewSignal(),
		duplicates: map[string]duplicate{},
	}
	if m.addressIsNew() {
		m.addressPending.Store(&errAddressNotRecorded)
	}
	deps.Gossip.OnChange(m.wakeJoiner)
	peerrpc.Bootstrap.Handle(deps.Peers, m.serveBootstrap)
	peerrpc.Register.Handle(deps.Peers, m.serveRegister)
	return m
}

// Run runs until the context ends. It fails if the node cannot be a member: the cluster refuses it, or another process has
// its ID.
func (m *Manager) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tasks := []func(context.Context) error{m.joinCluster, m.confirmAddress, m.watchDuplicates, m.lead}
	return loop.Each(len(tasks), func(i int) error {
		err := tasks[i](ctx)
		if err != nil {
			cancel()
		}
		return err
	})
}

// NotJoined explains, for a node that has no replica of the metadata group yet, what it is waiting for.
func (m *Manager) NotJoined() error {
	const text = "does not belong to a cluster yet"
	if reason := m.waitingFor.Load(); reason != nil {
		return errors.New(text + ": " + *reason)
	}
	return errors.New(text)
}

// AnnounceCluster tells gossip that this node is a member of a cluster that exists, so that new nodes ask it to be admitted.
func (m *Manager) AnnounceCluster(cluster string) {
	m.deps.Gossip.Update(announceWait, func(meta *gossip.Meta) {
		meta.Cluster = cluster
		meta.Expect = 0
		meta.Shards = 0
	})
}

// callByAddress calls a node that may not belong to the same cluster yet.
func callByAddress[Request, Response any](
	ctx context.Context, m *Manager, node string, method peerrpc.Method[Request, Response], request Request,
) (response Response, err error) {
	addr, known := m.deps.Liveness.PeerAddr(node)
	if !known {
		return response, fmt.Errorf("%w: the address of %s is not known", shard.ErrUnavailable, node)
	}
	return method.CallAddr(ctx, m.deps.Peers, addr, request)
}

// tooOldError is about a node whose version cannot read what the cluster writes.
func tooOldError(node metadata.Member, clusterLevel uint32) error {
	return fmt.Errorf("%s runs a version that knows feature level %d, the cluster is at %d: start a newer version",
		node.ID, node.Level, clusterLevel)
}
