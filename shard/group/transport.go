package group

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

// breakNotifier is a transport that tells of broken connections at once.
type breakNotifier interface {
	OnBroken(f func(node raft.ServerAddress))
}

// termNotifier is a transport that tells the terms of requests as they arrive, before they wait for Raft's loop.
type termNotifier interface {
	OnTerm(f func(term uint64))
}

// transferChecker is a transport that asks before it passes the request of a leadership transfer on to Raft.
type transferChecker interface {
	OnTransfer(check func(from raft.ServerAddress) error)
}

// candidatePresenter is a transport that asks under which ID it passes a candidate's request on to Raft.
type candidatePresenter interface {
	OnCandidate(f func(id raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID)
}

// contactTransport notes for the lease what is answered. Heartbeats that arrive go to Raft's own loop: beside it, as
// Raft's fast path would have it, they change the term without the loop's knowledge.
type contactTransport struct {
	raft.Transport
	r *replica
	// restored has the followers that took a snapshot and have had no entries since.
	restored sync.Map
	// sending counts the snapshots with attached files that are on their way.
	sending atomic.Int32
}

// SetHeartbeatHandler does nothing.
func (t *contactTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// Close closes the transport, if it can be closed.
func (t *contactTransport) Close() error {
	if c, ok := t.Transport.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}

func (t *contactTransport) RequestPreVote(
	id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	return t.Transport.(raft.WithPreVote).RequestPreVote(id, target, args, resp)
}

// errSilent ends what a leader would say whose disk hangs.
var errSilent = errors.New("a log write hangs; another replica should lead")

func (t *contactTransport) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if t.r.leadership.silent.Load() {
		return errSilent
	}
	if raftlib.IsHeartbeat(args) && t.r.liveness.awaitHeartbeat(target, args.Term) {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		return nil
	}
	t.boundCommit(args)
	sent := t.r.lease.now()
	err := t.Transport.AppendEntries(id, target, args, resp)
	if err == nil {
		t.recordResponse(id, args, resp, sent)
	}
	return err
}

// boundCommit lowers the commit index of a message to the last entry that it proves to be the same on both sides, and
// that is flushed here. Raft v1.8.0 does not (docs/internals/raft-library.md). Heartbeats, which Raft sends again and
// again from the same memory, are not written to.
func (t *contactTransport) boundCommit(args *raft.AppendEntriesRequest) {
	if bound := min(args.PrevLogEntry+uint64(len(args.Entries)), t.r.disk.flushedIndex()); args.LeaderCommitIndex > bound {
		args.LeaderCommitIndex = bound
	}
}

func (t *contactTransport) recordResponse(
	id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time,
) {
	switch {
	case resp.Term > args.Term:
		t.r.lease.observeTerm(resp.Term)
		signal(t.r.reads) // Raft v1.8.0 does not look at the term in the answer to a heartbeat, but for a round of reads
	case resp.Success:
		t.r.lease.recordContact(id, args.Term, sent)
		if !raftlib.IsHeartbeat(args) {
			reached := progress{term: args.Term, index: args.PrevLogEntry + uint64(len(args.Entries))}
			t.r.retention.recordProgress(id, reached)
			t.r.ranking.recordProgress(id, reached)
		}
	}
}

func (t *contactTransport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	err := t.Transport.TimeoutNow(id, target, args, resp)
	if err != nil {
		t.r.leadership.transferErr.Store(&err)
	}
	return err
}
