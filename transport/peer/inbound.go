package peer

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// inbound is a Raft request on its way to its group and back.
type inbound struct {
	conn     *conn
	header   header
	command  any
	bytes    int
	deadline time.Time
}

// slot is a request that Raft has taken; its answer comes on a channel that is used again.
type slot struct {
	in       *inbound // guarded by the group's mu; nil: free
	response chan raft.RPCResponse
}

// serveRaft queues a Raft request at its group. A damaged request is an error that ends the connection. Any other
// failure is sent as a response.
func (c *conn) serveRaft(h header, timeout time.Duration, body []byte) error {
	command, err := decodeRaftRequest(h.typ, body)
	if err != nil {
		return fmt.Errorf("type %d: %w", h.typ, err)
	}
	if r, ok := command.(*raft.AppendEntriesRequest); ok {
		boundCommit(r)
	}
	if !c.sameCluster() {
		c.respondError(h, c.mux.notMember())
		return nil
	}
	g := c.mux.groupOf(h.group)
	if g == nil {
		c.respondError(h, c.mux.noGroup(h.group))
		return nil
	}
	g.tellTerm(command)
	if err := g.checkCandidate(command); err != nil {
		c.respondError(h, err)
		return nil
	}
	if err := g.checkTransfer(c.remote.node, command); err != nil {
		c.respondError(h, err)
		return nil
	}
	g.presentCandidate(command)
	in := &inbound{conn: c, header: h, command: command, bytes: len(body), deadline: now().Add(timeout)}
	if err := g.enqueue(in); err != nil {
		c.mux.stats.busy.Add(1)
		c.respondError(h, err)
	}
	return nil
}

// boundCommit lowers a message's commit index to the last entry that the message proves to be the same on both sides,
// as the Raft paper's figure 2 has it. Raft v1.8.0 bounds it by the end of the follower's log instead, and takes
// entries that are about to be overwritten for committed: the leader reads its commit index after it has chosen the
// entries, and cutEntries leaves some of them out.
func boundCommit(r *raft.AppendEntriesRequest) {
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, r.PrevLogEntry+uint64(len(r.Entries)))
}

func (m *Mux) noGroup(group uint32) *RemoteError {
	return &RemoteError{Kind: KindNoGroup, Message: fmt.Sprintf("node %q has no group %d open", m.config.NodeID, group)}
}

// enqueue hands a request to Raft, if Raft waits for one, or queues it; the error is of KindBusy. It never waits.
func (g *groupTransport) enqueue(in *inbound) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	overBytes := len(g.queue) > 0 && g.bytes+in.bytes > g.mux.config.GroupQueueBytes
	if len(g.queue) >= g.mux.config.GroupQueue || overBytes {
		return &RemoteError{Kind: KindBusy, Message: fmt.Sprintf(
			"the queue of group %d on node %q is full: %d requests, %d bytes",
			g.id, g.mux.config.NodeID, len(g.queue), g.bytes)}
	}
	g.armTimer(in.deadline)
	if !g.feeding {
		g.feeding = g.mux.spawn(g.feed)
	}
	if len(g.queue) == 0 && g.offer(in) {
		return nil // the feeder waits for the answers of all slots
	}
	g.queue = append(g.queue, in)
	g.bytes += in.bytes
	if g.slots[0].in == nil && g.slots[1].in == nil {
		g.signal() // else the next answer wakes the feeder
	}
	return nil
}

// offer gives Raft a request if it waits for one and a slot is free. Called with mu held.
func (g *groupTransport) offer(in *inbound) bool {
	for i := range g.slots {
		s := &g.slots[i]
		if s.in != nil {
			continue
		}
		select {
		case g.consumer <- raft.RPC{Command: in.command, RespChan: s.response}:
			s.in = in
			return true
		default:
			return false
		}
	}
	return false
}

// signal wakes the feeder.
func (g *groupTransport) signal() {
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// armTimer makes sure that the feeder is woken no later than a deadline. The caller holds mu.
func (g *groupTransport) armTimer(deadline time.Time) {
	if !g.timerAt.IsZero() && !deadline.Before(g.timerAt) {
		return
	}
	g.timerAt = deadline
	if g.timer == nil {
		g.timer = time.AfterFunc(deadline.Sub(now()), g.signal)
		return
	}
	g.timer.Reset(deadline.Sub(now()))
}

func (g *groupTransport) queueLength() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.queue)
}

// feed is the feeder goroutine. It hands queued requests to Raft in order, and sends Raft's responses. It runs from the
// first request until the group or the mux ends. Raft may take the next request while the response to the last is still
// being sent, which is why there are two slots.
func (g *groupTransport) feed() {
	defer context.AfterFunc(g.ctx, g.signal)()
	defer context.AfterFunc(g.mux.context(), g.signal)()
	for {
		consumer, rpc := g.next()
		select {
		case r := <-g.slots[0].response:
			g.sendResponse(0, r)
		case r := <-g.slots[1].response:
			g.sendResponse(1, r)
		case <-g.wake:
			if g.ctx.Err() != nil {
				g.rejectAll()
				return
			}
			if g.mux.context().Err() != nil {
				return
			}
		case consumer <- rpc:
			g.markTaken()
		}
	}
}

// next drops expired requests and hands over those that Raft takes at once. If a request is left and no response is due
// that would wake the feeder, it returns that request for the feeder to offer.
func (g *groupTransport) next() (chan<- raft.RPC, raft.RPC) {
	g.mu.Lock()
	defer g.mu.Unlock()
	present := now()
	if !g.timerAt.IsZero() && !present.Before(g.timerAt) {
		g.expire(present)
	}
	for len(g.queue) > 0 {
		in := g.queue[0]
		switch {
		case !present.Before(in.deadline):
			g.mux.stats.expired.Add(1) // its caller has given up
		case g.offer(in):
		case g.slots[0].in == nil && g.slots[1].in == nil:
			return g.consumer, raft.RPC{Command: in.command, RespChan: g.slots[0].response}
		default:
			return nil, raft.RPC{}
		}
		g.pop()
	}
	return nil, raft.RPC{}
}

// pop takes the first request out of the queue. Called with mu held.
func (g *groupTransport) pop() *inbound {
	in := pop(&g.queue)
	g.bytes -= in.bytes
	return in
}

// markTaken notes that Raft has taken what next returned.
func (g *groupTransport) markTaken() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slots[0].in = g.pop()
}

// expire frees the slots whose requests are past their deadline, and arms the timer for the next deadline. Raft may
// still hold such a request, so its slot gets a new channel.
func (g *groupTransport) expire(present time.Time) {
	g.timerAt = time.Time{}
	for i := range g.slots {
		s := &g.slots[i]
		switch {
		case s.in == nil:
		case present.Before(s.in.deadline):
			g.armTimer(s.in.deadline)
		default:
			*s = slot{response: make(chan raft.RPCResponse, 1)}
		}
	}
	for _, in := range g.queue {
		if present.Before(in.deadline) {
			g.armTimer(in.deadline)
		}
	}
}

// sendResponse sends Raft's answer.
func (g *groupTransport) sendResponse(i int, r raft.RPCResponse) {
	g.mu.Lock()
	in := g.slots[i].in
	g.slots[i].in = nil
	moreFollows := g.slots[1-i].in != nil || len(g.queue) > 0
	g.mu.Unlock()
	in.reply(r, moreFollows)
}

// rejectAll fails the requests that are waiting when the group is closed.
func (g *groupTransport) rejectAll() {
	g.mu.Lock()
	rest := g.queue
	for i := range g.slots {
		if s := &g.slots[i]; s.in != nil {
			rest = append(rest, s.in)
			*s = slot{response: make(chan raft.RPCResponse, 1)}
		}
	}
	g.queue = nil
	g.bytes = 0
	g.feeding = false
	g.timerAt = time.Time{}
	if g.timer != nil {
		g.timer.Stop()
	}
	g.mu.Unlock()
	for _, in := range rest {
		in.conn.respondError(in.header, g.mux.noGroup(g.id))
	}
}

// reply sends Raft's answer. moreFollows says that Raft has the next request already.
func (in *inbound) reply(r raft.RPCResponse, moreFollows bool) {
	err := r.Error
	if err == nil {
		var payload []byte
		payload, err = encodeRaft(append(newPayload(256), responseOK), r.Response)
		if err == nil {
			response := &message{
				typ:         typeResponse,
				group:       in.header.group,
				id:          in.header.id,
				payload:     payload,
				moreFollows: moreFollows,
			}
			in.conn.send(response, lane{urgent: true})
			return
		}
	}
	in.conn.respondError(in.header, err)
}
