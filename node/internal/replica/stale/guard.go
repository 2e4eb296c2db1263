package stale

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/group"
)

// Metadata gives the cluster's metadata.
type Metadata interface {
	State() *metadata.State
	Latest(ctx context.Context) (*metadata.State, error)
}

// Replicas gives this node's replicas, to answer the quorum checks of other nodes.
type Replicas interface {
	// Stores returns a replica's stores while it runs or waits to be admitted, else nil.
	Stores(group uint32) *group.Stores
	// RunningVoters returns the voters as a running replica knows them.
	RunningVoters(group uint32) (voters []string, running bool)
}

// Deps are what a Guard needs from the rest of the node.
type Deps struct {
	DataDir  *datadir.Dir
	Metadata Metadata
	Replicas Replicas
	Peers    *peerrpc.Peers
	// AskReport asks another node for its report.
	AskReport func(ctx context.Context, node string) (*logv1.NodeReport, error)
	// GossipMembers lists the nodes that say in gossip that they belong to a cluster.
	GossipMembers func() []string
	// DropFormer closes the connections to a node's retired disks.
	DropFormer func(node string)
	Monotonic  func() time.Time
	Logger     *slog.Logger
}

// Guard decides when this node's replicas may vote.
type Guard struct {
	deps Deps   // set before sharing
	self string // set before sharing

	// recalled is closed when Recall has set remembered: how far the other nodes have seen this node's replicas come.
	recalled   chan struct{}
	remembered map[uint32]uint64

	progress peerProgress
	restores restoreCounter

	mu sync.Mutex
	// minimums has the admitted replicas that have yet to catch up, by group. Guarded by mu.
	minimums map[uint32]minimum
}

// minimum is a log position that a replica has to reach before it counts as current.
type minimum struct {
	stores   *group.Stores
	position group.LogPosition
}

// Replica is a replica that is open, and whose Raft does not run yet.
type Replica struct {
	Group  uint32
	Stores *group.Stores
	// Transport must be that of package peer, or have its Floor method.
	Transport raft.Transport
	// Waiting is told what the replica waits for, in words for the operator.
	Waiting func(reason string)
}

// New returns a Guard. It admits no replica before Recall has returned.
func New(deps Deps) *Guard {
	g := &Guard{
		deps:       deps,
		self:       deps.Peers.Self(),
		recalled:   make(chan struct{}),
		remembered: map[uint32]uint64{},
		minimums:   map[uint32]minimum{},
	}
	g.progress.load(deps.DataDir.Record().PeerProgress)
	peerrpc.LogPosition.Handle(deps.Peers, g.serveLogPosition)
	return g
}

// Admit returns when a replica that has been open before, or is lost, may take part in its group. That is at once
// unless it is possibly stale. neverFormed says that no replica of the group has a configuration yet, so this one may
// be bootstrapped like a new one.
func (g *Guard) Admit(ctx context.Context, r Replica) (neverFormed bool, err error) {
	select {
	case <-g.recalled:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	dir := g.deps.DataDir
	own, err := r.Stores.LogPosition()
	if err != nil {
		return false, err
	}
	lost := dir.IsLost(r.Group)
	cause := "its data directory is a copy, or was moved"
	switch remembered := g.remembered[r.Group]; {
	case lost:
		cause = "it has started empty, and may have had a predecessor on this node"
	case own.LastIndex < remembered:
		cause = fmt.Sprintf("its log ends at entry %d, but other nodes have seen it at entry %d", own.LastIndex, remembered)
		if err := dir.MarkPossiblyStale(r.Group); err != nil {
			return false, err
		}
	}
	if !dir.IsPossiblyStale(r.Group) {
		return false, nil
	}
	voters, err := r.Stores.Voters()
	if err != nil {
		return false, err
	}
	if !lost && g.needsNoCheck(ctx, r, voters) {
		return false, dir.MarkCurrent(r.Group)
	}
	if lost && slices.Contains(g.deps.Metadata.State().Moves[int(r.Group)].Joining, g.self) {
		cause = "it is new"
	} else {
		g.deps.Logger.Warn("replica is possibly stale; asking the other voters for their log positions",
			"group", datadir.GroupDirName(r.Group), "reason", cause)
	}
	check := quorumCheck{group: r.Group, own: positionToProto(own, voters), cause: cause, waiting: r.Waiting}
	furthest, voters, err := g.runCheck(ctx, check)
	switch {
	case err != nil:
		return false, err
	case len(voters) == 0:
		return true, dir.MarkCurrent(r.Group)
	}
	return false, g.restrictVotes(r, own, furthest.Join(own))
}

// needsNoCheck reports whether a possibly stale replica that still has its log can do no harm.
func (g *Guard) needsNoCheck(ctx context.Context, r Replica, voters []string) bool {
	if !slices.Contains(voters, g.self) {
		// Below this level replicas do not move, so a non-voter has never had a vote.
		return g.deps.DataDir.Record().Level < metadata.UpdatesLevel
	}
	// No other node can know more than the only voter.
	return len(voters) == 1 && g.stillOnlyReplica(ctx, r)
}

// stillOnlyReplica reports whether the only voter of a shard has gained no other replicas since its data directory was
// copied. Only the leader of the metadata group can tell.
func (g *Guard) stillOnlyReplica(ctx context.Context, r Replica) bool {
	record := g.deps.DataDir.Record()
	if r.Group == metadata.Group || record.Level < metadata.UpdatesLevel || len(record.Members) < 2 {
		return true
	}
	r.Waiting("its data directory may be an older copy; it waits for the metadata group")
	for ctx.Err() == nil {
		if latest, err := g.deps.Metadata.Latest(ctx); err == nil {
			return slices.Equal(latest.ReplicasOf(int(r.Group)), []string{g.self})
		}
		loop.Sleep(ctx, askEvery)
	}
	return false
}

// restrictVotes keeps a replica from contradicting any promise that it may have forgotten.
func (g *Guard) restrictVotes(r Replica, own, furthest group.LogPosition) error {
	if err := r.Stores.WithholdVotesThrough(furthest.Term, g.self); err != nil {
		return err
	}
	if own.Reaches(furthest) {
		return g.deps.DataDir.MarkCurrent(r.Group)
	}
	r.VoteOnlyFrom(furthest, g.self)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.minimums[r.Group] = minimum{stores: r.Stores, position: furthest}
	return nil
}

// VoteOnlyFrom keeps the replica of node self from voting for any candidate, itself included, whose log ends before a
// position.
func (r Replica) VoteOnlyFrom(position group.LogPosition, self string) {
	r.Transport.(interface{ Floor(term, index uint64) }).Floor(position.LastTerm, position.LastIndex)
	r.Stores.WithholdOwnVote(self, position)
}

// MarkCaughtUp records as current the replicas whose logs have reached their minimum positions.
func (g *Guard) MarkCaughtUp() error {
	// The lock covers the write. Otherwise a replica that is deleted and created again in between would lose its mark.
	g.mu.Lock()
	defer g.mu.Unlock()
	var current []uint32
	for id, minimum := range g.minimums {
		if own, err := minimum.stores.LogPosition(); err == nil && own.Reaches(minimum.position) {
			current = append(current, id)
			delete(g.minimums, id)
		}
	}
	if len(current) == 0 {
		return nil
	}
	return g.deps.DataDir.MarkCurrent(current...)
}

// Forget drops the minimum position of a replica that is being deleted.
func (g *Guard) Forget(group uint32) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.minimums, group)
}

// RetireDisksBefore makes this node ignore another node's disks with lower numbers, now and after a restart.
func (g *Guard) RetireDisksBefore(node string, number uint64) error {
	if err := g.deps.DataDir.RetireDisksBefore(node, number); err != nil {
		return err
	}
	if number > 0 {
		g.deps.DropFormer(node)
	}
	return nil
}
