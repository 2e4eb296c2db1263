package recovery

import (
	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/group"
)

// chooseSoleVoter returns the survivor with the most advanced log of a group, or the first survivor if none has a
// replica. It returns "" if the group still has a majority and needs no help.
func chooseSoleVoter(plan *datadir.Recovery, id uint32) (node string, furthest group.LogPosition) {
	node = plan.Keep[0]
	for _, survivor := range plan.Keep {
		position := plan.Inventories[survivor].Groups[id].LogPosition
		if !furthest.Reaches(position) {
			node = survivor
		}
		furthest = furthest.Join(position)
	}
	voters := plan.Inventories[node].Groups[id].Voters
	canVote := 0
	for _, voter := range voters {
		if replica, survives := plan.Inventories[voter].Groups[id]; survives && !replica.PossiblyStale {
			canVote++
		}
	}
	if canVote > len(voters)/2 {
		return "", furthest
	}
	return node, furthest
}

// stateAfter returns the state in which the lost nodes are being removed, and each shard without a surviving replica
// has a new, empty one. disks is Record.Disks, in which the decision has retired the lost nodes' last disks.
func stateAfter(state *metadata.State, plan *datadir.Recovery, disks map[string]uint64) *metadata.State {
	next := state.Next()
	next.Recovered = plan.ID()
	clear(next.Departures)
	for _, node := range stringset.Minus(state.MemberIDs(), plan.Keep) {
		member := next.Members[node]
		// The surviving replica of the metadata group may not know of the node's last disk.
		member.DiskNumber = max(member.DiskNumber+1, disks[node]) - 1
		next.Members[node] = member
		next.Departures[node] = metadata.Removing
	}
	for shard := range state.Placement {
		voter, furthest := chooseSoleVoter(plan, uint32(shard))
		if furthest.LastIndex > 0 {
			continue
		}
		next.Placement[shard] = []string{voter}
		next.Moves[shard] = metadata.Move{
			Joining: []string{voter},
			Leaving: stringset.Without(state.ReplicasOf(shard), voter),
			Founded: true,
		}
	}
	return next
}
