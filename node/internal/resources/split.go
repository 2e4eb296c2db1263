package resources

import (
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// replicasEvery is how often the replicas are measured.
const replicasEvery = time.Second

// measureReplicas notes whether any replica has timers on disk, and what a split would take. One shard is split at a time.
func (g *Guard) measureReplicas() {
	var mostPassing, allLasting int64
	onDisk := false
	for _, replica := range g.deps.Shards() {
		passing, lasting := replica.SplitBytes()
		mostPassing = max(mostPassing, passing)
		allLasting += lasting
		onDisk = onDisk || replica.FarDiskBytes() > 0
	}
	g.splitBytes.Store(mostPassing + allLasting)
	g.onDisk.Store(onDisk)
}

// hasMemoryFor reports whether the node can take so many bytes more without its memory becoming critical.
func (g *Guard) hasMemoryFor(bytes int64) bool {
	status := g.Memory()
	fits := status.Used+bytes < status.Limit.Bytes/100*memory.CriticalPercent
	return status.Limit.Bytes == 0 || status.Level < memory.Critical && fits
}

// CheckSplit refuses a split for which a node with replicas has no capacity, with a *shard.OverloadedError.
func (g *Guard) CheckSplit() error {
	state, peers := g.deps.State(), g.deps.Gossip.Peers()
	for _, id := range stringset.Filter(stringset.Keys(peers), state.HasReplicas) {
		peer := peers[id]
		if peer.NoSplit {
			limit := fmt.Sprintf("node %s has too little free memory for a split (--memory-limit); "+
				"work off its backlog, raise the limit or add nodes", id)
			return &shard.OverloadedError{Limit: limit, RetryAfter: retryAfter}
		}
		lacks := shortage{node: id, disk: peer.DiskLow, memory: peer.Memory}
		if err := lacks.refusal(raftfsm.RestoredTimers); err != nil {
			return err
		}
	}
	return nil
}
