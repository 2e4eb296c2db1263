package health

import (
	"context"
	"log/slog"
	"time"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/shard/histogram"
)

const auditEvery = 10 * time.Second

// AuditorConfig is the configuration of an Auditor.
type AuditorConfig struct {
	// Timeouts is this node's factor for all timeouts (--timeouts).
	Timeouts float64
	// LeaseTimeout is the lease of a leader, with the factor applied.
	LeaseTimeout time.Duration
}

// AuditedReplicas is what an Auditor needs of *replica.Manager.
type AuditedReplicas interface {
	// Compare checks the replicas against the other nodes' reports, and remembers how far those nodes have come.
	Compare(state *metadata.State, reports nodereport.Reports)
	Totals() replica.Totals
}

// AuditorDeps are what an Auditor needs from the rest of the node.
type AuditorDeps struct {
	State     func() *metadata.State
	Gather    func(context.Context, *metadata.State) nodereport.Reports
	Gossiping func() map[string]gossip.Peer
	Replicas  AuditedReplicas
	Logger    *slog.Logger
}

// Auditor periodically compares this node's replicas with those of the other nodes. It also warns of two causes of
// needless elections: log writes that come close to the lease, and nodes with different timeouts.
type Auditor struct {
	config AuditorConfig // set before sharing
	deps   AuditorDeps   // set before sharing

	warnedWrites   uint64             // slow writes that have been logged; touched by Run alone
	warnedTimeouts map[string]float64 // the factor that was last logged, by node; touched by Run alone
}

// NewAuditor returns an Auditor.
func NewAuditor(config AuditorConfig, deps AuditorDeps) *Auditor {
	return &Auditor{config: config, deps: deps, warnedTimeouts: map[string]float64{}}
}

// Run audits until ctx ends.
func (a *Auditor) Run(ctx context.Context) error {
	for {
		loop.Sleep(ctx, auditEvery)
		if ctx.Err() != nil {
			return nil
		}
		a.warnOfSlowWrites()
		a.warnOfOtherTimeouts()
		if state := a.deps.State(); state.Formed() {
			a.deps.Replicas.Compare(state, a.deps.Gather(ctx, state))
		}
	}
}

func (a *Auditor) warnOfSlowWrites() {
	slow := SlowWrites(a.deps.Replicas.Totals(), a.config.LeaseTimeout)
	if slow > a.warnedWrites {
		a.deps.Logger.Warn("slow log writes endanger the leader lease; use a faster disk, or raise --timeouts on all nodes",
			"writes", slow-a.warnedWrites, "lease", a.config.LeaseTimeout)
	}
	a.warnedWrites = slow
}

func (a *Auditor) warnOfOtherTimeouts() {
	for node, peer := range a.deps.Gossiping() {
		theirs := max(peer.Timeouts, 1) // gossip leaves out the default
		if theirs != a.config.Timeouts && theirs != a.warnedTimeouts[node] {
			a.deps.Logger.Warn("another node has a different --timeouts; give all nodes the same value",
				"node", node, "theirs", theirs, "ours", a.config.Timeouts)
			a.warnedTimeouts[node] = theirs
		}
	}
}

// SlowWrites counts the writes of log entries, terms and votes that certainly took longer than half of a lease.
func SlowWrites(totals replica.Totals, lease time.Duration) uint64 {
	var slow uint64
	for _, writes := range []histogram.Snapshot{totals.LogAppends, totals.LogVotes} {
		for bucket, count := range writes.Counts {
			if bucket > 0 && histogram.BucketBound(bucket-1) >= lease.Microseconds()/2 {
				slow += count
			}
		}
	}
	return slow
}
