package group

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

const (
	// idlePipeline is how long no message was sent when a pipeline counts as idle.
	idlePipeline = 50 * time.Millisecond
	// maxDeferredBytes bounds the entries that wait for a spare follower. Beyond it, a message's own cost is small.
	maxDeferredBytes = 64 << 10
)

// errBehind ends a pipeline.
var errBehind = errors.New("the follower is behind; replicating without a pipeline")

// observable is a pipeline that tells of each request that was answered before it passes the answer on. Observe is
// called before the first request.
type observable interface {
	Observe(answered func(raft.AppendFuture))
}

// connected is a pipeline that knows whether its connection still takes requests.
type connected interface{ Connected() bool }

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
	o.Observe(func(f raft.AppendFuture) { t.recordResponse(id, f.Request(), f.Response(), f.Start()) })
	p := &pipeline{AppendPipeline: inner, t: t, id: id, to: target, turn: make(chan struct{}, 1), sent: t.r.lease.now()}
	p.deferralTimer = time.AfterFunc(raftlib.Never, p.sendDeferred)
	return p, nil
}

// pipeline stands between Raft and the transport's pipeline to one follower.
//
// Under a light load each entry would cost every follower a message and a flush, though only a majority needs it at
// once. So the entries for a spare follower are deferred until the next multiple of Config.DeferLimit, where those of
// all groups share one message and one flush. To Raft they are in flight meanwhile, as on a slow network.
type pipeline struct {
	raft.AppendPipeline
	// These are set before sharing.
	t             *contactTransport
	id            raft.ServerID
	to            raft.ServerAddress
	deferralTimer *time.Timer // calls sendDeferred

	// turn is full while Raft or the timer sends, so that messages keep their order. It guards what follows, and is no
	// mutex because sending waits while the transport's pipeline is full.
	turn chan struct{}
	// deferred has the entries that wait; nil if there are none.
	deferred *raft.AppendEntriesRequest
	// failed is why deferred entries could not be sent. Raft learns it with its next message.
	failed error
	// sent is when the last message was sent, at first when the pipeline began.
	sent time.Time
}

// AppendEntries implements raft.AppendPipeline. It returns no future for a message that it drops or defers.
func (p *pipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	if p.t.r.leadership.silent.Load() {
		return nil, errSilent
	}
	c, ok := p.AppendPipeline.(connected)
	if ok && p.t.r.liveness.isRedundant(p.to, args) && c.Connected() {
		return raftlib.NoFuture(), nil
	}
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if p.failed != nil {
		return nil, p.failed
	}
	if p.isBehindAndIdle(args) {
		return nil, errBehind
	}
	mayWait := p.mayWait(args)
	p.prependDeferred(args)
	if mayWait && p.isSmall(args) {
		own := *args // Raft goes on to read its request
		p.deferred = &own
		p.deferralTimer.Reset(untilGrid(p.t.r.d.Monotonic(), p.t.r.c.DeferLimit))
		return raftlib.NoFuture(), nil
	}
	return p.send(args, resp)
}

// isBehindAndIdle reports whether the pipeline is idle, and a message leaves another full one to be sent. The pipeline
// then has to end: without it Raft goes on until the follower has all (docs/internals/raft-library.md). During a
// leadership transfer, which Raft would give up with it, it stays.
func (p *pipeline) isBehindAndIdle(args *raft.AppendEntriesRequest) bool {
	r := p.t.r
	n, most := len(args.Entries), r.c.MaxAppendEntries
	behind := n >= most && args.Entries[n-1].Index+uint64(most) <= r.raft.Load().LastIndex()
	return behind && r.lease.now().Sub(p.sent) > idlePipeline && !r.leadership.transferring.Load()
}

// mayWait reports whether a message has only commands, and the other followers will most likely commit them. While an
// earlier entry is uncommitted, they may be slow or gone.
func (p *pipeline) mayWait(args *raft.AppendEntriesRequest) bool {
	r := p.t.r
	if len(args.Entries) == 0 || args.LeaderCommitIndex < args.PrevLogEntry || r.leadership.transferring.Load() {
		return false
	}
	return onlyCommands(args.Entries) && r.ranking.isSpare(p.id, raft.ServerID(r.c.Node), args.Term, r.servers())
}

// isSmall reports whether a message has room for more entries.
func (p *pipeline) isSmall(args *raft.AppendEntriesRequest) bool {
	bytes := 0
	for _, entry := range args.Entries {
		bytes += len(entry.Data)
	}
	return len(args.Entries) < p.t.r.c.MaxAppendEntries && bytes < maxDeferredBytes
}

// prependDeferred moves the deferred entries to the front of Raft's next message, which begins where they end.
func (p *pipeline) prependDeferred(args *raft.AppendEntriesRequest) {
	if p.deferred == nil {
		return
	}
	args.PrevLogEntry, args.PrevLogTerm = p.deferred.PrevLogEntry, p.deferred.PrevLogTerm
	args.Entries = slices.Concat(p.deferred.Entries, args.Entries)
	p.deferred = nil
	p.deferralTimer.Stop()
}

// sendDeferred sends the deferred entries by themselves.
func (p *pipeline) sendDeferred() {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if p.deferred == nil || p.t.r.leadership.silent.Load() {
		return
	}
	_, p.failed = p.send(p.deferred, new(raft.AppendEntriesResponse))
	p.deferred = nil
}

// send hands a message to the transport. The caller has the turn.
func (p *pipeline) send(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.t.boundCommit(args)
	f, err := p.AppendPipeline.AppendEntries(args, resp)
	p.sent = p.t.r.lease.now()
	return f, err
}

// Close implements raft.AppendPipeline. Deferred entries are lost like those in flight, and Raft sends them again.
func (p *pipeline) Close() error {
	p.deferralTimer.Stop()
	return p.AppendPipeline.Close()
}
