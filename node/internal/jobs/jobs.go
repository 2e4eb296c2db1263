package jobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/scan"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport"
)

// Router reaches the leaders of the shards. *router.Router implements it.
type Router interface {
	scan.Shards
	CountWithFirst(ctx context.Context, query raftfsm.ListQuery) (int64, *raftfsm.Record, error)
	ApplyShardBatch(ctx context.Context, shard int, commands []*raftfsm.Command) []transport.Outcome
}

// Quotas counts the timers of namespaces, and keeps them within their quotas.
type Quotas interface {
	// TimersIn counts the timers of a namespace, as far as the nodes answer. It is cheap, but may be stale.
	TimersIn(ctx context.Context, namespace string) int64
	// Reserve reserves quota for new timers, in the order of their IDs, and returns how many fit. The caller calls release
	// once it has sent their commands.
	Reserve(ctx context.Context, namespace string, ids []string) (fit int, release func())
}

// Config is the configuration of a Manager.
type Config struct {
	// CommitTimeout bounds the work on one piece of a job.
	CommitTimeout time.Duration
}

// Metadata is the cluster's metadata, a *metadata.Store. It holds the jobs.
type Metadata interface {
	State() *metadata.State
	Watch() (*metadata.State, <-chan struct{})
	Latest(ctx context.Context) (*metadata.State, error)
	RequireLevel(level uint32) error
	UpdateTenancy(ctx context.Context, change func(*logv1.Tenancy) error) (metadata.Tenancy, error)
	UpdateRecords(ctx context.Context, namespace string, change func(*logv1.Tenancy) error) error
	RunAsLeader(ctx context.Context, task func(context.Context, *metadata.Replica))
}

// Deps are what a Manager needs from the rest of the node.
type Deps struct {
	Metadata  Metadata
	Router    Router
	Quotas    Quotas
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Manager serves carillon.v1.Jobs (service.go), and runs the jobs while this node leads (runner.go).
type Manager struct {
	carillonv1.UnimplementedJobsServer

	// All fields are set before sharing.
	config  Config
	deps    Deps
	scanner *scan.Scanner
}

// New returns a Manager.
func New(config Config, deps Deps) *Manager {
	return &Manager{config: config, deps: deps, scanner: scan.New(deps.Router)}
}

func (m *Manager) nowMillis() int64 { return m.deps.Now().UnixMilli() }

// count counts the timers that a query selects, with short reads.
func (m *Manager) count(ctx context.Context, query raftfsm.ListQuery) (int64, *raftfsm.Record, error) {
	query.Count = true
	query.ScanLimit = pieceScanLimit
	return m.deps.Router.CountWithFirst(ctx, query)
}
