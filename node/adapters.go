package node

import (
	"context"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/limits"
	"github.com/carillon-timers/carillon/node/internal/liveness"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/node/internal/router"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/hub"
)

// Each component declares the interfaces that it needs. Most are implemented by another component directly. This file
// has adapters for the rest.

// checkedReplicas implements health.Replicas.
type checkedReplicas struct{ *replica.Manager }

func (c checkedReplicas) ShardProblem(id int) (reason string, failed bool) {
	return c.Replica(id).Problem()
}

func (c checkedReplicas) FollowsLeader(node string) bool {
	for _, open := range c.OpenShards() {
		if open.Leader() == node {
			return true
		}
	}
	return false
}

// limitsShards implements limits.LocalShards.
type limitsShards struct{ replicas *replica.Manager }

func (s limitsShards) Shard(id int) limits.Shard {
	if open := s.replicas.Shard(id); open != nil {
		return open
	}
	return nil
}

func (s limitsShards) All() []limits.Shard {
	var all []limits.Shard
	for _, open := range s.replicas.OpenShards() {
		all = append(all, open)
	}
	return all
}

// localQueues implements queues.Local.
type localQueues struct {
	replicas *replica.Manager
	hub      func() *hub.Hub // the client port is built later
}

func (q localQueues) AddDepths(namespace string, depthOf func(executor.Queue) *logv1.QueueDepth) {
	for _, open := range q.replicas.OpenShards() {
		open.Depths(namespace, depthOf)
	}
}

func (q localQueues) Consumers(namespace string) map[string]int {
	return q.hub().Subscribers(namespace)
}

// clusterView implements router.Cluster. After a restart the shards are open before the metadata group has told its
// state again. Until then the view goes by what node.json remembers.
type clusterView struct {
	*liveness.View
	metadata *metadata.Store
	dataDir  *datadir.Dir
}

func (n *Node) clusterView() clusterView {
	return clusterView{View: n.liveness, metadata: n.metadata, dataDir: n.dataDir}
}

func (v clusterView) Layout() metadata.Layout {
	if state := v.metadata.State(); state.Formed() {
		return state.Layout()
	}
	if stored := v.dataDir.Record(); len(stored.Replicas) > 0 {
		return metadata.Layout{Initial: stored.Shards, Count: stored.Shards}
	}
	return metadata.Layout{}
}

func (v clusterView) Level() uint32 { return max(v.metadata.State().Level, v.dataDir.Record().Level) }

func (v clusterView) ReplicasOf(shard int) []string { return v.metadata.State().ReplicasOf(shard) }

// storedMembers implements liveness.Stored.
type storedMembers struct{ dir *datadir.Dir }

func (s storedMembers) MemberIDs() []string { return stringset.Keys(s.dir.Record().Members) }

func (s storedMembers) PeerAddr(node string) string { return s.dir.Record().Members[node].Peer }

// backend implements transport.Backend: the router, with the limits in front of it.
type backend struct {
	*router.Router
	limits *limits.Limiter
}

// Apply puts the quotas in front of the router's Apply.
func (b backend) Apply(ctx context.Context, commands []*raftfsm.Command) []transport.Outcome {
	return b.limits.Apply(ctx, commands)
}

// localShard returns a shard that is open here. Otherwise it returns a nil interface, not a nil pointer in one.
func (n *Node) localShard(id int) router.Shard {
	if open := n.replicas.Shard(id); open != nil {
		return open
	}
	return nil
}

// backlogBefore asks the shard of a timer, if that is open here.
func (n *Node) backlogBefore(timer *raftfsm.Record) int64 {
	layout := n.router.Layout()
	if layout.Count == 0 {
		return 0
	}
	if open := n.replicas.Shard(layout.ShardOf(timer.Namespace, timer.ID)); open != nil {
		return open.BacklogBefore(timer)
	}
	return 0
}

// shardStatuses iterates over the open shards.
func (n *Node) shardStatuses(yield func(int, shard.Status) bool) {
	for id, open := range n.replicas.OpenShards() {
		if !yield(id, open.Status()) {
			return
		}
	}
}

// sizedShard implements resources.Shard.
type sizedShard struct{ *shard.Shard }

func (s sizedShard) FarDiskBytes() int64 { return s.Status().State.Far.DiskBytes }
