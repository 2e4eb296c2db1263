package backup

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport"
)

// Config has the time-outs that a backup and a restore depend on.
type Config struct {
	// HoldTimeout bounds how long a shard holds its writes for a backup.
	HoldTimeout time.Duration
	// ClockGuard is how far the clock of a leader may be off.
	ClockGuard time.Duration
}

// Metadata is the cluster's metadata, a *metadata.Store.
type Metadata interface {
	State() *metadata.State
	Latest(ctx context.Context) (*metadata.State, error)
	RequireLevel(level uint32) error
	Update(ctx context.Context, change func(*metadata.State) error) (*metadata.State, error)
	UpdateTenancy(ctx context.Context, change func(*logv1.Tenancy) error) (metadata.Tenancy, error)
}

// Reports finds out who leads the shards, and whether they have timers.
type Reports interface {
	Gather(ctx context.Context, state *metadata.State) nodereport.Reports
}

// Router brings commands to the leaders of the shards, a *router.Router.
type Router interface {
	Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome
	ApplyIdempotent(ctx context.Context, shard int, command *raftfsm.Command) (raftfsm.Result, error)
}

// Shard is a replica on this node, a *shard.Shard.
type Shard interface {
	Hold(limit time.Duration) (snapshot *raftfsm.Snapshot, resume func(context.Context) error, err error)
}

// Deps are what a Service needs from the rest of the node.
type Deps struct {
	Peers    *peerrpc.Peers
	Metadata Metadata
	Reports  Reports
	Router   Router
	// Shard returns this node's replica of a shard, if it is open.
	Shard  func(id int) (Shard, bool)
	Zones  *recur.Zones
	Now    func() time.Time
	Logger *slog.Logger
}

// Service takes and restores backups.
type Service struct {
	config Config // set before sharing
	deps   Deps   // set before sharing

	mu sync.Mutex
	// sources are this node's parts of the backups that are under way, by their IDs. Guarded by mu.
	sources map[string]*source
}

// New returns a Service.
func New(config Config, deps Deps) *Service {
	s := &Service{config: config, deps: deps, sources: map[string]*source{}}
	peerrpc.Backup.Handle(deps.Peers, s.serveStep)
	return s
}
