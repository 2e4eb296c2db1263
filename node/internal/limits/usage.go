package limits

import (
	"context"
	"time"

	"github.com/carillon-timers/carillon/node/internal/limits/quota"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// usageTimeout is how long the other nodes may take to report what they keep.
const usageTimeout = 200 * time.Millisecond

// Usage returns what a namespace keeps, by its name; what every namespace keeps if none is named. It lacks the shards
// of which no replica answers in time.
func (l *Limiter) Usage(ctx context.Context, namespace string) map[string]*logv1.NamespaceUsage {
	byNamespace := map[string]*logv1.NamespaceUsage{}
	for _, shard := range l.askShards(ctx, l.deps.Liveness.RunningMembers(), &logv1.UsageQuery{Namespace: namespace}) {
		for _, used := range shard.Namespaces {
			sum := byNamespace[used.Name]
			if sum == nil {
				sum = &logv1.NamespaceUsage{Name: used.Name}
				byNamespace[used.Name] = sum
			}
			sum.Timers += used.Timers
			sum.Bytes += used.Bytes
			sum.AttributeBytes += used.AttributeBytes
		}
	}
	return byNamespace
}

// TimersIn returns how many timers a namespace keeps.
func (l *Limiter) TimersIn(ctx context.Context, namespace string) int64 {
	return l.Usage(ctx, namespace)[namespace].GetTimers()
}

// QuotaUsage returns what counts against a namespace's quotas.
func (l *Limiter) QuotaUsage(ctx context.Context, namespace string) raftfsm.Usage {
	return l.countForQuota(ctx, namespace).Used
}

// countForQuota reads the reservations of the other nodes, and after that the shards: package quota needs this order.
func (l *Limiter) countForQuota(ctx context.Context, namespace string) quota.Count {
	var count quota.Count
	reservations := &logv1.UsageQuery{Namespace: namespace, ReservedOnly: true}
	answers, silent := l.askNodes(ctx, l.deps.Liveness.RunningPeers(), reservations)
	for _, answer := range answers {
		reserved := raftfsm.Usage{Timers: answer.Reserved.GetTimers(), Bytes: answer.Reserved.GetBytes()}
		count.Reserved = count.Reserved.Plus(reserved)
	}

	nodes := stringset.Minus(l.deps.Liveness.RunningMembers(), silent)
	shards := l.askShards(ctx, nodes, &logv1.UsageQuery{Namespace: namespace})
	for _, shard := range shards {
		for _, used := range shard.Namespaces {
			count.Used = count.Used.Plus(raftfsm.Usage{Timers: used.Timers, Bytes: used.Bytes + used.AttributeBytes})
		}
	}
	count.Partial = len(shards) < l.deps.Router.Layout().Count
	return count
}

// existingTimers is what the cluster says about some timer IDs.
type existingTimers struct {
	// byID has the timers that exist, with what each takes of the quotas.
	byID map[string]raftfsm.Usage
	// complete is true if every shard has answered.
	complete bool
}

func (l *Limiter) findTimers(ctx context.Context, namespace string, ids []string) existingTimers {
	shards := l.askShards(ctx, l.deps.Liveness.RunningMembers(), &logv1.UsageQuery{Namespace: namespace, Ids: ids})
	found := existingTimers{
		byID:     map[string]raftfsm.Usage{},
		complete: len(shards) >= l.deps.Router.Layout().Count,
	}
	for _, shard := range shards {
		for id, bytes := range shard.QuotaBytes {
			found.byID[id] = raftfsm.Usage{Timers: 1, Bytes: bytes}
		}
	}
	return found
}

// askShards returns, for each shard, the answer of the replica that has applied most.
func (l *Limiter) askShards(ctx context.Context, nodes []string, query *logv1.UsageQuery) map[uint32]*logv1.ShardUsage {
	answers, _ := l.askNodes(ctx, nodes, query)
	newest := map[uint32]*logv1.ShardUsage{}
	for _, answer := range answers {
		for _, replica := range answer.Shards {
			if replica.Index >= newest[replica.Shard].GetIndex() {
				newest[replica.Shard] = replica
			}
		}
	}
	return newest
}

// askNodes returns the answers that come in time, and the nodes that gave none.
func (l *Limiter) askNodes(
	ctx context.Context, nodes []string, query *logv1.UsageQuery,
) (answers map[string]*logv1.NodeUsage, silent []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(float64(usageTimeout)*l.config.TimeoutScale))
	defer cancel()
	answers, errs := peerrpc.Usage.CallAll(ctx, l.deps.Peers, nodes, query)
	return answers, stringset.Keys(errs)
}

// onUsage reports what this node has reserved, or what its replicas keep.
func (l *Limiter) onUsage(_ context.Context, _ peerrpc.Caller, query *logv1.UsageQuery) (*logv1.NodeUsage, error) {
	if query.ReservedOnly {
		reserved := l.accounts.capacity(query.Namespace).Reserved()
		return &logv1.NodeUsage{Reserved: &logv1.NamespaceUsage{Timers: reserved.Timers, Bytes: reserved.Bytes}}, nil
	}
	idsByShard := map[uint32][]string{}
	if layout := l.deps.Router.Layout(); layout.Count > 0 {
		for _, id := range query.Ids {
			shard := uint32(layout.ShardOf(query.Namespace, id))
			idsByShard[shard] = append(idsByShard[shard], id)
		}
	}
	answer := &logv1.NodeUsage{}
	for _, replica := range l.deps.Shards.All() {
		usage := replica.Usage(query.Namespace)
		usage.QuotaBytes = map[string]int64{}
		for _, id := range idsByShard[usage.Shard] {
			if timer := replica.UsageOf(query.Namespace, id); timer.Timers > 0 {
				usage.QuotaBytes[id] = timer.Bytes
			}
		}
		answer.Shards = append(answer.Shards, usage)
	}
	return answer, nil
}
