package limits

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport"
)

// Config holds the waits of a Limiter.
type Config struct {
	// TimeoutScale multiplies the time that other nodes get to report their usage. It is 1 on a fast network.
	TimeoutScale float64
	// RulesWait is how long a starting node holds all queues while it lacks the rules that it had before.
	RulesWait time.Duration
}

// Metadata is this node's view of the cluster's metadata. *metadata.Store implements it.
type Metadata interface {
	State() *metadata.State
	Watch() (state *metadata.State, changed <-chan struct{})
	AwaitLatest(ctx context.Context)
}

// DataDir remembers the version of the rules for firing across a restart. *datadir.Dir implements it.
type DataDir interface {
	Record() *datadir.Record
	SetRulesVersion(version uint64) error
}

// Liveness lists the members that are running. *liveness.View implements it.
type Liveness interface {
	// RunningMembers includes this node; RunningPeers does not.
	RunningMembers() []string
	RunningPeers() []string
}

// Router brings commands to their shards. *router.Router implements it.
type Router interface {
	Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome
	// ApplyRemaining skips the commands whose outcome has an error already.
	ApplyRemaining(ctx context.Context, commands []*raftfsm.Command, outcomes []transport.Outcome)
	Layout() metadata.Layout
}

// Shard is a replica on this node, leader or not. *shard.Shard implements it.
type Shard interface {
	Usage(namespace string) *logv1.ShardUsage
	UsageOf(namespace, id string) raftfsm.Usage
	QueueUsedAt(namespace, queue string) int64
	// Holds reports whether the replica leads and has its lease, so its table has every change that was answered.
	Holds() bool
}

// LocalShards are the replicas that are open on this node.
type LocalShards interface {
	// Shard returns nil if the shard is not open here.
	Shard(id int) Shard
	All() []Shard
}

// Deps is what a Limiter needs of its node.
type Deps struct {
	Metadata Metadata
	DataDir  DataDir
	Peers    *peerrpc.Peers
	Liveness Liveness
	Router   Router
	Shards   LocalShards
	// Loops are the node's timer loops. A new throttle counts their deliveries in flight.
	Loops []*executor.Loop
	// Ready tells a queue's consumers that a source has timers for them.
	Ready func(executor.Source, executor.Queue)
	// TimeOf is a namespace's time in Unix milliseconds. It differs from Now only under a test clock.
	TimeOf    func(namespace string) int64
	Now       func() time.Time
	Monotonic func() time.Time
	Logger    *slog.Logger
}

// Limiter admits the schedules that reach this node, and limits the deliveries of the shards that it leads.
type Limiter struct {
	// These are set before sharing.
	config    Config
	deps      Deps
	accounts  *accounts
	throttles *throttles
	unsent    *executor.Unsent
	wake      loop.Signal // of the claim loop

	// caughtUp is set once the node has waited for the latest metadata after its start.
	caughtUp atomic.Bool
	// lastRoundLate is true if the last round of claims ran out of time. Touched by the claim loop alone.
	lastRoundLate bool

	refusedTimers, refusedBytes, refusedRate, held atomic.Int64
}

var _ executor.Limiter = (*Limiter)(nil)

// New returns a Limiter, and registers its peer methods.
func New(config Config, deps Deps) *Limiter {
	l := &Limiter{config: config, deps: deps, wake: loop.NewSignal()}
	l.accounts = newAccounts(deps.Monotonic, l.countForQuota)
	l.throttles = &throttles{
		metadata:      deps.Metadata,
		timeOf:        deps.TimeOf,
		monotonic:     deps.Monotonic,
		wantsShare:    l.Wake,
		rulesVersion:  deps.DataDir.Record().RulesVersion,
		rulesDeadline: deps.Monotonic().Add(config.RulesWait),
	}
	l.unsent = executor.NewUnsent(executor.UnsentOptions{
		Ready:  deps.Ready,
		Now:    deps.Now,
		TimeOf: deps.TimeOf,
		Paused: func(queue executor.Queue) bool {
			return !l.caughtUp.Load() || l.Throttle(queue).Paused()
		},
		Deleted: func(namespace string) bool {
			return deps.Metadata.State().Tenancy.Namespaces[namespace].GetDeleting()
		},
		Logger: deps.Logger,
	})
	peerrpc.Usage.Handle(deps.Peers, l.onUsage)
	peerrpc.Demand.Handle(deps.Peers, l.onDemand)
	peerrpc.Claim.Handle(deps.Peers, l.onClaim)
	return l
}

// Run shares the limits with the other nodes until the context ends.
func (l *Limiter) Run(ctx context.Context) error {
	var loops sync.WaitGroup
	loops.Go(func() {
		l.deps.Metadata.AwaitLatest(ctx)
		l.caughtUp.Store(true)
		loop.Every(ctx, demandEvery, func() { l.announceDemand(ctx) })
	})
	loops.Go(func() { l.runClaims(ctx) })
	loops.Wait()
	return nil
}

// Unsent holds the at-most-once timers that are completed and could not be sent. Run reviews them, because a pause or
// a deletion applies to them too.
func (l *Limiter) Unsent() *executor.Unsent { return l.unsent }

// Wake has Run review the unsent timers and claim shares now. It never blocks.
func (l *Limiter) Wake() { l.wake.Notify() }

// RememberRules notes in the data directory whether the next start has rules to wait for, and their version.
func (l *Limiter) RememberRules(state *metadata.State) error {
	stored := l.deps.DataDir.Record().RulesVersion
	version := state.Version
	if !state.Tenancy.GovernsFiring() {
		version = 0
	}
	if version == stored || state.Version < stored {
		return nil
	}
	return l.deps.DataDir.SetRulesVersion(version)
}

// Stats counts what the quotas have done on this node since it started.
type Stats struct {
	// RefusedTimers, RefusedBytes and RefusedRate count schedules, by the quota that refused them.
	RefusedTimers, RefusedBytes, RefusedRate int64
	// Held is how often due timers had to wait for their namespace's delivery rate.
	Held int64
}

// Stats returns the current counts.
func (l *Limiter) Stats() Stats {
	return Stats{
		RefusedTimers: l.refusedTimers.Load(),
		RefusedBytes:  l.refusedBytes.Load(),
		RefusedRate:   l.refusedRate.Load(),
		Held:          l.held.Load(),
	}
}
