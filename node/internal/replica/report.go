package replica

import (
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
)

// Problem says what keeps the replica from doing its part, or is "", and whether the replica has failed for good.
// A nil replica has not been opened yet.
func (r *Replica) Problem() (reason string, failed bool) {
	if r == nil {
		return nodereport.NotOpen, false
	}
	if failure := r.Failure(); failure != "" {
		return failure, true
	}
	open := r.Shard()
	if open == nil {
		return r.closedReason(), false
	}
	lost := r.m.deps.DataDir.IsLost(r.group)
	hasLeader := open.Leader() != ""
	switch {
	case r.Joining() && (lost || !hasLeader):
		return nodereport.NotCopied, false
	case !hasLeader:
		return nodereport.NoLeader, false
	case lost:
		return nodereport.NotRestored, false
	case !r.CaughtUp():
		return nodereport.NotCaughtUp, false
	}
	return "", false
}

// FillReport adds this node's replicas to its report: the metadata group's, the shards', and the progress of restores.
func (m *Manager) FillReport(report *logv1.NodeReport) {
	report.DirectoryFailed = m.MetadataFailure()
	if metadataReplica := m.deps.Metadata.Replica(); metadataReplica != nil {
		status := metadataReplica.Status()
		report.DirectoryApplied = status.Applied
		report.Directory = &logv1.ReplicaReport{
			Leading: status.Leading,
			Epoch:   status.Epoch,
			Applied: status.Applied,
			Servers: serversToProto(metadataReplica.Servers()),
		}
		if status.Leader == "" || status.Applied == 0 || m.deps.DataDir.IsPossiblyStale(metadata.Group) {
			report.Directory.Waits = nodereport.NotCaughtUp
		}
	}
	m.guard.ReportRestores(report)
	for _, r := range m.All() {
		report.Replicas = append(report.Replicas, r.report())
	}
}

func (r *Replica) report() *logv1.ReplicaReport {
	report := &logv1.ReplicaReport{Shard: r.group}
	switch reason, failed := r.Problem(); {
	case failed:
		report.Failed = reason
	case reason != "":
		report.Waits = reason
	default:
		report.Waits = r.Divergence()
	}
	open := r.Shard()
	if open == nil {
		return report
	}
	status := open.Status()
	report.Servers = serversToProto(open.Servers())
	report.Leader = status.Leader
	report.Leading = status.Leading
	report.Firing = status.Firing
	report.Epoch = status.Epoch
	report.Applied = status.Applied
	report.LastIndex = status.LastIndex
	report.Pending = int64(status.Pending)
	report.Overdue = int64(status.Overdue)
	report.InMemory = int64(status.State.Pending + status.State.Paused + status.State.Dead - status.State.Far.Timers)
	report.OnDisk = int64(status.State.Far.Timers)
	report.DiskBytes = status.State.Far.DiskBytes
	report.StateIndex = status.StateIndex
	report.StateHash = status.Hash
	report.Checkpoint = status.Checkpoint
	report.CheckpointHashes = status.CheckpointHashes
	return report
}

func serversToProto(servers group.Servers) *logv1.Servers {
	return &logv1.Servers{Index: servers.Index, Voters: servers.Voters, Nonvoters: servers.Nonvoters}
}
