package rebalance

import (
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/group"
)

// maxIncoming is how many shards are copied to one node at a time.
const maxIncoming = 4

// step is what comes next for a Raft group: a change of one server, a leadership transfer, or to wait. The zero step says
// that the group is as it is meant to be.
type step struct {
	change   group.Change
	transfer bool
	node     string
	// waitsFor says why nothing can be done now.
	waitsFor string
}

func (s step) done() bool { return s == step{} }

// String says the step to an operator.
func (s step) String() string {
	switch {
	case s.waitsFor != "":
		return s.waitsFor
	case s.transfer:
		return "the leadership goes to " + s.node
	case s.change == group.Add:
		return s.node + " is added"
	case s.change == group.Promote:
		return s.node + " gets its vote"
	case s.change == group.Demote:
		return s.node + " gives up its vote"
	case s.change == group.Remove:
		return "the replica on " + s.node + " is removed"
	}
	return "the move is recorded as complete"
}

// nextSteps returns a step for each group.
func nextSteps(views []groupView) []step {
	incoming := map[string]int{}
	for _, v := range views {
		if !v.isShard() {
			continue
		}
		for _, node := range v.servers.GetNonvoters() {
			incoming[node]++
		}
	}
	steps := make([]step, len(views))
	for i, v := range views {
		steps[i] = v.nextStep(func(node string) bool { return v.isShard() && incoming[node] >= maxIncoming })
		if steps[i].change == group.Add {
			incoming[steps[i].node]++
		}
	}
	return steps
}

// nextStep adds before it removes. A new replica is a non-voter until it has caught up, and it votes before an old one
// goes, so the group never has fewer complete replicas than it had.
//
// A node that is busy with other shards is added later. Meanwhile the group goes on with the new replicas that it has, or
// groups would each occupy one node while they wait for another.
func (v *groupView) nextStep(busy func(node string) bool) step {
	if v.leader == "" {
		return step{waitsFor: nodereport.NoLeader}
	}
	wanted := slices.Concat(v.wantVoters, v.wantNonvoters)
	if unwanted := stringset.Minus(v.servers.Nonvoters, wanted); len(unwanted) > 0 {
		return step{change: group.Remove, node: unwanted[0]}
	}
	absent := stringset.Minus(wanted, slices.Concat(v.servers.Voters, v.servers.Nonvoters))
	open := stringset.Filter(absent, func(node string) bool { return v.closed[node] == "" })
	for _, node := range open {
		if !busy(node) {
			return step{change: group.Add, node: node}
		}
	}
	if next, found := v.relieveDomain(); found {
		return next
	}
	if missing := stringset.Minus(v.wantVoters, slices.Concat(v.servers.Voters, open)); len(missing) > 0 {
		return v.promoteOneOf(missing)
	}
	if len(open) > 0 {
		return step{waitsFor: open[0] + " gets other shards first"}
	}
	surplus := stringset.Minus(v.servers.Voters, v.wantVoters)
	if len(surplus) == 0 {
		return step{}
	}
	if followers := stringset.Without(surplus, v.leader); len(followers) > 0 {
		return v.retireOneOf(followers)
	}
	// Only the leader is left to go, and a leader does not remove itself.
	if successors := v.healthy(v.wantVoters); len(successors) > 0 {
		return step{transfer: true, node: successors[0]}
	}
	return v.waitFor(v.wantVoters)
}

// relieveDomain retires an old voter as soon as a new one votes in its failure domain. While both vote, the group may not
// survive the loss of that domain, so this does not wait for the group's other new replicas to be copied.
func (v *groupView) relieveDomain() (next step, found bool) {
	voters := v.servers.Voters
	surplus := stringset.Minus(voters, v.wantVoters)
	staying := stringset.Minus(voters, surplus)
	crowding := stringset.Filter(surplus, func(node string) bool { return v.domains.Neighbours(node, staying) > 0 })
	if len(crowding) == 0 || len(voters) <= len(v.wantVoters) || len(v.inSync()) < len(voters) {
		return step{}, false
	}
	node := slices.MaxFunc(crowding, func(a, b string) int {
		return v.domains.Neighbours(a, voters) - v.domains.Neighbours(b, voters)
	})
	if node == v.leader {
		return step{transfer: true, node: staying[0]}, true
	}
	return v.retireOneOf([]string{node}), true
}

func (v *groupView) promoteOneOf(missing []string) step {
	ready := v.healthy(missing)
	if len(ready) == 0 {
		return v.waitFor(missing)
	}
	votersAfter := slices.Concat(v.servers.Voters, ready[:1])
	return v.ifMajorityHealthy(votersAfter, step{change: group.Promote, node: ready[0]})
}

// retireOneOf takes the vote from one of the voters, an unhealthy one first.
func (v *groupView) retireOneOf(voters []string) step {
	next := step{change: group.Remove, node: voters[0]}
	if unhealthy := stringset.Minus(voters, v.healthy(voters)); len(unhealthy) > 0 {
		next.node = unhealthy[0]
	}
	if slices.Contains(v.wantNonvoters, next.node) {
		next.change = group.Demote
	}
	return v.ifMajorityHealthy(stringset.Without(v.servers.Voters, next.node), next)
}

// ifMajorityHealthy returns the step if the group can still commit after it, else it waits.
func (v *groupView) ifMajorityHealthy(votersAfter []string, next step) step {
	if isMajority(v.healthy(votersAfter), votersAfter) {
		return next
	}
	return v.waitFor(votersAfter)
}

func (v *groupView) waitFor(nodes []string) step {
	var reasons []string
	for _, node := range stringset.Minus(nodes, v.healthy(nodes)) {
		reasons = append(reasons, node+" "+v.unhealthy[node])
	}
	return step{waitsFor: strings.Join(reasons, "; ")}
}
