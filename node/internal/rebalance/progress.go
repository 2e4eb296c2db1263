package rebalance

import (
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// Moves lists what is not yet where it belongs, each with its next step or what it waits for. Any node can tell, because
// it computes the same steps as the leader.
func (r *Rebalancer) Moves(state *metadata.State, reports nodereport.Reports) []*carillonv1.Move {
	if state.Level < metadata.UpdatesLevel {
		return nil
	}
	var moves []*carillonv1.Move
	if state.Splitting() {
		moves = append(moves, splitProgress(state))
	}
	if next := r.plan(state, anyShard); next != nil {
		state = next // the leader is about to commit it
	}
	moves = append(moves, groupMoves(state, reports)...)
	moves = append(moves, r.arrivals(state)...)
	moves = append(moves, departures(state)...)
	if phase := state.Restore.Phase; phase != metadata.NoRestore {
		moves = append(moves, &carillonv1.Move{Shard: nodereport.OfNode, Reason: phase.String()})
	}
	return moves
}

func splitProgress(state *metadata.State) *carillonv1.Move {
	child := state.ShardCount()
	doing := fmt.Sprintf("moves half of its timers to shard %d", child)
	if !state.Moves[child].Founded {
		doing = fmt.Sprintf("waits for a leader of the new shard %d", child)
	}
	return &carillonv1.Move{
		Shard:  int32(child - state.Layout().Doubled()),
		Reason: fmt.Sprintf("%s; %d of %d shards exist", doing, child, state.SplitTo),
	}
}

func groupMoves(state *metadata.State, reports nodereport.Reports) (moves []*carillonv1.Move) {
	views := groupViews(state, reports)
	for i, next := range nextSteps(views) {
		view := views[i]
		move := state.Moves[i]
		switch {
		case view.leader != "" && !move.UnderWay():
			move.Joining = stringset.Minus(view.wantVoters, view.servers.Voters)
			move.Leaving = stringset.Minus(view.servers.Voters, view.wantVoters)
		case !view.isShard(): // without its leader nobody knows which of them still vote
			move.Leaving = stringset.Keys(state.Departures)
		}
		if !move.UnderWay() {
			continue
		}
		shown := &carillonv1.Move{Shard: int32(i), To: move.Joining, From: move.Leaving, Reason: next.String()}
		if !view.isShard() {
			shown.Shard = nodereport.OfMetadataGroup
		}
		moves = append(moves, shown)
	}
	return moves
}

func (r *Rebalancer) arrivals(state *metadata.State) (moves []*carillonv1.Move) {
	for _, node := range r.ExpectedHosts(state) {
		wait, _ := r.waitForShare(state, node)
		if wait > 0 && !state.HasReplicas(node) {
			reason := fmt.Sprintf("is new, and gets its share in %d s", wait/time.Second+1)
			moves = append(moves, &carillonv1.Move{Shard: nodereport.OfNode, To: []string{node}, Reason: reason})
		}
	}
	return moves
}

func departures(state *metadata.State) (moves []*carillonv1.Move) {
	placed := slices.Concat(state.Placement...)
	for _, node := range stringset.Keys(state.Departures) {
		move := &carillonv1.Move{Shard: nodereport.OfNode, From: []string{node}}
		switch {
		case state.Members[node].Voter || slices.Contains(placed, node):
			move.Reason = "waits for a node to take its place: " + successorAdvice(state, node)
		case state.Departures[node] != metadata.Draining:
			move.Reason = "leaves the cluster when its replicas have moved"
		default:
			continue
		}
		moves = append(moves, move)
	}
	return moves
}

// successorAdvice says how to give a node a successor.
func successorAdvice(state *metadata.State, node string) string {
	if domain := state.Members[node].FailureDomain; domain != "" {
		return fmt.Sprintf("start one with --join, in the failure domain %s or in a new one", domain)
	}
	return "start one with --join"
}
