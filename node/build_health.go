package node

import (
	"cmp"
	"slices"

	"github.com/carillon-timers/carillon/node/internal/clusterapi"
	"github.com/carillon-timers/carillon/node/internal/health"
	"github.com/carillon-timers/carillon/node/internal/health/history"
	"github.com/carillon-timers/carillon/node/internal/health/overview"
	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/convert"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// buildHealth builds the components that say how this node and the cluster are doing.
func (n *Node) buildHealth() {
	n.buildReadiness()
	n.buildReporter()
	n.auditor = health.NewAuditor(health.AuditorConfig{
		Timeouts:     n.config.Timeouts,
		LeaseTimeout: n.config.LeaseTimeout,
	}, health.AuditorDeps{
		State:     n.state,
		Gather:    n.reports.Gather,
		Gossiping: n.gossip.Peers,
		Replicas:  n.replicas,
		Logger:    n.log,
	})
	n.history = history.New(history.Deps{
		Peers:   n.peers,
		Members: func() []string { return n.state().MemberIDs() },
		Totals:  n.replicas.Totals,
		Now:     n.now,
	})
	n.overview = overview.New(overview.Config{
		Node:        n.config.ID,
		Version:     n.config.Version,
		ClusterName: n.dataDir.Record().ClusterName,
		KnownLevel:  n.knownLevel,
	}, overview.Deps{
		Peers:      n.peers,
		Reports:    n.reports,
		Metadata:   n.metadata,
		Liveness:   n.liveness,
		Gossip:     n.gossip,
		Fence:      n.fence,
		Rebalancer: n.rebalancer,
		CheckReady: n.health.Check,
		Recovering: func() bool { return n.dataDir.Record().Recovery != nil },
		Backups:    n.backupSchedule.Status,
		Now:        n.now,
	})
	n.watcher = overview.NewWatcher(overview.WatcherDeps{
		Status:     n.overview.Status,
		Down:       func() []string { return n.liveness.DownMembers(n.state()) },
		Restoring:  func() bool { return n.state().Restore.Phase != metadata.NoRestore },
		CheckReady: n.health.Check,
		Monotonic:  n.mono,
		Logger:     n.log,
	})
}

func (n *Node) buildReadiness() {
	n.health = health.NewReadiness(n.config.ID, health.ReadinessDeps{
		Metadata:     n.metadata,
		Replicas:     checkedReplicas{n.replicas},
		Fence:        n.fence,
		Membership:   n.membership,
		Liveness:     n.liveness,
		Clock:        n.clock,
		Gossiping:    n.gossip.Peers,
		IsLost:       n.dataDir.IsLost,
		AwaitsTokens: func() bool { return n.config.Auth.Required && !n.auth.Loaded() },
		Stopping:     n.stopping.Load,
		OnChange:     func(ready bool) { n.server.SetServing(ready) }, // the server is built later
		OnFirstReady: func() { close(n.ready) },
		Logger:       n.log,
	})
}

func (n *Node) buildReporter() {
	n.reporter = health.NewReporter(health.ReporterConfig{
		Node:         n.config.ID,
		Boot:         n.boot,
		ZoneRelease:  n.zones.Release(),
		AuthRequired: n.config.Auth.Required,
		JWTIssuer:    n.config.Auth.JWTIssuer,
		TLSStep:      listen.TLS(n.config.TLS).Step(),
	}, health.ReporterDeps{
		Peers:           n.peers,
		State:           n.state,
		Record:          n.dataDir.Record,
		Replicas:        n.replicas,
		Resources:       n.resources,
		Clock:           n.clock,
		CertProblem:     n.ports.CertProblem,
		FarTimerProblem: func() string { return n.farTimers.Status().Problem() },
		AddDeadNodes:    n.rebalancer.FillReport,
		Problems:        n.problems,
		CheckReady:      n.health.Check,
		LogLevel:        n.deps.LogLevel,
		Logger:          n.log,
	})
}

// problems asks the components for those of their problems that belong to no replica.
func (n *Node) problems() []string {
	problems := []string{
		n.fence.SecondCluster(),
		n.fence.DataDirProblem(),
		n.membership.DuplicateProblem(),
		n.backupSchedule.Problem(),
		n.ports.DescriptorProblem(),
		n.capacityProblem(),
	}
	if n.dataDir.LogStats().Damaged {
		problems = append(problems, "its log is damaged, so it cannot reclaim disk space: treat it as a lost disk")
	}
	return slices.Concat(problems, n.liveness.Problems())
}

func (n *Node) capacityProblem() string {
	return health.CapacityProblem(n.shardStatuses, cmp.Or(n.config.MaxPending, shard.DefaultConfig().MaxPending))
}

func (n *Node) newClusterService() *clusterapi.Service {
	return clusterapi.New(clusterapi.Deps{
		Views:       n.overview,
		Rebalancer:  n.rebalancer,
		Backups:     n.backups,
		Finalize:    n.membership.Finalize,
		Forecast:    n.router.Forecast,
		History:     n.history.OfCluster,
		Diagnostics: n.diagnostics,
		Env:         func() convert.Env { return n.server.Env() }, // the server is built later
	})
}

func (n *Node) buildTracer() error {
	var err error
	n.tracer, err = tracing.New(tracing.Config{
		URL:     n.config.Traces,
		ByEnv:   n.config.TracesByEnv,
		Node:    n.config.ID,
		Version: n.config.Version,
		Logger:  n.log,
	})
	return err
}
