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
	// Pending counts the timers of the shards that have a leader. Overdue counts those of them that are due and not
	// with a consumer.
	Pending, Overdue int64
	MapVersion       int64
	// Ready is true when every shard has a leader that fires timers and accepts writes. Otherwise NotReady says why,
	// and what to do; an older server leaves it empty.
	Ready    bool
	NotReady string
	Now      time.Time
	// Troubles lists all unhealthy replicas.
	Troubles []ReplicaTrouble
	// Level is the feature level: the highest that all members support. It rises by itself, and older versions can then
	// no longer start. LevelHeldBackBy lists the members that keep it from rising.
	Level           int
	LevelHeldBackBy []string
	// LevelHeld is true while the operator holds the level, so that the upgrade can be rolled back. See Finalize.
	LevelHeld bool
	// Backups is nil if the responding node has no backup schedule.
	Backups *BackupStatus
	// Copies is how many replicas each shard should have, and CopiesWhole how many of them are in sync. RestoringLeft
	// estimates how long nodes that have lost their disk need to get their replicas back. It is 0 if that is unknown,
	// or if there are no such nodes.
	Copies, CopiesWhole int
	RestoringLeft       time.Duration
	// Moves lists the Raft groups whose replicas are still being moved.
	Moves []ReplicaMove
	// DirectoryLeader leads the metadata group. It is empty if the responding node knows no leader.
	DirectoryLeader string
	// Survives says which failures the cluster would survive now. An older server leaves it empty.
	Survives Survival
	// ReplaceDeadAfter is how long a node may be down before the cluster replaces it; 0 if it never does. DeadNodes
	// lists the nodes that it is going to replace, or is replacing.
	ReplaceDeadAfter time.Duration
	DeadNodes        []DeadNode
	// Storage says where the leaders of the shards keep their timers. It is nil from an older server.
	Storage *TimerStorage
}

// TimerStorage says where replicas keep their pending, paused and dead timers. All of them are equally durable.
type TimerStorage struct {
	InMemory int64
	// OnDisk counts the far timers that have left memory until they are nearly due. DiskBytes is the size of their files.
	OnDisk, DiskBytes int64
}

// Survival says how much may fail at once, so that each shard and the metadata group still have a majority. It counts
// the replicas that vote and are in sync at this moment.
type Survival struct {
	// NodeFailures and DomainFailures are how many nodes or failure domains may fail, whichever they are.
	NodeFailures, DomainFailures int
	// Domains lists the failure domains of the nodes that are meant to hold replicas.
	Domains []string
	// Summary says it in words, such as "any one node; any one of 3 domains". Reason says why no node may fail, or
	// else why no domain may.
	Summary, Reason string
}

// DeadNode is a member that is down while dead nodes are replaced automatically.
type DeadNode struct {
	Node string
	// Reason says when the node will be replaced, what its replacement waits for, or that it is under way.
	Reason string
	// Blocked is true if the node's time is up, and its replacement cannot begin.
	Blocked bool
}

// ReplicaTrouble is an unhealthy replica: it has failed, is not open or lags, or its node does not respond.
type ReplicaTrouble struct {
	Node string
	// Shard is -1 for the metadata group, and -2 for the node itself.
	Shard int
	// Failed is true if the replica stays closed until an operator acts, for example because it is damaged. Otherwise
	// the node keeps trying.
	Failed bool
	Reason string
	// Topic is clock, disk, memory, certificate or far-timers if the trouble is with one of these, and otherwise empty.
	Topic string
}

// Member is a node.
type Member struct {
	ID                                         string
	ClientAddr, PeerAddr, GossipAddr, HTTPAddr string
	Alive                                      bool
	// Leads counts the shards that it leads, Replicas those that it holds.
	Leads, Replicas int
	Version, BootID string
	// DirectoryVoter is true if the node votes in the metadata group.
	DirectoryVoter bool
	// Troubles lists the node's unhealthy replicas.
	Troubles []ReplicaTrouble
	// Drained is true if the node is giving up its replicas, or has done so.
	Drained bool
	// FailureDomain is empty if the node has none.
	FailureDomain string
	// Storage adds up all replicas of the node. It is nil if the node does not respond, and from an older server.
	Storage *TimerStorage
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
	// Firing is true while the leader holds its lease and delivers timers.
	Firing bool
	// Troubles lists the shard's unhealthy replicas.
	Troubles []ReplicaTrouble
}

func problemsOf(pbs []*carillonv1.ReplicaTrouble) []ReplicaTrouble {
	return each(pbs, func(pb *carillonv1.ReplicaTrouble) ReplicaTrouble {
		return ReplicaTrouble{
			Node:   pb.GetNode(),
			Shard:  int(pb.GetShard()),
			Failed: pb.GetFailed(),
			Reason: pb.GetReason(),
			Topic:  pb.GetTopic(),
		}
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
		FailureDomain:  pb.GetFailureDomain(),
		Storage:        storageOf(pb.GetStorage()),
		Troubles:       problemsOf(pb.GetTroubles()),
	}
}

func storageOf(pb *carillonv1.TimerStorage) *TimerStorage {
	if pb == nil {
		return nil
	}
	return &TimerStorage{InMemory: pb.InMemory, OnDisk: pb.OnDisk, DiskBytes: pb.DiskBytes}
}

func survivalOf(pb *carillonv1.Survival) Survival {
	return Survival{
		NodeFailures:   int(pb.GetNodeFailures()),
		DomainFailures: int(pb.GetDomainFailures()),
		Domains:        pb.GetDomains(),
		Summary:        pb.GetSummary(),
		Reason:         pb.GetReason(),
	}
}

// Status returns one node's view of the cluster.
func (c *Client) Status(ctx context.Context) (ClusterStatus, error) {
	pb, err := read(ctx, c, "status", "", (*endpoint).Status, &carillonv1.StatusRequest{})
	return ClusterStatus{
		ClusterID:        pb.GetClusterId(),
		ClusterName:      pb.GetClusterName(),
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
		Troubles:         problemsOf(pb.GetTroubles()),
		Level:            int(pb.GetLevel()),
		Backups:          backupStatusOf(pb.GetBackups()),
		LevelHeld:        pb.GetLevelHeld(),
		LevelHeldBackBy:  pb.GetLevelHeldBackBy(),
		Copies:           int(pb.GetCopies()),
		CopiesWhole:      int(pb.GetCopiesWhole()),
		RestoringLeft:    pb.GetRestoringLeft().AsDuration(),
		DirectoryLeader:  pb.GetDirectoryLeader(),
		Survives:         survivalOf(pb.GetSurvives()),
		Storage:          storageOf(pb.GetStorage()),
		ReplaceDeadAfter: pb.GetReplaceDeadAfter().AsDuration(),
		DeadNodes: each(pb.GetDeadNodes(), func(d *carillonv1.DeadNode) DeadNode {
			return DeadNode{Node: d.GetNode(), Reason: d.GetReason(), Blocked: d.GetBlocked()}
		}),
		Moves: each(pb.GetMoves(), func(m *carillonv1.Move) ReplicaMove {
			return ReplicaMove{Shard: int(m.GetShard()), From: m.GetFrom(), To: m.GetTo(), Reason: m.GetReason()}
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
			Troubles:     problemsOf(s.GetTroubles()),
		}
	}), err
}
