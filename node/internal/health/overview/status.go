package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/carillon-timers/carillon/node/internal/health"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Status sums up the cluster. Unlike the other views, it also answers on a node that knows no cluster yet.
func (v *Viewer) Status(ctx context.Context) *carillonv1.StatusResponse {
	state := v.deps.Metadata.State()
	status := &carillonv1.StatusResponse{
		ClusterId:   state.ClusterID,
		ClusterName: v.config.ClusterName,
		NodeId:      v.config.Node,
		Version:     v.config.Version,
		Shards:      int32(state.ShardCount()),
		Members:     int32(len(state.Members)),
		MapVersion:  int64(state.Version),
		Now:         timestamppb.New(v.deps.Now()),
		Level:       int32(state.Level),
		Backups:     v.deps.Backups(),
	}
	if !state.Formed() {
		status.NotReady = v.notFormed().Error()
		return status
	}
	if state.Level < v.config.KnownLevel {
		status.LevelHeld, status.LevelHeldBackBy = v.whoHoldsLevel(state)
	}
	status.MembersAlive = int32(len(state.Members) - len(v.deps.Liveness.DownMembers(state)))

	reports := v.deps.Reports.Gather(ctx, state)
	status.Storage = &carillonv1.TimerStorage{}
	for _, leader := range nodereport.Leaders(state.ShardCount(), reports) {
		if leader.Replica != nil {
			status.ShardsWithLeader++
		}
		if leader.Replica.GetFiring() {
			status.ShardsFiring++
		}
		status.Pending += leader.Replica.GetPending()
		status.Overdue += leader.Replica.GetOverdue()
		addStorage(status.Storage, leader.Replica)
	}
	status.NotReady = v.whyNotReady(state, reports)
	status.Ready = status.NotReady == ""
	status.Troubles = slices.Concat(
		v.reportedProblems(state, reports),
		v.gossipProblems(state, reports),
		v.askForProblems(ctx, stringset.Keys(reports)),
	)
	status.Moves = v.deps.Rebalancer.Moves(state, reports)
	status.Survives = v.deps.Rebalancer.Survival(state, reports, v.deps.Fence.DataGone())
	if metadataReplica := v.deps.Metadata.Replica(); metadataReplica != nil {
		status.DirectoryLeader = metadataReplica.Leader()
	}
	status.Copies, status.CopiesWhole = v.countReplicas(state, status.Troubles)
	addDeadNodes(status, state, reports)
	status.RestoringLeft = restoringLeft(reports)
	return status
}

// whoHoldsLevel reports whether the feature level is held on purpose, and lists the other members that keep it down.
func (v *Viewer) whoHoldsLevel(state *metadata.State) (held bool, others []string) {
	for _, id := range v.deps.Liveness.MembersBelow(state, v.config.KnownLevel) {
		if process, _ := v.deps.Gossip.Find(id); process.HoldsLevel(state.Level) {
			held = true
		} else {
			others = append(others, id)
		}
	}
	return held, others
}

// countReplicas returns how many replicas the shards should have, and how many are in sync.
func (v *Viewer) countReplicas(state *metadata.State, problems []*problem) (wanted, inSync int32) {
	for _, replicas := range state.Placement {
		wanted += int32(len(replicas))
	}
	inSync = wanted
	for _, p := range problems {
		if p.Shard >= 0 && slices.Contains(state.Placement[p.Shard], p.Node) {
			inSync--
		}
	}
	if state.Level >= metadata.UpdatesLevel { // the rebalancer may have replicas to add that are not placed yet
		perShard := min(state.ReplicationFactor, len(v.deps.Rebalancer.ExpectedHosts(state)))
		wanted = max(wanted, int32(len(state.Placement)*perShard))
	}
	return wanted, inSync
}

// restoringLeft estimates, from its pace so far, how long the slowest node needs to get its lost replicas back. It
// returns nil if there is no pace to go by.
func restoringLeft(reports nodereport.Reports) *durationpb.Duration {
	var longest *durationpb.Duration
	for _, report := range reports {
		if report.Restoring == 0 || report.Restored == 0 {
			continue
		}
		spent := time.Duration(report.RestoringMs) * time.Millisecond
		left := spent * time.Duration(report.Restoring) / time.Duration(report.Restored)
		if longest == nil || left > longest.AsDuration() {
			longest = durationpb.New(left)
		}
	}
	return longest
}

// whyNotReady says why the cluster does not take all writes or fire all timers. It is empty if the cluster does.
func (v *Viewer) whyNotReady(state *metadata.State, reports nodereport.Reports) string {
	if reason := v.deps.Fence.SecondCluster(); reason != "" {
		return reason
	}
	if err := v.deps.Fence.NotDurable(); err != nil {
		return err.Error()
	}
	var notFiring []int
	for id, leader := range nodereport.Leaders(state.ShardCount(), reports) {
		if !leader.Replica.GetFiring() {
			notFiring = append(notFiring, id)
		}
	}
	// During a recovery the lost nodes are still members, but nobody may be told to bring them back.
	if len(notFiring) > 0 && v.deps.Recovering() {
		return fmt.Sprintf("%d of %d shards wait for the recovery to finish; all surviving nodes must be running",
			len(notFiring), state.ShardCount())
	}
	if reason := v.lostMajority(state, reports, notFiring); reason != "" {
		return reason
	}
	if state.Restore.Phase != 0 {
		return state.Restore.Phase.String()
	}
	if len(notFiring) > 0 {
		return fmt.Sprintf("%d of %d shards have no leader that fires", len(notFiring), state.ShardCount())
	}
	return ""
}

// lostMajority explains those of the shards that no election can help. It is empty if there are none.
func (v *Viewer) lostMajority(state *metadata.State, reports nodereport.Reports, shards []int) string {
	stuck := 0
	causes := map[string]string{}
	for _, shard := range shards {
		missing := v.missingVoters(state, reports, shard)
		if 2*len(missing) >= len(state.Placement[shard]) {
			stuck++
			maps.Copy(causes, missing)
		}
	}
	if stuck == 0 {
		return ""
	}
	var named []string
	for _, node := range stringset.Keys(causes) {
		named = append(named, node+" "+causes[node])
	}
	return fmt.Sprintf("%d of %d shards have no majority: %s. Bring these nodes back with their data directories. %s",
		stuck, state.ShardCount(), strings.Join(named, ", "), health.RecoverAdvice)
}

// missingVoters returns the nodes whose replica of a shard cannot vote, each with the reason.
func (v *Viewer) missingVoters(state *metadata.State, reports nodereport.Reports, shard int) map[string]string {
	missing := map[string]string{}
	for _, node := range state.Placement[shard] {
		report := reports[node]
		awaitsData := report.GetRestoring() > 0 && nodereport.ReplicaOf(report, shard).GetApplied() == 0
		switch {
		case v.deps.Liveness.RunsEmpty(node) || awaitsData:
			missing[node] = "has lost its data"
		case report == nil:
			missing[node] = "does not answer"
		}
	}
	return missing
}
