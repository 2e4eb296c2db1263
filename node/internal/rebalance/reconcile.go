package rebalance

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

const (
	// stepEvery is how often the leader takes steps while something moves.
	stepEvery = 100 * time.Millisecond
	// idleEvery is how often it looks for something to do while nothing moves. That costs no call to another node.
	idleEvery = 500 * time.Millisecond
	// verifyEvery is how often it asks the nodes all the same, in case a Raft group differs from the placement.
	verifyEvery = 10 * time.Second
)

// reconcile brings the Raft groups to what the metadata says. It runs while this node leads the metadata group.
func (r *Rebalancer) reconcile(ctx context.Context, leader *metadata.Replica) {
	var settled *metadata.State // the last state in which there was nothing to do
	var settledAt time.Time
	for ctx.Err() == nil {
		state, changed := r.deps.Metadata.Watch()
		mayAct := leader.Holds() && state.Level >= metadata.UpdatesLevel && !r.deps.Stopping()
		verifiedLately := state == settled && r.deps.Monotonic().Sub(settledAt) < verifyEvery
		if !mayAct || verifiedLately && r.plan(state, anyShard) == nil {
			loop.Wait(ctx, idleEvery, changed)
			continue
		}
		settled = nil
		busy, err := r.reconcileOnce(ctx, leader, state)
		if err != nil {
			r.deps.Logger.Debug("failed to take a step of a move; retrying", "error", err)
		} else if !busy {
			settled = state
			settledAt = r.deps.Monotonic()
		}
		loop.Sleep(ctx, stepEvery)
	}
}

// reconcileOnce commits a new placement if one is due. Otherwise it takes a step for each group, and commits what has
// been completed.
func (r *Rebalancer) reconcileOnce(ctx context.Context, leader *metadata.Replica, state *metadata.State) (busy bool, err error) {
	views := groupViews(state, r.deps.Reports.Gather(ctx, state))
	// The order matters. The state is confirmed as the latest after the Raft configurations were read, and each step names
	// its configuration. So a leader that has been replaced meanwhile changes nothing.
	if err := leader.Read(ctx); err != nil || r.deps.Metadata.State() != state {
		return true, err
	}
	if next := r.deps.Replicas.StateAfterRecovery(state); next != nil {
		return true, leader.Commit(ctx, next)
	}
	if next := r.plan(state, func(id int) bool { return views[id].leader != "" }); next != nil {
		r.deps.Logger.Info("replica placement changed", "placement", next.Placement, "voters", next.Voters())
		return true, leader.Commit(ctx, next)
	}

	steps := nextSteps(views)
	errs := r.takeSteps(ctx, state, views, steps)
	next := state.Next()
	changed := markFounded(next, views)
	changed = placeNewShard(next, views, r.deps.Liveness.Alive) || changed
	busy = state.Splitting()
	for i, view := range views {
		switch {
		case !steps[i].done() || errs[i] != nil:
			busy = true
		case !view.isShard(): // it comes last, so the shards' moves have been cleared
			changed = removeDeparted(next) || changed
		case state.Moves[i].UnderWay():
			next.Moves[i] = metadata.Move{Founded: true}
			changed = true
		}
	}
	if changed {
		return true, leader.Commit(ctx, next)
	}
	return busy, errors.Join(append(errs, r.deps.FinishRestore(ctx, leader, state))...)
}

// takeSteps has the groups' leaders take their steps concurrently, and returns an error for each group.
//
// A group that looks finished gets the zero step, with which its leader confirms that the reported configuration is
// committed and still current. Only then may a leaving node delete its replica, or a member be removed.
func (r *Rebalancer) takeSteps(ctx context.Context, state *metadata.State, views []groupView, steps []step) []error {
	ctx, cancel := context.WithTimeout(ctx, r.deps.Peers.CommitTimeout())
	defer cancel()
	errs := make([]error, len(views))
	var running sync.WaitGroup
	for i, view := range views {
		next := steps[i]
		atRest := next.done() && view.isShard() && !state.Moves[i].UnderWay()
		if next.waitsFor != "" || atRest {
			continue
		}
		running.Go(func() {
			request := &logv1.Step{Index: view.servers.Index, Change: uint32(next.change), HandOver: next.transfer, Node: next.node}
			_, errs[i] = peerrpc.Reconfigure.CallGroup(ctx, r.deps.Peers, view.leader, view.id, request)
			if errs[i] == nil && !next.done() {
				r.deps.Logger.Info("group reconfigured", "group", datadir.GroupDirName(view.id), "step", next.String())
			}
		})
	}
	running.Wait()
	return errs
}

// anyShard stands for "has a leader" where the nodes have not been asked.
func anyShard(int) bool { return true }

// plan is replan over the hosts that have waited long enough.
func (r *Rebalancer) plan(state *metadata.State, hasLeader func(shard int) bool) *metadata.State {
	down := r.deps.Liveness.DownMembers(state)
	arrived := func(node string) bool {
		wait, present := r.waitForShare(state, node)
		return present && wait <= 0
	}
	return replan(state, hostsOf(state, arrived, down), down, hasLeader)
}

// waitForShare says how much longer a new node waits for its first replicas. Nodes that are started together are then
// planned for together, and no replica moves twice. Nobody waits while a departing node needs a successor.
func (r *Rebalancer) waitForShare(state *metadata.State, node string) (wait time.Duration, present bool) {
	peer, seen := r.deps.Gossip.Find(node)
	if !seen {
		return 0, false
	}
	if !slices.ContainsFunc(stringset.Keys(state.Departures), state.HasReplicas) {
		wait = 2*r.config.SettleTime - r.deps.Monotonic().Sub(peer.Since)
	}
	return wait, !peer.Leaving
}

// ExpectedHosts lists the members that have replicas, or will get some.
func (r *Rebalancer) ExpectedHosts(state *metadata.State) []string {
	isPresent := func(node string) bool {
		_, present := r.waitForShare(state, node)
		return present
	}
	return hostsOf(state, isPresent, r.deps.Liveness.DownMembers(state))
}
