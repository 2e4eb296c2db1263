package group

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// breaking is a transport that tells of broken connections at once.
type breaking interface {
	OnBroken(f func(node raft.ServerAddress))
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
	if isHeartbeat(args) && t.r.liveness.awaitHeartbeat(target, args.Term) {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		return nil
	}
	t.boundCommit(args)
	sent := t.r.lease.now()
	err := t.Transport.AppendEntries(id, target, args, resp)
	if err == nil {
		t.answered(id, args, resp, sent)
	}
	return err
}

// isHeartbeat says that a request carries no more than a term and a leader.
func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry == 0
}

// boundCommit lowers the commit index of a message to the last entry that it proves to be the same on both sides, and
// that is flushed here. Raft v1.8.0 does not (docs/internals/replication.md). Heartbeats, which Raft sends again and again from the same
// memory, are not written to.
func (t *contactTransport) boundCommit(args *raft.AppendEntriesRequest) {
	if bound := min(args.PrevLogEntry+uint64(len(args.Entries)), t.r.disk.bound()); args.LeaderCommitIndex > bound {
		args.LeaderCommitIndex = bound
	}
}

func (t *contactTransport) answered(
	id raft.ServerID, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, sent time.Time,
) {
	switch {
	case resp.Term > args.Term:
		signal(t.r.reads) // Raft v1.8.0 does not look at the term in the answer to a heartbeat, but for a round of reads
	case resp.Success:
		t.r.lease.note(id, args.Term, sent)
		if !isHeartbeat(args) {
			t.r.retention.note(id, progress{term: args.Term, index: args.PrevLogEntry + uint64(len(args.Entries))})
		}
	}
}

func (t *contactTransport) TimeoutNow(
	id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	err := t.Transport.TimeoutNow(id, target, args, resp)
	if err != nil {
		t.r.leadership.refused.Store(&err)
	}
	return err
}

// AppendEntriesPipeline makes none for a follower that lacks what came after its snapshot: it gets that without one,
// all at once.
func (t *contactTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if _, behind := t.restored.LoadAndDelete(id); behind {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	inner, err := t.Transport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	o, ok := inner.(observable)
	if !ok {
		_ = inner.Close() // nothing was sent
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	o.Observe(func(f raft.AppendFuture) { t.answered(id, f.Request(), f.Response(), f.Start()) })
	return &boundPipeline{inner, t, target, t.r.lease.now()}, nil
}

// observable is a pipeline that tells of each request that was answered before it passes the answer on. Observe is
// called before the first request.
type observable interface {
	Observe(answered func(raft.AppendFuture))
}

// connected is a pipeline that knows whether its connection still takes requests.
type connected interface{ Connected() bool }

// errBehind ends a pipeline.
var errBehind = errors.New("the follower is behind; replicating without a pipeline")

// idlePipeline is how long no message was sent when a pipeline counts as idle.
const idlePipeline = 50 * time.Millisecond

type boundPipeline struct {
	raft.AppendPipeline
	t  *contactTransport
	to raft.ServerAddress
	// sent is when the last message was sent, at first when the pipeline began. Touched by the sender alone.
	sent time.Time
}

// AppendEntries ends an idle pipeline with the first message that leaves another full one to be sent: without a
// pipeline Raft goes on until the follower has all (docs/internals/replication.md). During a leadership transfer, which Raft would give up
// with it, it stays.
func (p *boundPipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if p.t.r.leadership.silent.Load() {
		return nil, errSilent
	}
	if c, ok := p.AppendPipeline.(connected); ok && p.t.r.liveness.needless(p.to, args) && c.Connected() {
		return nil, nil // Raft v1.8.0 does not look at the future
	}
	n, most := len(args.Entries), p.t.r.c.MaxAppendEntries
	behind := n >= most && args.Entries[n-1].Index+uint64(most) <= p.t.r.raft.Load().LastIndex()
	if behind && p.t.r.lease.now().Sub(p.sent) > idlePipeline && !p.t.r.leadership.transferring.Load() {
		return nil, errBehind
	}
	p.t.boundCommit(args)
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	p.sent = p.t.r.lease.now()
	return f, err
}
