package rebalance

import (
	"slices"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/ring"
)

// This file decides where replicas belong. Its functions are pure: the leader commits their results, and any node uses
// them to tell an operator what the cluster is waiting for.

// hostsOf lists the members over which replicas are spread. A member that has replicas counts also while it is down. One
// that has none counts once it has arrived. A member that is being replaced counts for as long as the others are too few,
// or in too few failure domains.
func hostsOf(state *metadata.State, arrived func(node string) bool, down []string) []string {
	staying := stringset.Filter(state.MemberIDs(), func(id string) bool {
		return state.Departures[id] == metadata.Staying && (state.HasReplicas(id) || arrived(id))
	})
	hosts := slices.Clone(staying)
	for _, id := range stringset.Keys(state.Departures) {
		if state.Departures[id] != metadata.Replacing || !state.HasReplicas(id) {
			continue
		}
		tooFew := len(hosts) < state.ReplicationFactor
		if tooFew || widensSpread(state, id, staying) || widensSpread(state, id, stringset.Minus(staying, down)) {
			hosts = append(hosts, id)
		}
	}
	return hosts
}

// widensSpread reports whether, without a node, the others would have to keep more of a shard's replicas in one domain.
func widensSpread(state *metadata.State, node string, others []string) bool {
	domains := ring.Domains(state.FailureDomains())
	with := append(slices.Clone(others), node)
	return domains.Limit(others, state.ReplicationFactor) > domains.Limit(with, state.ReplicationFactor)
}

// anyNode stands for "has arrived" where all members count.
func anyNode(string) bool { return true }

// replan returns the next state, in which each group is spread over the failure domains and the hosts have even shares;
// nil if that is so already. Hosts that are down get new replicas only where the others are too few. A shard that is not
// known to have had a leader stays where it is, because its new replicas would wait for a group that might never be founded.
func replan(state *metadata.State, hosts, down []string, hasLeader func(shard int) bool) *metadata.State {
	if len(hosts) == 0 {
		return nil
	}
	next := state.Next()
	changed := false
	on := ring.Hosts{Nodes: hosts, Down: down, Domains: state.FailureDomains()}
	for id, nodes := range ring.Replan(state.Placement, on, state.ReplicationFactor) {
		before := state.Moves[id]
		if slices.Equal(nodes, state.Placement[id]) || !before.Founded && !hasLeader(id) {
			continue
		}
		voting := stringset.Minus(state.Placement[id], before.Joining)
		next.Placement[id] = nodes
		next.Moves[id] = metadata.Move{
			Joining: stringset.Minus(nodes, voting),
			Leaving: stringset.Minus(state.ReplicasOf(id), nodes),
			Founded: true,
		}
		changed = true
	}
	voters := metadataVoters(state, on)
	for id, member := range state.Members {
		if votes := slices.Contains(voters, id); votes != member.Voter {
			member.Voter = votes
			next.Members[id] = member
			changed = true
		}
	}
	if !changed {
		return nil
	}
	return next
}

// metadataVoters chooses the voters of the metadata group: first the hosts that vote already, then those that run. A host
// that is down gets a vote only if the voters would be too few, because the group waits for it.
//
// The group has fewer voters than it could have if only then it survives the loss of a domain. Of four nodes in three
// domains, three vote: two of four would be no majority.
func metadataVoters(state *metadata.State, hosts ring.Hosts) []string {
	fewest := max(metadata.MinVoters, state.ReplicationFactor)
	newcomers := stringset.Minus(hosts.Nodes, state.Voters())
	voting := stringset.Minus(hosts.Nodes, newcomers)
	runningFirst := func(nodes []string) []string {
		running := stringset.Minus(nodes, hosts.Down)
		return slices.Concat(running, stringset.Minus(nodes, running))
	}
	candidates := runningFirst(voting)
	for _, node := range runningFirst(newcomers) {
		if len(candidates) < fewest || !slices.Contains(hosts.Down, node) {
			candidates = append(candidates, node)
		}
	}
	for size := metadata.MaxVoters; size >= fewest; size-- {
		if hosts.Domains.Protect(candidates, size) {
			return hosts.Domains.Choose(candidates, size)
		}
	}
	return hosts.Domains.Choose(candidates, metadata.MaxVoters)
}

// removeDeparted ends the membership of the nodes that are to go and have no replica left.
func removeDeparted(next *metadata.State) (changed bool) {
	for id, how := range next.Departures {
		if how == metadata.Draining || next.HasReplicas(id) {
			continue
		}
		next.Removed[id] = next.Members[id].DiskNumber + 1
		delete(next.Members, id)
		delete(next.Departures, id)
		changed = true
	}
	return changed
}

// markFounded notes which of the groups that a split has created have elected a leader.
func markFounded(next *metadata.State, views []groupView) (changed bool) {
	for id, move := range next.Moves {
		if move.Founding && views[id].leader != "" {
			next.Moves[id] = metadata.Move{Founded: true}
			changed = true
		}
	}
	return changed
}

// placeNewShard places the next shard of a split, once the one before it is filled and most of its nodes run.
func placeNewShard(next *metadata.State, views []groupView, alive func(node string) bool) (changed bool) {
	child := next.ShardCount()
	parent := views[child-next.Layout().Doubled()]
	if !next.Splitting() || child < len(next.Placement) || parent.leader == "" {
		return false
	}
	down := stringset.Minus(next.MemberIDs(), stringset.Filter(next.MemberIDs(), alive))
	hosts := ring.Hosts{Nodes: hostsOf(next, func(string) bool { return false }, down), Down: down, Domains: next.FailureDomains()}
	nodes := ring.Replan(append(slices.Clone(next.Placement), nil), hosts, next.ReplicationFactor)[child]
	if !isMajority(stringset.Filter(nodes, alive), nodes) {
		return false
	}
	next.Placement = append(next.Placement, nodes)
	next.Moves[child] = metadata.Move{Founding: true}
	next.FirstTerms[child] = parent.epoch + metadata.TermLeap // so that the tokens of the moved timers keep growing
	return true
}

func isMajority(some, all []string) bool { return len(some) > len(all)/2 }
