package peer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// pipeline sends AppendEntries of one group to one node without waiting for the answers. It stays on one connection,
// so that the requests arrive in order; when that ends, so does the pipeline, and Raft falls back to single requests.
// It has no goroutine: Raft has each future as soon as its request is sent, and waits in it for the answer.
type pipeline struct {
	group   *groupTransport
	conn    *conn
	futures chan raft.AppendFuture
	observe func(raft.AppendFuture) // set before the first request; may be nil
	stopped chan struct{}           // closed when stopReason is set
	detach  func() bool             // set before sharing; ends the watch over the group's end

	mu         sync.Mutex
	stopReason error           // guarded by mu; why no request is taken any more
	inFlight   []*appendFuture // guarded by mu; those without an answer, oldest first
}

var _ raft.AppendPipeline = (*pipeline)(nil)

// AppendEntriesPipeline implements raft.Transport.
func (g *groupTransport) AppendEntriesPipeline(_ raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	ctx, cancel := context.WithTimeout(g.ctx, g.mux.config.CallTimeout)
	defer cancel()
	c, err := g.mux.linkTo(string(target)).get(ctx)
	if err != nil {
		return nil, &CallError{Node: string(target), Err: err}
	}
	// One more than the channel holds is in Raft's hands, and one in the sender's.
	p := &pipeline{
		group:   g,
		conn:    c,
		futures: make(chan raft.AppendFuture, g.mux.config.PipelineDepth-2),
		stopped: make(chan struct{}),
	}
	p.detach = context.AfterFunc(g.ctx, func() { p.end(context.Cause(g.ctx)) })
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. It waits while PipelineDepth requests are in flight, and fails once one
// has failed or was turned down: Raft reads no answer after that one.
func (p *pipeline) AppendEntries(
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	cutEntries(args, p.group.mux.config.AppendBytes)
	size := appendSize(args)
	timeout := p.group.timeoutOf(size)
	f := &appendFuture{pipeline: p, start: now(), args: args, resp: resp}
	f.call = call{message: message{typ: typeAppendEntries, group: p.group.id}, onDone: f, done: make(chan struct{})}
	var err error
	f.payload, err = encodeRaft(appendMillis(newPayload(size+4), timeout), args)
	if err == nil {
		err = p.track(f, timeout)
	}
	if err != nil {
		return nil, err
	}
	if len(f.payload) > p.group.mux.config.MaxMessage {
		err = ErrTooLarge
	} else {
		err = p.conn.sendCall(&f.call, lane{class: classRaft, group: p.group.id})
	}
	if err != nil {
		p.untrack(f)
		p.group.mux.stats.callErrors.Add(1)
		return nil, &CallError{Node: p.conn.remote.node, Err: err}
	}
	select {
	case p.futures <- f:
	case <-p.stopped:
	}
	if err := p.stopError(); err != nil {
		p.conn.abortCall(&f.call, err) // it may have been sent after all that was in flight was failed
		return nil, err
	}
	return f, nil
}

// track records a request as in flight before it is sent. It fails if the pipeline has stopped.
func (p *pipeline) track(f *appendFuture, timeout time.Duration) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopReason != nil {
		return p.stopReason
	}
	f.moreFollows = len(p.inFlight) > 0 // a sender that is ahead of the answers
	p.inFlight = append(p.inFlight, f)
	f.timer = time.AfterFunc(timeout, f.expire)
	return nil
}

// expiryRecheck is when an expired request is checked again that had not been queued yet, which happens if the process
// was suspended.
const expiryRecheck = 100 * time.Millisecond

// expire fails a request that is past its deadline.
func (f *appendFuture) expire() {
	p := f.pipeline
	aborted := p.conn.abortCall(&f.call, context.DeadlineExceeded)
	if !aborted {
		p.mu.Lock()
		defer p.mu.Unlock()
		if slices.Contains(p.inFlight, f) {
			f.timer.Reset(expiryRecheck) // it is about to be sent, or to be answered
		}
	}
}

// untrack takes a request out of waiting.
func (p *pipeline) untrack(f *appendFuture) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.inFlight, f); i >= 0 {
		p.inFlight = slices.Delete(p.inFlight, i, i+1)
		f.timer.Stop()
	}
}

// stopError returns why the pipeline takes no more requests, or nil.
func (p *pipeline) stopError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopReason
}

// stop makes the pipeline refuse further requests. The first reason counts.
func (p *pipeline) stop(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopReason == nil {
		p.stopReason = reason
		close(p.stopped)
	}
}

// Observe sets a function that sees each response before Raft does. It must be called before the first request. The
// connection's reader calls f, so f must not block.
func (p *pipeline) Observe(f func(raft.AppendFuture)) { p.observe = f }

// Connected reports whether the pipeline's connection still takes requests.
func (p *pipeline) Connected() bool {
	p.conn.mu.Lock()
	defer p.conn.mu.Unlock()
	return !p.conn.closed && !p.conn.draining
}

// Consumer implements raft.AppendPipeline. A future's Error and Response wait for the answer.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.futures }

// Close implements raft.AppendPipeline: what is in flight fails.
func (p *pipeline) Close() error {
	p.detach()
	p.end(raft.ErrPipelineShutdown)
	return nil
}

// end fails what is in flight.
func (p *pipeline) end(reason error) {
	p.stop(reason)
	p.mu.Lock()
	waiting := slices.Clone(p.inFlight)
	p.mu.Unlock()
	for _, f := range waiting {
		p.conn.abortCall(&f.call, reason)
	}
}

// appendFuture implements raft.AppendFuture.
type appendFuture struct {
	call
	pipeline *pipeline
	start    time.Time
	timer    *time.Timer // guarded by p.mu
	args     *raft.AppendEntriesRequest
	resp     *raft.AppendEntriesResponse
	failure  error // set before done is closed
}

// answered takes the answer, once, before anybody who waits for it is woken.
func (f *appendFuture) answered() {
	p := f.pipeline
	err := f.err
	if err == nil {
		err = p.group.decode(f.body, f.resp)
	} else {
		err = &CallError{Node: p.conn.remote.node, Sent: !f.cancel(), Err: err}
	}
	p.untrack(f)
	switch {
	case err != nil:
		if !errors.Is(err, raft.ErrPipelineShutdown) {
			p.group.mux.stats.callErrors.Add(1)
		}
		*f.resp = raft.AppendEntriesResponse{} // Raft looks at it without asking for the error
		f.failure = err
		p.stop(err)
		return
	case !f.resp.Success || f.resp.Term > f.args.Term:
		p.stop(raft.ErrPipelineShutdown)
	}
	if p.observe != nil {
		p.observe((*completedFuture)(f))
	}
}

// Error implements raft.Future: it waits for the answer.
func (f *appendFuture) Error() error {
	<-f.done
	return f.failure
}

// Start implements raft.AppendFuture.
func (f *appendFuture) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *appendFuture) Request() *raft.AppendEntriesRequest { return f.args }

// Response implements raft.AppendFuture: it waits for the answer, because Raft does not ask for the error. It is blank if
// there is none.
func (f *appendFuture) Response() *raft.AppendEntriesResponse {
	<-f.done
	return f.resp
}

// completedFuture is an appendFuture that has its response, so that its methods do not block.
type completedFuture appendFuture

func (f *completedFuture) Error() error                          { return f.failure }
func (f *completedFuture) Start() time.Time                      { return f.start }
func (f *completedFuture) Request() *raft.AppendEntriesRequest   { return f.args }
func (f *completedFuture) Response() *raft.AppendEntriesResponse { return f.resp }
