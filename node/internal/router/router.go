package router

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/transport"
)

// Shard is a replica on this node. *shard.Shard implements it.
type Shard interface {
	// Leader is the node that leads, as far as the replica knows; empty if it knows none.
	Leader() string
	Propose(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error)
	Settle(ctx context.Context, commands []*raftfsm.Command) ([]raftfsm.Result, error)
	Get(ctx context.Context, namespace, id string) (raftfsm.Status, error)
	List(ctx context.Context, query raftfsm.ListQuery) (raftfsm.ListPage, error)
	Forecast(ctx context.Context, query raftfsm.ForecastQuery) ([]*raftfsm.ForecastRow, error)
	ExtendLease(ctx context.Context, tokens []raftfsm.Token, leases []int64) ([]int64, error)
}

// Config is the configuration of a Router.
type Config struct {
	// Timeout bounds how long a call that was not applied is retried.
	Timeout time.Duration
}

// Cluster is what this node knows about the others. Any of it may be stale.
type Cluster interface {
	// Layout has no shards before the cluster is formed.
	Layout() metadata.Layout
	// Level is the cluster's feature level.
	Level() uint32
	// ReplicasOf lists the nodes of a shard, the preferred leader first; nil while the placement is not known.
	ReplicasOf(shard int) []string
	// Alive reports whether a node runs and is not leaving.
	Alive(node string) bool
	// ClientAddr is where a node serves clients; empty if that is not known.
	ClientAddr(node string) string
}

// Deps are what a Router needs from the rest of the node.
type Deps struct {
	Peers   *peerrpc.Peers
	Cluster Cluster
	// Local returns this node's replica of a shard; nil if none is open.
	Local func(shard int) Shard
	// CheckWritable refuses commands that a shard could commit and must not.
	CheckWritable func(shard int, commands []*raftfsm.Command) error
	// WaitReason says why a due timer of a shard that this node leads is not delivered; empty if nothing holds it up.
	WaitReason func(raftfsm.Status) string
	Monotonic  func() time.Time
}

// Router is one node's router. It implements transport.Backend.
type Router struct {
	config Config // set before sharing
	deps   Deps   // set before sharing
	self   string // set before sharing

	// reportedShards is the highest number of shards that a shard has told of. After a split it may be ahead of the
	// metadata.
	reportedShards atomic.Int32
	hints          leaderHints
	lists          listPacer

	forwarded       atomic.Int64
	retried         atomic.Int64
	proposalLatency histogram.Histogram
}

var _ transport.Backend = (*Router)(nil)

// New returns a router, and registers the calls that other routers forward to it.
func New(config Config, deps Deps) *Router {
	r := &Router{config: config, deps: deps, self: deps.Peers.Self()}
	r.registerHandlers()
	return r
}

// Forwarded counts the calls that were sent to another node.
func (r *Router) Forwarded() int64 { return r.forwarded.Load() }

// Retried counts the attempts that did not reach a leader.
func (r *Router) Retried() int64 { return r.retried.Load() }

// ProposalLatency is how long the proposals to this node's own replicas took, in microseconds.
func (r *Router) ProposalLatency() histogram.Snapshot { return r.proposalLatency.Snapshot() }
