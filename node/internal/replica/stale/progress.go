package stale

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A disk that was set back to a block-level snapshot does not look like a copy. Only the other nodes can tell: each
// remembers how far the others' replicas have come, and a node asks them when it starts.

// recallTimeout is how long a start waits for the other nodes' memory of this one. A node that is down costs no more.
const recallTimeout = 200 * time.Millisecond

// peerProgress is a log index that the replicas of other nodes are known to have reached.
type peerProgress struct {
	mu sync.Mutex
	// byNode is indexed by node ID and group. Guarded by mu; the inner maps are replaced, never modified.
	byNode map[string]map[uint32]uint64
}

func (p *peerProgress) load(stored map[string]map[uint32]uint64) {
	p.byNode = map[string]map[uint32]uint64{}
	maps.Copy(p.byNode, stored)
}

// Recall asks the last known members how far they have seen this node's replicas come. Call it once, at the start.
func (g *Guard) Recall(ctx context.Context) {
	defer close(g.recalled)
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	others := stringset.Without(stringset.Keys(g.deps.DataDir.Record().Members), g.self)
	// Errors are ignored, because a node must be able to start while others are down.
	reports, _ := loop.All(others, func(node string) (*logv1.NodeReport, error) { return g.deps.AskReport(ctx, node) })
	for _, report := range reports {
		for group, index := range report.Seen {
			g.remembered[group] = max(g.remembered[group], index)
		}
	}
}

// ObserveProgress remembers how far the replicas in the other nodes' reports have come.
func (g *Guard) ObserveProgress(reports map[string]*logv1.NodeReport) {
	g.progress.mu.Lock()
	defer g.progress.mu.Unlock()
	for node, report := range reports {
		if node == g.self {
			continue
		}
		reached := map[uint32]uint64{}
		maps.Copy(reached, g.progress.byNode[node])
		reached[metadata.Group] = max(reached[metadata.Group], report.DirectoryApplied)
		for _, replica := range report.Replicas {
			reached[replica.Shard] = max(reached[replica.Shard], replica.Applied)
		}
		g.progress.byNode[node] = reached
	}
}

// ProgressOf returns how far another node's replicas have come, by group. The caller must not modify it.
func (g *Guard) ProgressOf(node string) map[uint32]uint64 {
	g.progress.mu.Lock()
	defer g.progress.mu.Unlock()
	return g.progress.byNode[node]
}

// SaveProgress writes what ObserveProgress has learned to node.json.
func (g *Guard) SaveProgress() error {
	g.progress.mu.Lock()
	progress := maps.Clone(g.progress.byNode)
	g.progress.mu.Unlock()
	return g.deps.DataDir.SavePeerProgress(progress)
}
