package metadata

import (
	"fmt"
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const (
	// MaxShards bounds the number of shards.
	MaxShards = 256
	// MaxVoters bounds the voters of the metadata group. Further members are non-voters.
	MaxVoters = 5
	// MinVoters is how many voters it has at least, if there are as many nodes.
	MinVoters = 3
)

// The feature levels that brought something to the metadata.
const (
	// UpdatesLevel brought Store.Update, and with it moves, splits, tokens and namespaces.
	UpdatesLevel = 2
	// RecordsLevel brought the records that namespaces own.
	RecordsLevel = 3
	// deletedNamesLevel brought the list of deleted namespaces.
	deletedNamesLevel = 4
	// DomainsLevel brought the members' failure domains.
	DomainsLevel = 4
)

// State is the replicated metadata. Before the cluster is created it is the zero value.
type State struct {
	ClusterID string
	// Version grows with each change.
	Version uint64
	// Level is the feature level, which says what nodes may write. It never falls.
	Level uint32

	Members map[string]Member
	// Departures are the members that are giving up their replicas.
	Departures map[string]Departure
	// Removed are the former members, each with the number that its next disk would have.
	Removed map[string]uint64

	// Shards is the number of shards at the cluster's creation. Splits have added Splits more, and go on up to SplitTo.
	Shards, Splits, SplitTo int
	// ReplicationFactor is how many replicas a shard is meant to have.
	ReplicationFactor int
	// Placement has the nodes of each shard, the preferred leader first. During a split it includes the new shard.
	Placement [][]string
	// Moves says, by shard, how its Raft group differs from the placement.
	Moves map[int]Move
	// FirstTerms has, by shard, the lowest Raft term in which it may fire. A shard has one if its timers came from a split
	// or a restore, so that their delivery tokens keep growing.
	FirstTerms map[int]uint64

	Tenancy Tenancy
	Restore Restore
	// Recovered names the last recovery from the loss of a majority.
	Recovered string
}

// Member is a node as the metadata knows it. Gossip carries it too, which is why its JSON keys are short.
type Member struct {
	ID string `json:"i"`
	// Boot names one run of the node's process. A later run has a greater one.
	Boot string `json:"b"`
	// Disk is the UUID of the node's data directory.
	Disk    string `json:"d"`
	Version string `json:"v,omitempty"`
	Addrs
	// Level is the highest feature level that the node knows, or the lower one at which it holds the cluster. In a State
	// it is 0 for as long as the State's level is.
	Level uint32 `json:"f,omitempty"`
	// FailureDomain names the nodes that may fail together with this one. In a State it is empty below DomainsLevel.
	FailureDomain string `json:"fd,omitempty"`
	// Voter is true if the node votes in the metadata group.
	Voter bool `json:"-"`
	// DiskNumber counts the disks that the node has had before this one.
	DiskNumber uint64 `json:"-"`
}

// Addrs are a member's addresses, as host:port.
type Addrs struct {
	Client string `json:"c"`
	Peer   string `json:"p"`
	Gossip string `json:"-"` // memberlist carries it by itself
	HTTP   string `json:"h,omitempty"`
}

// StoredAt returns the member without the fields that a feature level has no place for. Older versions would stop at such
// a field, or skip it and differ from the others.
func (m Member) StoredAt(level uint32) Member {
	if level == 0 {
		m.Level = 0
	}
	if level < DomainsLevel {
		m.FailureDomain = ""
	}
	return m
}

// NextDiskNumber is the number that a disk has if this member comes back with it.
func (m Member) NextDiskNumber(disk string) uint64 {
	if disk == m.Disk {
		return m.DiskNumber
	}
	return m.DiskNumber + 1
}

// Departure is how a member gives up its replicas. The numbers are stored.
type Departure uint32

const (
	// Staying is no departure.
	Staying Departure = iota
	// Draining gives up the replicas and stays a member.
	Draining
	// Removing ends the membership once the node has no replica left.
	Removing
	// Replacing is Removing, but the node keeps its replicas until there are enough other nodes.
	Replacing
)

// Move is how the Raft group of a shard differs from its placement.
type Move struct {
	// Joining are nodes of the placement that may have no vote yet. Leaving are other nodes that may still have one.
	Joining, Leaving []string
	// Founded is true if the group has had a leader. A replica that is created from then on must assume that it once had
	// data and lost them. The shard's first move sets it.
	Founded bool
	// Founding is true if a split is creating the group. It gets no timers before it is founded.
	Founding bool
}

// UnderWay reports whether any replica is joining or leaving.
func (m Move) UnderWay() bool { return len(m.Joining)+len(m.Leaving) > 0 }

// Has reports whether a node's replica is joining or leaving.
func (m Move) Has(node string) bool {
	return slices.Contains(m.Joining, node) || slices.Contains(m.Leaving, node)
}

// ValidReplicationFactor allows only odd numbers: an even number survives no more failures than the odd one below it.
func ValidReplicationFactor(n int) bool { return n == 1 || n == 3 || n == 5 }

// Formed reports whether the cluster exists, and this state knows it.
func (s *State) Formed() bool { return s.ClusterID != "" }

// MemberIDs lists the members, sorted.
func (s *State) MemberIDs() []string { return stringset.Keys(s.Members) }

// Voters lists the members that are meant to vote in the metadata group, sorted.
func (s *State) Voters() []string {
	return stringset.Filter(s.MemberIDs(), func(id string) bool { return s.Members[id].Voter })
}

// FailureDomains has the failure domain of each member, which may be empty.
func (s *State) FailureDomains() map[string]string {
	domains := make(map[string]string, len(s.Members))
	for id, member := range s.Members {
		domains[id] = member.FailureDomain
	}
	return domains
}

// ReplicasOf lists the nodes that have a replica of a shard: the preferred leader first, and joining nodes last. It is
// nil for a shard that is not placed.
func (s *State) ReplicasOf(shard int) []string {
	if shard < 0 || shard >= len(s.Placement) {
		return nil
	}
	if m := s.Moves[shard]; m.UnderWay() {
		return slices.Concat(stringset.Minus(s.Placement[shard], m.Joining), m.Leaving, m.Joining)
	}
	return s.Placement[shard]
}

// ShardsOf lists the shards of which a node has a replica, joining and leaving ones included.
func (s *State) ShardsOf(node string) []int {
	var shards []int
	for shard, nodes := range s.Placement {
		if slices.Contains(nodes, node) || s.Moves[shard].Has(node) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// HasReplicas reports whether a member has a replica of a shard, or a vote in the metadata group.
func (s *State) HasReplicas(node string) bool {
	return s.Members[node].Voter || len(s.ShardsOf(node)) > 0
}

// Founders are the first voters of a shard. There are none once it is founded.
func (s *State) Founders(shard int) []string {
	if s.Moves[shard].Founded {
		return nil
	}
	return s.Placement[shard]
}

// ShardCount is the number of shards. It leaves out the one that a split is filling.
func (s *State) ShardCount() int { return s.Shards + s.Splits }

// Splitting reports whether shards are being split.
func (s *State) Splitting() bool { return s.ShardCount() < s.SplitTo }

// Layout says which shard has a timer.
func (s *State) Layout() Layout { return Layout{Initial: s.Shards, Count: s.ShardCount()} }

// CheckIdle refuses while a split or a restore is bringing timers into shards.
func (s *State) CheckIdle() error {
	if s.Splitting() {
		reason := fmt.Sprintf("shards are being split: wait until %d have become %d", s.ShardCount(), s.SplitTo)
		return apierr.InvalidBecause("cluster", apierr.Quote(s.ClusterID), reason)
	}
	if s.Restore.Phase != NoRestore {
		return apierr.InvalidBecause("cluster", apierr.Quote(s.ClusterID), s.Restore.Phase.String())
	}
	return nil
}

// Next returns a copy with the next version. Its maps and its list of shards may be changed. Its Tenancy and the node
// lists in it are still shared, so they may only be replaced.
func (s *State) Next() *State {
	next := *s
	next.Version++
	next.Members = maps.Clone(s.Members)
	next.Departures = maps.Clone(s.Departures)
	next.Removed = maps.Clone(s.Removed)
	next.Placement = slices.Clone(s.Placement)
	next.Moves = maps.Clone(s.Moves)
	next.FirstTerms = maps.Clone(s.FirstTerms)
	return &next
}
