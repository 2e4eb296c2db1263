package client

import (
	"context"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// ClusterStatus is the cluster as the asked node sees it.
type ClusterStatus struct {
	ClusterID, NodeID, Version string
	// ClusterName is empty if the cluster was given none.
	ClusterName              string
	Shards, ShardsWithLeader int
	Members, MembersAlive    int
	// Pending counts the timers of the shards that have a leader; Overdue those of them whose due time has passed and
	// that no consumer holds.
	Pending, Overdue int64
	MapVersion       int64
	// Ready is true when every shard has a leader that fires and takes writes. NotReady says why that is not so, and what
	// to do; an older server leaves it empty.
	Ready    bool
	NotReady string
	Now      time.Time
	// Troubles are all replicas that do not do their part.
	Troubles []ReplicaTrouble
	// Level is the feature level, the highest that all members know. It rises by itself, and older versions cannot be started any more
	// then. LevelHeldBackBy are the members without which it would be higher.
	Level           int
	LevelHeldBackBy []string
	// Copies is how many replicas the shards are to have, CopiesWhole how many of them have all that they should. RestoringLeft is about how
	// long it takes until nodes that have lost their disk have got their copies back; 0 while that is not known, or if there are none.
	Copies, CopiesWhole int
	RestoringLeft       time.Duration
	// Moves are the groups that are not yet as they are to be.
	Moves []ReplicaMove
	// DirectoryLeader is empty if the asked node knows none.
	DirectoryLeader string
}

// ReplicaTrouble is a replica that does not do its part: it has failed, is not open, lags, or its node does not answer.
type ReplicaTrouble struct {
	Node string
	// Shard is -1 for the directory, -2 for the node itself.
	Shard int
	// Failed is true if it stays closed until somebody helps, as when it is damaged; else the node goes on trying.
	Failed bool
	Reason string
}

// Member is a node.
type Member struct {
	ID                                         string
	ClientAddr, PeerAddr, GossipAddr, HTTPAddr string
	Alive                                      bool
	// Leads counts the shards that it leads, Replicas those that it holds.
	Leads, Replicas int
	Version, BootID string
	// DirectoryVoter is true if it votes in the directory group.
	DirectoryVoter bool
	// Troubles are those of its replicas that do not do their part.
	Troubles []ReplicaTrouble
	// Drained is true if it gives its replicas up, or has done so.
	Drained bool
}

// Shard is a shard with its replicas.
type Shard struct {
	ID int
	// Leader is empty while the asked node knows none.
	Leader           string
	Epoch            int64
	Replicas         []string
	Pending, Overdue int64
	AppliedIndex     int64
	// Firing is true when the leader holds a lease and hands out.
	Firing bool
	// Troubles are those of its replicas that do not do their part.
	Troubles []ReplicaTrouble
}

func troublesOf(pbs []*carillonv1.ReplicaTrouble) []ReplicaTrouble {
	return each(pbs, func(pb *carillonv1.ReplicaTrouble) ReplicaTrouble {
		return ReplicaTrouble{pb.GetNode(), int(pb.GetShard()), pb.GetFailed(), pb.GetReason()}
	})
}

func memberOf(pb *carillonv1.Member) Member {
	return Member{
		ID:             pb.GetId(),
		ClientAddr:     pb.GetClientAddr(),
		PeerAddr:       pb.GetPeerAddr(),
		GossipAddr:     pb.GetGossipAddr(),
		HTTPAddr:       pb.GetHttpAddr(),
		Alive:          pb.GetAlive(),
		Leads:          int(pb.GetLeads()),
		Replicas:       int(pb.GetReplicas()),
		Version:        pb.GetVersion(),
		BootID:         pb.GetBootId(),
		DirectoryVoter: pb.GetDirectoryVoter(),
		Drained:        pb.GetDrained(),
		Troubles:       troublesOf(pb.GetTroubles()),
	}
}

// Status asks a node how the cluster stands.
func (c *Client) Status(ctx context.Context) (ClusterStatus, error) {
	pb, err := read(ctx, c, "status", "", (*endpoint).Status, &carillonv1.StatusRequest{})
	return ClusterStatus{
		ClusterID: pb.GetClusterId(), ClusterName: pb.GetClusterName(),
		NodeID:           pb.GetNodeId(),
		Version:          pb.GetVersion(),
		Shards:           int(pb.GetShards()),
		ShardsWithLeader: int(pb.GetShardsWithLeader()),
		Members:          int(pb.GetMembers()),
		MembersAlive:     int(pb.GetMembersAlive()),
		Pending:          pb.GetPending(),
		Overdue:          pb.GetOverdue(),
		MapVersion:       pb.GetMapVersion(),
		Ready:            pb.GetReady(),
		NotReady:         pb.GetNotReady(),
		Now:              timeOf(pb.GetNow()),
		Troubles:         troublesOf(pb.GetTroubles()),
		Level:            int(pb.GetLevel()),
		LevelHeldBackBy:  pb.GetLevelHeldBackBy(),
		Copies:           int(pb.GetCopies()),
		CopiesWhole:      int(pb.GetCopiesWhole()),
		RestoringLeft:    pb.GetRestoringLeft().AsDuration(),
		DirectoryLeader:  pb.GetDirectoryLeader(),
		Moves: each(pb.GetMoves(), func(m *carillonv1.Move) ReplicaMove {
			return ReplicaMove{int(m.GetShard()), m.GetFrom(), m.GetTo(), m.GetReason()}
		}),
	}, err
}

// Members lists the nodes.
func (c *Client) Members(ctx context.Context) ([]Member, error) {
	pb, err := read(ctx, c, "members", "", (*endpoint).Members, &carillonv1.MembersRequest{})
	return each(pb.GetMembers(), memberOf), err
}

// Shards lists the shards.
func (c *Client) Shards(ctx context.Context) ([]Shard, error) {
	pb, err := read(ctx, c, "shards", "", (*endpoint).Shards, &carillonv1.ShardsRequest{})
	return each(pb.GetShards(), func(s *carillonv1.Shard) Shard {
		return Shard{
			ID:           int(s.GetId()),
			Leader:       s.GetLeader(),
			Epoch:        s.GetEpoch(),
			Replicas:     s.GetReplicas(),
			Pending:      s.GetPending(),
			Overdue:      s.GetOverdue(),
			AppliedIndex: s.GetAppliedIndex(),
			Firing:       s.GetFiring(),
			Troubles:     troublesOf(s.GetTroubles()),
		}
	}), err
}
