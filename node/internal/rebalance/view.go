package rebalance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/ring"
)

// maxLag is how many log entries a replica may be behind its leader and still count as caught up.
const maxLag = 256

const (
	lacksMetadata = "has not received the latest metadata"
	noAnswer      = "does not answer"
)

// groupView is a Raft group as it is meant to be, and as the nodes have reported it.
type groupView struct {
	id                        uint32
	wantVoters, wantNonvoters []string
	domains                   ring.Domains

	// leader is empty if no node has reported that it leads. epoch and servers are the leader's word.
	leader  string
	epoch   uint64
	servers *logv1.Servers
	// closed says, by node, why a replica takes no log entries. unhealthy says why it cannot be counted on for a majority,
	// which a closed one never can.
	closed, unhealthy map[string]string
}

// groupViews returns the views of the shards in their order, and last that of the metadata group.
func groupViews(state *metadata.State, reports nodereport.Reports) []groupView {
	var views []groupView
	domains := state.FailureDomains()
	for id, nodes := range state.Placement {
		view := groupView{id: uint32(id), wantVoters: nodes, domains: domains}
		view.read(state.MemberIDs(), reports)
		// A joining node whose metadata is late may still have a replica from an earlier stay. If that were added, the
		// node would delete it, now a replica that counts, on hearing that it had moved away.
		for _, node := range stringset.Minus(state.Moves[id].Joining, view.servers.GetVoters()) {
			if view.closed[node] == "" && reports[node].GetMapFloor() < state.Version {
				view.closed[node] = lacksMetadata
				view.unhealthy[node] = lacksMetadata
			}
		}
		views = append(views, view)
	}
	metadataView := groupView{
		id:            metadata.Group,
		wantVoters:    state.Voters(),
		wantNonvoters: stringset.Minus(state.MemberIDs(), state.Voters()),
		domains:       domains,
	}
	metadataView.read(state.MemberIDs(), reports)
	return append(views, metadataView)
}

func (v *groupView) isShard() bool { return v.id != metadata.Group }

// read fills in what the reports say.
func (v *groupView) read(members []string, reports nodereport.Reports) {
	var leaderApplied uint64
	for _, node := range members {
		if r := v.replicaIn(reports[node]); r.GetLeading() && r.Servers != nil && r.Epoch > v.epoch {
			v.leader = node
			v.epoch = r.Epoch
			v.servers = r.Servers
			leaderApplied = r.Applied
		}
	}
	v.closed = map[string]string{}
	v.unhealthy = map[string]string{}
	for _, node := range slices.Concat(members, v.servers.GetVoters()) {
		switch r := v.replicaIn(reports[node]); {
		case reports[node] == nil:
			v.closed[node] = noAnswer
		case r.GetServers() == nil:
			v.closed[node] = cmp.Or(r.GetFailed(), r.GetWaits(), nodereport.NotOpen)
		case r.Waits != "":
			v.unhealthy[node] = r.Waits
		case r.Applied+maxLag < leaderApplied:
			v.unhealthy[node] = nodereport.NotCaughtUp
		}
	}
	maps.Copy(v.unhealthy, v.closed)
}

func (v *groupView) replicaIn(report *logv1.NodeReport) *logv1.ReplicaReport {
	if v.isShard() {
		return nodereport.ReplicaOf(report, int(v.id))
	}
	return report.GetDirectory()
}

func (v *groupView) healthy(nodes []string) []string {
	return stringset.Filter(nodes, func(node string) bool { return v.unhealthy[node] == "" })
}

// inSync lists the voters that the group can count on. Without a leader there are none.
func (v *groupView) inSync() []string { return v.healthy(v.servers.GetVoters()) }

// hasMajority reports whether some of the voters are enough to commit.
func (v *groupView) hasMajority(voters []string) bool {
	return isMajority(voters, v.servers.GetVoters())
}
