package rebalance

import (
	"context"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/shard/group"
)

// After a restart or a failover a few nodes lead all shards. The placement spreads the preferred leaders evenly, so each
// leader returns its leadership to the preferred node. A transfer stalls the shard's writes for a moment. It is therefore
// made one at a time, and only to a node that has been up for a while and has caught up.

const (
	leadersEvery    = time.Second            // how often the leaderships are looked at
	transferTimeout = 3 * time.Second        // bounds one transfer
	transferPause   = 200 * time.Millisecond // between two transfers
	transferBackoff = 30 * time.Second       // how long a shard is left alone after a transfer has failed
)

// leadership is what returnLeaderships remembers of a shard.
type leadership struct {
	since    time.Time // when this node was first seen to lead; zero while it does not
	notUntil time.Time // when the next transfer may be tried
}

func (r *Rebalancer) returnLeaderships(ctx context.Context) {
	var leaderships [metadata.MaxShards]leadership
	loop.Every(ctx, leadersEvery, func() {
		state := r.deps.Metadata.State()
		for id := range state.Placement {
			if ctx.Err() != nil || r.deps.Stopping() {
				return
			}
			if r.returnLeadership(ctx, state, id, &leaderships[id]) {
				loop.Sleep(ctx, transferPause)
			}
		}
	})
}

// returnLeadership transfers the leadership of one shard if the time has come, and reports whether it has tried.
func (r *Rebalancer) returnLeadership(ctx context.Context, state *metadata.State, id int, l *leadership) (tried bool) {
	replica, open := r.deps.Shard(id)
	if !open || replica.Epoch() == 0 {
		l.since = time.Time{}
		return false
	}
	now := r.deps.Monotonic()
	if l.since.IsZero() {
		l.since = now
	}
	if state.Moves[id].UnderWay() || state.Splitting() || now.Sub(l.since) < r.config.SettleTime || now.Before(l.notUntil) {
		return false
	}
	preferred := state.ReplicasOf(id)[0]
	peer, seen := r.deps.Gossip.Find(preferred)
	if !r.deps.CanLead(preferred) || !seen || now.Sub(peer.Since) < r.config.SettleTime {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	log := r.deps.Logger.With("shard", id, "to", preferred)
	if err := r.checkCaughtUp(ctx, preferred, id, replica.Status().Applied); err != nil {
		log.Debug("leadership not returned; the preferred leader has not caught up", "error", err)
		return false
	}
	if err := replica.Transfer(ctx, preferred); err != nil {
		l.notUntil = r.deps.Monotonic().Add(transferBackoff)
		log.Warn("failed to return leadership to the preferred leader", "error", err, "retry_after", transferBackoff)
		return true
	}
	log.Info("leadership returned to the preferred leader")
	return true
}

// checkCaughtUp verifies that a node's replica has logged all, and applied nearly all, that this node had applied.
func (r *Rebalancer) checkCaughtUp(ctx context.Context, node string, id int, applied uint64) error {
	// A follower that the majority does not need gets its entries up to DeferLimit late, and then has to flush them.
	loop.Sleep(ctx, 2*group.DefaultConfig().DeferLimit)
	report, err := r.deps.Reports.Ask(ctx, node)
	if err != nil {
		return err
	}
	theirs := nodereport.ReplicaOf(report, id)
	if theirs.GetApplied() == 0 || theirs.Failed != "" || theirs.LastIndex < applied || theirs.Applied+maxLag < applied {
		return fmt.Errorf("it has logged %d and applied %d of %d entries", theirs.GetLastIndex(), theirs.GetApplied(), applied)
	}
	return nil
}
