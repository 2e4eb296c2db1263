package model

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The model knows nothing of where a timer lies, because that must change no result. The three nodes keep their far timers
// in three ways, and this file checks that their replicas have the same state all the same.

// maxExtraSteps is how many steps a run adds at most while no timer has been to the disk and back.
const maxExtraSteps = 500

// tiers are the settings of the nodes. The first moves each far timer to its disk at once, the second none, and the third
// those that exceed a budget of a few timers.
var tiers = []local.FarTimers{
	{Memory: "0", Horizon: 2 * time.Second, ScrubEvery: 3 * time.Second},
	{Memory: "off", Horizon: 2 * time.Second, ScrubEvery: 3 * time.Second},
	{Memory: "1KiB", Horizon: 3 * time.Second, ScrubEvery: 3 * time.Second},
}

// tiersFor turns the settings, so that the node which leads the first shard has each of them in some runs.
func tiersFor(seed uint64) []local.FarTimers {
	first := seed % uint64(len(tiers))
	return slices.Concat(tiers[first:], tiers[:first])
}

// drawsFar says with a probability that a timer is due just beyond the horizon: it goes to the disk and comes back during
// the run. A binary without far timers gets none, so that its seeds keep their steps.
func (r *run) drawsFar(p float64) bool { return r.tiered && r.chance(p) }

// position is an entry in the log of a shard, which is named by its labels.
type position struct {
	shard string
	index float64
}

// hashes are the state hashes that the nodes have shown, by position and node.
type hashes map[position]map[string]float64

// add fails if another node has shown another hash at the same position.
func (h hashes) add(node string, metrics local.Metrics) error {
	for shard, index := range metrics["carillon_shard_state_index"] {
		at := position{shard: shard, index: index}
		hash := metrics["carillon_shard_state_hash"][shard]
		for other, theirs := range h[at] {
			if theirs != hash {
				return fmt.Errorf("after entry %.0f of %s, the state hash of %s is %x and that of %s is %x",
					index, shard, node, uint64(hash), other, uint64(theirs))
			}
		}
		if h[at] == nil {
			h[at] = map[string]float64{}
		}
		h[at][node] = hash
	}
	return nil
}

// shardsAgreed counts the shards for which so many nodes have shown the same position.
func (h hashes) shardsAgreed(nodes int) int {
	shards := map[string]bool{}
	for at, byNode := range h {
		if len(byNode) == nodes {
			shards[at.shard] = true
		}
	}
	return len(shards)
}

// compareReplicas checks that the nodes that are up have the same state in each shard, and that none has had to heal a replica.
func (r *run) compareReplicas(ctx context.Context) error {
	if !r.tiered {
		return nil
	}
	// A follower applies an entry when it hears of the next one. These timers are due at once, so they never go to a disk.
	nudge := r.fillerBatch("nudge", 0)
	seen := hashes{}
	err := eventually(ctx, func() error {
		nodes := r.cluster.up()
		for _, node := range nodes {
			metrics, err := node.Metrics(ctx)
			if err != nil {
				return err
			}
			r.tierUse.Note(metrics)
			if err := seen.add(node.Name, metrics); err != nil {
				return final(err)
			}
		}
		agreed := seen.shardsAgreed(len(nodes))
		if agreed == r.cluster.shards {
			return nil
		}
		if _, _, err := ask(ctx, r, carillonv1.TimersClient.ScheduleBatch, nudge); err != nil {
			return final(err)
		}
		return fmt.Errorf("the replicas of only %d of %d shards have shown a hash for the same entry", agreed, r.cluster.shards)
	})
	if err != nil {
		return err
	}
	return r.cluster.FindLogged(local.Diverged, local.Damaged)
}

// useTiers takes more steps until a timer has been to a disk and back. Few runs need any.
func (r *run) useTiers(ctx context.Context) error {
	for extra := 0; r.tiered && r.tierUse.Err() != nil; extra++ {
		if extra == maxExtraSteps {
			return r.tierUse.Err()
		}
		if err := r.cluster.startAll(ctx); err != nil {
			return err
		}
		if err := r.take(ctx, r.Steps+1, r.drawStep(), r.tenants[0]); err != nil {
			return err
		}
		if err := r.compareReplicas(ctx); err != nil {
			return err
		}
	}
	return nil
}
