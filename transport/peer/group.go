package peer

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/raftlib"
)

var (
	_ raft.Transport   = (*groupTransport)(nil)
	_ raft.WithPreVote = (*groupTransport)(nil)
	_ raft.WithClose   = (*groupTransport)(nil)
)

// groupTransport is the raft.Transport of one group. It has no WithPeers: Raft does not call it, and the peers of a
// node are reached through Resolve.
type groupTransport struct {
	mux         *Mux
	id          uint32
	consumer    chan raft.RPC
	ctx         context.Context // ends with Close
	cancel      context.CancelCauseFunc
	wake        chan struct{} // holds at most one signal for the feeder
	onBroken    atomic.Pointer[func(node raft.ServerAddress)]
	onTerm      atomic.Pointer[func(term uint64)]
	onTransfer  atomic.Pointer[func(from raft.ServerAddress) error]
	onCandidate atomic.Pointer[func(id raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID]
	minLogEnd   atomic.Pointer[logEnd]

	mu      sync.Mutex
	queue   []*inbound // guarded by mu
	bytes   int        // guarded by mu; of the queue
	feeding bool       // guarded by mu; a feeder runs
	// slots holds what Raft has taken: the last request, whose answer may be on its way, and the next. The channels are
	// read and replaced by the feeder alone.
	slots   [2]slot
	timer   *time.Timer // guarded by mu; wakes the feeder at timerAt; nil before the first request
	timerAt time.Time   // guarded by mu; no later than the first deadline in queue and slots; zero if the timer is not set
}

func newGroup(m *Mux, id uint32) *groupTransport {
	g := &groupTransport{mux: m, id: id, consumer: make(chan raft.RPC), wake: make(chan struct{}, 1)}
	for i := range g.slots {
		g.slots[i].response = make(chan raft.RPCResponse, 1)
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	return g
}

// Consumer implements raft.Transport.
func (g *groupTransport) Consumer() <-chan raft.RPC { return g.consumer }

// LocalAddr implements raft.Transport: the node's ID.
func (g *groupTransport) LocalAddr() raft.ServerAddress {
	return raft.ServerAddress(g.mux.config.NodeID)
}

// EncodePeer implements raft.Transport: an address is a node ID.
func (g *groupTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}

// DecodePeer implements raft.Transport.
func (g *groupTransport) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// SetHeartbeatHandler implements raft.Transport and does nothing: the handler would change Raft's term and state
// beside its main loop (hashicorp/raft#695). Heartbeats go through the consumer channel.
func (g *groupTransport) SetHeartbeatHandler(func(raft.RPC)) {}

// Close ends the transport: pending calls fail, requests are answered with KindNoGroup.
func (g *groupTransport) Close() error {
	g.mux.mu.Lock()
	if g.mux.groups[g.id] == g {
		delete(g.mux.groups, g.id)
	}
	g.mux.mu.Unlock()
	g.shutdown()
	return nil
}

func (g *groupTransport) shutdown() { g.cancel(raft.ErrTransportShutdown) }

// timeoutOf is CallTimeout and a second per MiB.
func (g *groupTransport) timeoutOf(bytes int) time.Duration {
	return g.mux.config.CallTimeout + time.Duration(bytes>>10)*time.Second>>10
}

// request does one Raft call; size is about that of its request.
func (g *groupTransport) request(target raft.ServerAddress, typ frameType, l lane, size int, args, resp any) error {
	ctx, cancel := context.WithTimeout(g.ctx, g.timeoutOf(size))
	defer cancel()
	payload, err := encodeRaft(g.mux.appendTimeout(newPayload(size+4), ctx), args)
	if err != nil {
		return err
	}
	b, err := g.mux.roundTrip(ctx, string(target), typ, l, payload)
	if err != nil {
		return err
	}
	return g.decode(b, resp)
}

func (g *groupTransport) decode(b []byte, resp any) error {
	body, err := parseResponse(b)
	if err != nil {
		return err
	}
	return decodeRaft(body, resp)
}

// laneOf lets heartbeats overtake everything else. Other requests must keep their order.
func (g *groupTransport) laneOf(args *raft.AppendEntriesRequest) lane {
	if raftlib.IsHeartbeat(args) {
		return lane{urgent: true, group: g.id}
	}
	return lane{class: classRaft, group: g.id}
}

// maxPeerWait is how long a request for an unreachable follower waits before it fails. Only after twelve such failures,
// half a day, does Raft's own back-off reach 10 s.
const maxPeerWait = time.Hour

// awaitPeer waits until a node is reachable, for at most maxPeerWait. Raft doubles its back-off with each failure. If
// requests failed at once, a node that was down for some seconds would get no entries for about as long again after its
// return. It would look healthy and count for no majority.
func (g *groupTransport) awaitPeer(target raft.ServerAddress) error {
	ctx, cancel := context.WithTimeout(g.ctx, maxPeerWait)
	defer cancel()
	if err := g.mux.linkTo(string(target)).await(ctx); err != nil {
		return &CallError{Node: string(target), Err: err}
	}
	return nil
}

// AppendEntries implements raft.Transport. While the node cannot be reached it waits.
func (g *groupTransport) AppendEntries(
	_ raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if err := g.awaitPeer(target); err != nil {
		g.mux.stats.callErrors.Add(1)
		return err
	}
	cutEntries(args, g.mux.config.AppendBytes)
	return g.request(target, typeAppendEntries, g.laneOf(args), appendSize(args), args, resp)
}

// logEnd is the last entry of a log.
type logEnd struct{ term, index uint64 }

// errLogTooShort refuses to request or grant a vote for a candidate below the minimum log position.
var errLogTooShort = errors.New("no vote: the candidate's log does not reach as far as this replica may have promised")

// Floor sets the minimum log position. From then on no vote is requested or granted for a candidate whose log ends
// before the entry with that term and index.
func (g *groupTransport) Floor(term, index uint64) {
	g.minLogEnd.Store(&logEnd{term: term, index: index})
}

// checkCandidate refuses a vote or pre-vote for a candidate below the minimum log position. Other requests pass.
func (g *groupTransport) checkCandidate(request any) error {
	minimum := g.minLogEnd.Load()
	if minimum == nil {
		return nil
	}
	var end logEnd
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		end = logEnd{term: r.LastLogTerm, index: r.LastLogIndex}
	case *raft.RequestPreVoteRequest:
		end = logEnd{term: r.LastLogTerm, index: r.LastLogIndex}
	default:
		return nil
	}
	if end.term > minimum.term || end.term == minimum.term && end.index >= minimum.index {
		return nil
	}
	return errLogTooShort
}

// RequestVote implements raft.Transport.
func (g *groupTransport) RequestVote(
	_ raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if err := g.checkCandidate(args); err != nil {
		return err
	}
	return g.request(target, typeVote, lane{urgent: true, group: g.id}, 256, args, resp)
}

// RequestPreVote implements raft.WithPreVote. A replica that may not stand for election is told that it was refused,
// and asks again after its next timeout.
func (g *groupTransport) RequestPreVote(
	_ raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if g.mux.config.MayStand != nil && !g.mux.config.MayStand(g.id) {
		*resp = raft.RequestPreVoteResponse{RPCHeader: args.RPCHeader, Term: args.Term}
		return nil
	}
	if err := g.checkCandidate(args); err != nil {
		return err
	}
	return g.request(target, typePreVote, lane{urgent: true, group: g.id}, 256, args, resp)
}

// TimeoutNow implements raft.Transport.
func (g *groupTransport) TimeoutNow(
	_ raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse,
) error {
	return g.request(target, typeTimeoutNow, lane{urgent: true, group: g.id}, 256, args, resp)
}

// errPeerWasDown ends a snapshot that had to wait for its node.
var errPeerWasDown = errors.New("the node was away; by now there may be a newer snapshot")

// InstallSnapshot implements raft.Transport. If the node is unreachable, it waits for the node and then fails, so that
// Raft retries with its newest snapshot.
func (g *groupTransport) InstallSnapshot(
	_ raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	_, err := g.mux.linkTo(string(target)).get(g.ctx)
	if err == nil {
		err = g.sendSnapshot(string(target), args, resp, data)
	} else {
		err = g.awaitPeer(target)
		if err == nil {
			err = &CallError{Node: string(target), Err: errPeerWasDown}
		}
	}
	if err != nil {
		g.mux.stats.snapshotErrors.Add(1)
		return err
	}
	g.mux.stats.snapshotsSent.Add(1)
	return nil
}

// OnBroken sets a function that is called as soon as the connection to a node breaks, before any redial. It is not
// called if the node has reconnected already. It must not block.
func (g *groupTransport) OnBroken(f func(node raft.ServerAddress)) { g.onBroken.Store(&f) }

// OnTerm sets a function that is called with the term of each append and vote request as soon as it arrives, before it
// waits for Raft. It must not block.
func (g *groupTransport) OnTerm(f func(term uint64)) { g.onTerm.Store(&f) }

// tellTerm calls that function. A pre-vote names a term that has not begun, and perhaps never will.
func (g *groupTransport) tellTerm(request any) {
	f := g.onTerm.Load()
	if f == nil {
		return
	}
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		(*f)(r.Term)
	case *raft.RequestVoteRequest:
		(*f)(r.Term)
	}
}

// OnTransfer sets a function that may refuse another node's request to take over the leadership. It must not block.
func (g *groupTransport) OnTransfer(check func(from raft.ServerAddress) error) {
	g.onTransfer.Store(&check)
}

// checkTransfer calls that function. Other requests pass.
func (g *groupTransport) checkTransfer(from string, request any) error {
	_, isTransfer := request.(*raft.TimeoutNowRequest)
	if check := g.onTransfer.Load(); isTransfer && check != nil {
		return (*check)(raft.ServerAddress(from))
	}
	return nil
}

// OnCandidate sets a function that gives the ID under which Raft sees a request for a vote or a pre-vote. It must not block.
func (g *groupTransport) OnCandidate(f func(id raft.ServerID, lastTerm, lastIndex uint64) raft.ServerID) {
	g.onCandidate.Store(&f)
}

// presentCandidate calls that function. Other requests stay as they are.
func (g *groupTransport) presentCandidate(request any) {
	f := g.onCandidate.Load()
	if f == nil {
		return
	}
	switch r := request.(type) {
	case *raft.RequestVoteRequest:
		r.ID = []byte((*f)(raft.ServerID(r.ID), r.LastLogTerm, r.LastLogIndex))
	case *raft.RequestPreVoteRequest:
		r.ID = []byte((*f)(raft.ServerID(r.ID), r.LastLogTerm, r.LastLogIndex))
	}
}

// Campaign makes the replica stand for election at once, as TimeoutNow from a leader would. It returns when Raft has
// taken it.
func (g *groupTransport) Campaign(ctx context.Context) error {
	id := []byte(g.mux.config.NodeID)
	answer := make(chan raft.RPCResponse, 1)
	rpc := raft.RPC{
		Command: &raft.TimeoutNowRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: id, Addr: id},
		},
		RespChan: answer,
	}
	consumer := (chan<- raft.RPC)(g.consumer)
	for {
		select {
		case consumer <- rpc:
			consumer = nil
		case response := <-answer:
			return response.Error
		case <-ctx.Done():
			return ctx.Err()
		case <-g.ctx.Done():
			return context.Cause(g.ctx)
		}
	}
}
