package metadata

import (
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// StateFromProto reads a state as it is stored and sent.
func StateFromProto(p *logv1.DirectoryState) *State {
	s := &State{
		ClusterID:         p.ClusterId,
		Version:           p.Version,
		Level:             p.Level,
		Members:           make(map[string]Member, len(p.Members)),
		Departures:        numbersFromProto[Departure](p.Farewells),
		Removed:           numbersFromProto[uint64](p.Removed),
		Shards:            int(p.Shards),
		Splits:            int(p.Splits),
		SplitTo:           int(p.SplitTo),
		ReplicationFactor: int(p.Replicas),
		Moves:             map[int]Move{},
		FirstTerms:        map[int]uint64{},
		Tenancy:           NewTenancy(p.Tenancy),
		Restore:           Restore{Attempt: p.RestoreCopy, Phase: RestorePhase(p.RestorePhase)},
		Recovered:         p.Recovered,
	}
	for _, m := range p.Members {
		s.Members[m.NodeId] = MemberFromProto(m)
	}
	for shard, r := range p.Placement {
		s.Placement = append(s.Placement, r.Nodes)
		if r.FirstTerm > 0 {
			s.FirstTerms[shard] = r.FirstTerm
		}
		if r.Founded || r.Founding {
			s.Moves[shard] = Move{Joining: r.Joining, Leaving: r.Leaving, Founded: r.Founded, Founding: r.Founding}
		}
	}
	return s
}

// Proto returns the state as it is stored and sent. Its lists have a fixed order, so equal states give equal bytes.
func (s *State) Proto() *logv1.DirectoryState {
	p := &logv1.DirectoryState{
		ClusterId:    s.ClusterID,
		Version:      s.Version,
		Level:        s.Level,
		Farewells:    numbersToProto(s.Departures),
		Removed:      numbersToProto(s.Removed),
		Shards:       uint32(s.Shards),
		Splits:       uint32(s.Splits),
		SplitTo:      uint32(s.SplitTo),
		Replicas:     uint32(s.ReplicationFactor),
		Tenancy:      s.Tenancy.Stored,
		RestoreCopy:  s.Restore.Attempt,
		RestorePhase: uint32(s.Restore.Phase),
		Recovered:    s.Recovered,
	}
	for _, id := range s.MemberIDs() {
		p.Members = append(p.Members, s.Members[id].Proto())
	}
	for shard, nodes := range s.Placement {
		m := s.Moves[shard]
		p.Placement = append(p.Placement, &logv1.ShardReplicas{
			Nodes:     nodes,
			Joining:   m.Joining,
			Leaving:   m.Leaving,
			Founded:   m.Founded,
			Founding:  m.Founding,
			FirstTerm: s.FirstTerms[shard],
		})
	}
	return p
}

func numbersToProto[N Departure | uint64](byNode map[string]N) (list []*logv1.NodeNumber) {
	for _, node := range stringset.Keys(byNode) {
		list = append(list, &logv1.NodeNumber{Node: node, Number: uint64(byNode[node])})
	}
	return list
}

func numbersFromProto[N Departure | uint64](list []*logv1.NodeNumber) map[string]N {
	byNode := map[string]N{}
	for _, item := range list {
		byNode[item.Node] = N(item.Number)
	}
	return byNode
}

// MemberFromProto reads a member as it is stored and sent.
func MemberFromProto(p *logv1.DirectoryMember) Member {
	return Member{
		ID:            p.NodeId,
		Boot:          p.BootId,
		Disk:          p.DiskUuid,
		Version:       p.Version,
		Addrs:         Addrs{Client: p.ClientAddr, Peer: p.PeerAddr, Gossip: p.GossipAddr, HTTP: p.HttpAddr},
		Level:         p.Level,
		Voter:         p.Voter,
		DiskNumber:    p.DiskNumber,
		FailureDomain: p.FailureDomain,
	}
}

// Proto returns the member as it is stored and sent.
func (m Member) Proto() *logv1.DirectoryMember {
	return &logv1.DirectoryMember{
		NodeId:        m.ID,
		BootId:        m.Boot,
		DiskUuid:      m.Disk,
		Version:       m.Version,
		ClientAddr:    m.Client,
		PeerAddr:      m.Peer,
		GossipAddr:    m.Gossip,
		HttpAddr:      m.HTTP,
		Level:         m.Level,
		Voter:         m.Voter,
		DiskNumber:    m.DiskNumber,
		FailureDomain: m.FailureDomain,
	}
}
