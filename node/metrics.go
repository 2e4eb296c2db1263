package node

import (
	"github.com/carillon-timers/carillon/node/internal/health"
	"github.com/carillon-timers/carillon/node/internal/metrics"
)

// Metric describes one of the metrics of a node.
type Metric struct {
	Name, Help string
	Labels     []string
	Histogram  bool
}

// Metrics lists the metrics of a node, except those of the Go runtime and of the process.
func Metrics() []Metric {
	var all []Metric
	for _, description := range metrics.Describe() {
		all = append(all, Metric(description))
	}
	return all
}

// readMetrics reads the figures of all components for one scrape.
func (n *Node) readMetrics() *metrics.Snapshot {
	totals := n.replicas.Totals()
	clockOffset, stepsBack := n.clock.Stats()
	snapshot := &metrics.Snapshot{
		Node:               n.config.ID,
		Version:            n.config.Version,
		Now:                n.now(),
		Zones:              n.zones,
		Cluster:            n.readClusterMetrics(),
		Ready:              n.health.Check() == nil,
		DataDirMissing:     n.fence.DataDirProblem() != "",
		ClockOffset:        clockOffset,
		ClockStepsBack:     stepsBack,
		CertLeft:           n.ports.CertLeft(),
		CertExpiresSoon:    n.ports.CertProblem() != "",
		OpenFilesLow:       n.ports.DescriptorProblem() != "",
		MaxPendingReached:  n.capacityProblem() != "",
		RefusedConnections: n.ports.Refusals(),
		Disk:               n.resources.Disk(),
		Memory:             n.resources.Memory(),
		ShortageRefused:    n.resources.Refused(),
		FarTimers:          n.farTimers.Status(),
		ErasureOverdue:     n.eraser.Overdue(),
		Forwarded:          n.router.Forwarded(),
		Retried:            n.router.Retried(),
		ProposalLatency:    n.router.ProposalLatency(),
		Skips:              &n.skips,
		Notices:            &n.notices,
		Limits:             n.limits.Stats(),
		Unsent:             n.limits.Unsent().Stats(),
		Totals:             totals,
		SlowWrites:         health.SlowWrites(totals, n.config.LeaseTimeout),
		Log:                n.dataDir.LogStats(),
		QueueCounts:        n.meter.Drain(),
		QueueDepths:        n.queues.LocalDepths(""),
		Clients:            n.server.Stats(),
		Peers:              n.mux.Stats(),
		Backups:            n.backupSchedule.Stats(),
		Webhooks:           n.webhooks.Stats(),
	}
	for _, timerLoop := range n.loops {
		snapshot.Loops = append(snapshot.Loops, timerLoop.Stats())
	}
	for _, r := range n.replicas.All() {
		one := metrics.Replica{
			Shard:    r.ID(),
			Open:     r.Shard() != nil,
			Failed:   r.Failure() != "",
			Diverged: r.Divergence() != "",
			Reopened: r.Reopened(),
		}
		one.Status, one.Totals = r.Stats()
		snapshot.Replicas = append(snapshot.Replicas, one)
	}
	return snapshot
}

func (n *Node) readClusterMetrics() metrics.Cluster {
	state, stored := n.state(), n.dataDir.Record()
	cluster := metrics.Cluster{
		ID:             stored.ClusterID,
		Name:           stored.ClusterName,
		Level:          n.clusterView().Level(),
		KnownLevel:     n.knownLevel,
		StoredShards:   n.clusterView().Layout().Count,
		Observed:       n.watcher.Last(),
		Running:        map[string]bool{},
		DuplicateID:    n.membership.DuplicateProblem() != "",
		Members:        len(state.Members),
		Gossiping:      len(n.gossip.Peers()),
		Unreachable:    len(n.liveness.Cuts()),
		ForeignGossip:  n.gossip.Ignored(),
		MapVersion:     state.Version,
		LevelHeld:      n.levelHeld(),
		Restore:        state.Restore.Phase,
		SecondCluster:  n.fence.SecondCluster() != "",
		MetadataFailed: n.replicas.MetadataFailure() != "",
	}
	for _, member := range n.knownMembers() {
		cluster.Running[member] = n.liveness.RunsAsMember(member)
	}
	if metadataReplica := n.metadata.Replica(); metadataReplica != nil {
		cluster.LeadsMetadata = metadataReplica.Holds()
		cluster.MetadataLeader = metadataReplica.Leader()
	}
	return cluster
}
