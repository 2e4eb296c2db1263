package group

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// TakeOverTurn is how long one survivor waits for the one before it to take over, unless that asks for its vote in vain
// because its log is shorter. An election takes a few milliseconds.
const TakeOverTurn = 300 * time.Millisecond

// Campaigner is a transport that can make its own replica stand for election at once, as if a leader had told it to.
type Campaigner interface {
	// Campaign waits until Raft has taken it, or ctx ends.
	Campaign(ctx context.Context) error
}

// observeCandidate notes when a candidate asks for a vote without waiting for a time-out, and this replica refuses it,
// since its log is shorter. It is told of all that Raft observes, and wants none of it.
func (r *replica) observeCandidate(o *raft.Observation) bool {
	vote, ok := o.Data.(raft.RequestVoteRequest)
	if ok && vote.LeadershipTransfer && compareLog(o.Raft, vote.LastLogTerm, vote.LastLogIndex) > 0 {
		now := r.d.Monotonic()
		r.refusedAt.Store(&now)
	}
	return false
}

// compareLog is positive if the log of this replica is longer than a candidate's, in the sense of elections, and negative
// if it is shorter.
func compareLog(r *raft.Raft, lastTerm, lastIndex uint64) int {
	return cmp.Or(cmp.Compare(raftlib.LastTerm(r), lastTerm), cmp.Compare(r.LastIndex(), lastIndex))
}

// PeerLost says that the process of a node is gone (its connections broke and its port refuses), or that it has
// resigned (Deps.Resigned): if it led this group, the survivor whose turn it is stands for election now, instead of
// after the heartbeat timeout. It waits for its turn, and for nothing if another leads by then.
//
// A wrong guess costs an election and nothing else: Raft's rules decide who wins, and until the lease of the one that
// was thought dead has surely ended, a Cancel of what that one may still dispatch answers FIRING (see raftfsm).
func (r *replica) PeerLost(ctx context.Context, node string) {
	r.takeOver(ctx, node, func() bool { return true })
}

// takeOver stands for election in place of a node when it is this replica's turn, if that is still needed then.
func (r *replica) takeOver(ctx context.Context, node string, needed func() bool) {
	running := r.raft.Load()
	campaigner, ok := r.d.Transport.(Campaigner)
	if running == nil || !ok {
		return
	}
	turn := turnOf(r.servers(), raft.ServerAddress(r.c.Node), raft.ServerAddress(node), r.c.ID)
	if turn < 0 {
		return
	}
	term := running.CurrentTerm()
	if leader := r.Leader(); leader != node {
		// One that was told before may have asked for a vote already, in vain: then no leader is known any more, and
		// this replica is next, even if it was told too late for a first turn.
		if leader != "" || !r.consumeRefusal() {
			return
		}
		turn--
	}
	for ; turn > 0; turn-- {
		if !r.awaitTurn(ctx) {
			return
		}
	}
	// By now another may have been elected, or that node again.
	if leader := r.Leader(); leader != "" && (leader != node || running.CurrentTerm() != term) {
		return
	}
	if r.snapshots.isReceiving() {
		return // it cannot win, and Raft would stand only at the end of the transfer, against whoever leads by then
	}
	if running.State() == raft.Follower && needed() && campaigner.Campaign(ctx) == nil {
		r.log.Info("leader lost or resigned; starting an election", "leader", node)
	}
}

// checkTransfer refuses a leadership transfer from a node that has been replaced. Such a request names no term, and Raft
// would stand for election whoever sends it.
func (r *replica) checkTransfer(from raft.ServerAddress) error {
	if leader := r.Leader(); leader != "" && leader != string(from) {
		return fmt.Errorf("no leadership transfer from %s: %s leads", from, leader)
	}
	return nil
}

// presentCandidate lets a replica without a leader vote for a candidate whose promotion it has missed. Raft v1.8.0 refuses
// such a candidate, though it may be the only one that can win. Raft uses the ID only for that refusal, so any voter's will
// do: the vote is stored under the candidate's address. A candidate whose log is not longer has been removed, and keeps its
// ID, so that it raises no term.
func (r *replica) presentCandidate(id raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID {
	running, voters := r.raft.Load(), r.Voters()
	if running == nil || len(voters) == 0 || slices.Contains(voters, string(id)) {
		return id
	}
	if r.Leader() != "" || compareLog(running, lastTerm, lastIndex) >= 0 {
		return id
	}
	return raft.ServerID(voters[0])
}

// Started is closed when Run has read the log and started Raft.
func (r *replica) Started() <-chan struct{} { return r.started }

// Campaign starts an election now, if this replica is a voter and a follower that knows no leader. It skips the
// pre-vote, so it deposes a leader that this replica has not heard of yet. Call it only if there can be none.
func (r *replica) Campaign(ctx context.Context) {
	running := r.raft.Load()
	campaigner, ok := r.d.Transport.(Campaigner)
	if running == nil || !ok || !slices.Contains(r.Voters(), r.c.Node) {
		return
	}
	if running.State() == raft.Follower && r.Leader() == "" {
		_ = campaigner.Campaign(ctx) // if it fails, the heartbeat timeout starts the election
	}
}

// consumeRefusal reports whether a candidate has asked in vain less than a turn ago; each counts once.
func (r *replica) consumeRefusal() bool {
	at := r.refusedAt.Swap(nil)
	return at != nil && r.d.Monotonic().Sub(*at) < TakeOverTurn
}

// awaitTurn waits for a turn, or until a candidate asks in vain. False if ctx ends before.
func (r *replica) awaitTurn(ctx context.Context) bool {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for began := r.d.Monotonic(); !r.consumeRefusal() && r.d.Monotonic().Sub(began) < TakeOverTurn; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// turnOf is this replica's place among the surviving voters, another one first for each group, so that the groups of a
// dead node spread; -1 if it has no vote.
func turnOf(servers []raft.Server, self, lost raft.ServerAddress, group uint32) int {
	var voters []raft.ServerAddress
	for _, server := range servers {
		if server.Suffrage == raft.Voter && server.Address != lost {
			voters = append(voters, server.Address)
		}
	}
	slices.Sort(voters)
	at := slices.Index(voters, self)
	if at < 0 {
		return -1
	}
	return (at + int(group)) % len(voters)
}
