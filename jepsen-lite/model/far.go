package model

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
	"github.com/carillon-timers/carillon/node"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The model knows nothing of where a timer lies, because that must change no result. The three nodes keep their far timers
// in three ways, and this file checks that their replicas have the same state all the same.

// maxExtraSteps is how many steps a run adds at most while no timer has been to the disk and back.
const maxExtraSteps = 500

// farSettings are the settings of the nodes. The first moves each timer to its disk that is not about to fire, the second
// none, and the third those that exceed a budget of a few timers.
var farSettings = []struct {
	memory, timerMemory int64
	horizon             time.Duration
}{
	{memory: node.FarTimerMemoryNone, timerMemory: 1, horizon: 2 * time.Second},
	{memory: node.FarTimerMemoryOff, horizon: 2 * time.Second},
	{memory: 1 << 10, timerMemory: 8 << 10, horizon: 3 * time.Second},
}

// setFarSettings turns the settings by the seed, so that the node which leads the first shard has each of them in some
// runs.
func (r *run) setFarSettings(nodes []*bubble.Node) {
	for i, n := range nodes {
		settings := farSettings[(r.Seed+uint64(i))%uint64(len(farSettings))]
		n.Config.FarTimerMemory = settings.memory
		n.Config.TimerMemory = settings.timerMemory
		n.Config.FarHorizon = settings.horizon
		n.Config.ScrubEvery = 3 * time.Second
	}
}

// compareReplicas checks that the nodes that are up have the same state in each shard, and that none has had to heal a
// replica.
func (r *run) compareReplicas(ctx context.Context) error {
	// A follower applies an entry when it hears of the next one. These timers are due at once, so they never go to a disk.
	nudge := r.fillerBatch("nudge", 0)
	seen := bubble.Hashes{}
	err := poller.Retry(ctx, func() error {
		nodes := r.cluster.up()
		for _, n := range nodes {
			metrics, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			r.farMoves.Note(metrics)
			if err := seen.Add(n.Name, metrics); err != nil {
				return poll.Final(err)
			}
		}
		agreed := seen.ShardsAgreed(len(nodes))
		if agreed == r.cluster.shards {
			return nil
		}
		if _, _, err := ask(ctx, r, carillonv1.TimersClient.ScheduleBatch, nudge); err != nil {
			return poll.Final(err)
		}
		return fmt.Errorf("the replicas of only %d of %d shards have shown a hash for the same entry", agreed, r.cluster.shards)
	})
	if err != nil {
		return err
	}
	return r.cluster.FindLogged(local.Diverged, local.Damaged)
}

// moveFarTimers takes more steps until a timer has been to a disk and back. Few runs need any.
func (r *run) moveFarTimers(ctx context.Context) error {
	for extra := 0; r.farMoves.Err() != nil; extra++ {
		if extra == maxExtraSteps {
			return r.farMoves.Err()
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
