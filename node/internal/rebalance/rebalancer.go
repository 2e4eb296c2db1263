package rebalance

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// Config says how eagerly things move.
type Config struct {
	// SettleTime is how long a preferred leader must have been up, and its shard led by another node, before it gets the
	// leadership back. A new node waits twice as long for its first replicas.
	SettleTime time.Duration
	// ReplaceDeadAfter is how long a member may be down before it is replaced. With 0, only an operator replaces it.
	ReplaceDeadAfter time.Duration
}

// Metadata is the cluster's metadata, a *metadata.Store.
type Metadata interface {
	Watch() (*metadata.State, <-chan struct{})
	State() *metadata.State
	Update(ctx context.Context, change func(*metadata.State) error) (*metadata.State, error)
	RunAsLeader(ctx context.Context, task func(context.Context, *metadata.Replica))
}

// Reports asks the nodes about their replicas.
type Reports interface {
	Ask(ctx context.Context, node string) (*logv1.NodeReport, error)
	Gather(ctx context.Context, state *metadata.State) nodereport.Reports
}

// Liveness says which nodes run.
type Liveness interface {
	// Running reports whether a process runs under a node's ID.
	Running(node string) bool
	// Alive reports whether a node runs and is not stopping.
	Alive(node string) bool
	DownMembers(state *metadata.State) []string
}

// Gossip says since when a node's process has been seen.
type Gossip interface {
	Find(node string) (gossip.Peer, bool)
}

// Router brings a command to the leader of a shard, and repeats it until it is answered.
type Router interface {
	ApplyIdempotent(ctx context.Context, shard int, command *raftfsm.Command) (raftfsm.Result, error)
}

// Replicas are this node's replicas.
type Replicas interface {
	// StateAfterRecovery is the state that a recovery from a lost majority still has to commit; nil if there is none.
	StateAfterRecovery(state *metadata.State) *metadata.State
	SendInFlightToNewShard(ctx context.Context, id int, inFlight shard.Outstanding) error
}

// Shard is a replica on this node, a *shard.Shard.
type Shard interface {
	Epoch() uint64
	Holds() bool
	Status() shard.Status
	Transfer(ctx context.Context, to string) error
	Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error)
	Snapshot() (*raftfsm.Snapshot, error)
	Cut(ctx context.Context, cut *raftfsm.Command, half raftfsm.Part) (shard.Outstanding, error)
	ReleaseHalf(half raftfsm.Part)
	SpillsAreBehind() bool
}

// Resources know what memory and disk space the nodes can spare, a *resources.Guard.
type Resources interface {
	// CheckSplit refuses a split that would not fit, with a *shard.OverloadedError.
	CheckSplit() error
	ForShard(id int) shard.Resources
}

// Deps are what a Rebalancer needs from the rest of the node.
type Deps struct {
	Peers     *peerrpc.Peers
	Metadata  Metadata
	Reports   Reports
	Liveness  Liveness
	Gossip    Gossip
	Router    Router
	Replicas  Replicas
	Resources Resources
	// Shard returns this node's replica of a shard, if it is open.
	Shard func(id int) (Shard, bool)
	// CanLead reports whether a node is another one, is staying, and has a clock that is right.
	CanLead func(node string) bool
	// FinishRestore is the leader's part of a restore. It runs in the same loop as the moves, on the latest state.
	FinishRestore func(ctx context.Context, leader *metadata.Replica, state *metadata.State) error
	// Stopping reports whether this node has begun to stop. It then starts nothing new.
	Stopping  func() bool
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Rebalancer is one node's part of the moves.
type Rebalancer struct {
	config Config // set before sharing
	deps   Deps   // set before sharing
	// deadNodes is how it stands with the members that are down. It is nil unless this node replaces them.
	deadNodes atomic.Pointer[[]*logv1.DeadNodeReport]
}

// New returns a Rebalancer.
func New(config Config, deps Deps) *Rebalancer { return &Rebalancer{config: config, deps: deps} }

// Run runs until the context ends.
func (r *Rebalancer) Run(ctx context.Context) error {
	var running sync.WaitGroup
	running.Go(func() { r.deps.Metadata.RunAsLeader(ctx, r.reconcile) })
	running.Go(func() { r.returnLeaderships(ctx) })
	running.Go(func() { r.splitShards(ctx) })
	if r.config.ReplaceDeadAfter > 0 {
		running.Go(func() { r.deps.Metadata.RunAsLeader(ctx, r.replaceDeadNodes) })
	}
	running.Wait()
	return nil
}
