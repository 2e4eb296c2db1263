package group

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// role is how far this replica may propose.
type role int

const (
	// following: what comes is refused.
	following role = iota
	// opening: Raft has made this replica the leader, the first entry of the term is not applied yet. What comes
	// waits.
	opening
	// leading: what comes is sent.
	leading
	// pausing: leadership is being transferred. What comes waits until that has succeeded (then it is refused, with the
	// new leader's name) or failed.
	pausing
	// stopped: for good.
	stopped
)

// submission is one call of Propose or Submit. Its commands wait in a queue, then travel in one entry or several. All
// fields but done are guarded by proposer.mu.
type submission[C, R any] struct {
	cmds    []C
	sizes   []int
	results []R
	// reads is what a Reader has said of the commands; may be nil.
	reads []int
	// queue is where it waits, and since is when it began to.
	queue *callQueue[C, R]
	since time.Time
	// next is the first command that waits. pending counts those that are in an entry and have no result, sent those
	// that are or may be in the log.
	next, pending, sent int
	// stale is true if a command came too late to change anything.
	stale bool
	// own says that the state itself has proposed it, deferrable that it may wait to be batched with other calls.
	own, deferrable bool
	// finished is true if it has ended, with err. done is called then, under no lock, with the results or with err; it
	// may be nil.
	finished bool
	err      error
	done     func([]R, error)
}

// callQueue has the calls that wait for an entry, in the order in which they came. Guarded by proposer.mu.
type callQueue[C, R any] struct {
	calls []*submission[C, R] // nothing of some may wait any more
	// cmds and bytes are the number and the approximate size of its commands; deferrable of them may be deferred.
	cmds, bytes, deferrable int
}

// The queues of a proposer.
const (
	// settling is for all commands about what was accepted before. It is one queue, because the second of two commands
	// about the same thing must not overtake the first.
	settling = iota
	// adding is for commands that only add to the state. They wait apart, so that a flood of them does not delay what
	// was accepted.
	adding
	queueCount
)

// deferral is the state of the deferrable calls that wait.
type deferral int

const (
	// noneDeferred: no call is being deferred.
	noneDeferred deferral = iota
	// deferring: the timer is set for the next instant of the grid.
	deferring
	// deferralOver: they go with the next entry, whether others do or not.
	deferralOver
)

// maxDeferred is how many commands are deferred at most.
const maxDeferred = 64

// proposer batches commands into log entries (group commit). It sends at once while fewer entries than the window are
// in flight, and otherwise collects. Only deferrable calls wait on purpose: until another call needs an entry, or until
// the next multiple of Config.DeferLimit. Apply finishes calls. A change of leadership, a stop, ApplyTimeout or the
// caller fails them. Raft's futures are never waited for.
type proposer[C, R any] struct {
	r *replica      // set before sharing
	m Machine[C, R] // set before sharing
	// wake holds at most one signal for the sender.
	wake chan struct{}
	// deferralTimer ends the deferral.
	deferralTimer *time.Timer

	mu sync.Mutex
	// What follows is guarded by mu.
	role role
	term uint64
	// firstEntryWanted asks the sender for the first entry of the term.
	firstEntryWanted bool
	// entryWanted is true if an entry is to be made even if no command waits, see State.Behind.
	entryWanted bool
	sequence    uint64
	// inFlight are the entries in flight, by their sequence.
	inFlight []*Entry[C, R]
	// queues hold what waits.
	queues [queueCount]callQueue[C, R]
	// deferral is about the deferrable calls, which are all in the settling queue.
	deferral deferral
	// finished are calls whose done is to be called by who gives mu back.
	finished []*submission[C, R]
	counts   ProposerStats
}

// ProposerStats is what the proposer counted and holds.
type ProposerStats struct {
	// Queued commands, of QueuedBytes, wait to be joined; InFlight entries wait for a majority.
	Queued, QueuedBytes, InFlight int
	// Entries and Commands were sent. Overloaded counts calls that a limit refused, Unknown calls whose outcome could
	// not be told, Rejected commands that were refused without an entry.
	Entries, Commands, Overloaded, Unknown, Rejected uint64
}

func newProposer[C, R any](r *replica, m Machine[C, R]) *proposer[C, R] {
	p := &proposer[C, R]{r: r, m: m, wake: make(chan struct{}, 1), deferralTimer: time.NewTimer(time.Hour)}
	p.deferralTimer.Stop()
	return p
}

// Propose applies the commands, joined with others, and returns their results in order once a majority has them on disk
// and this replica has applied them.
//
// An error is of the whole call: *NotLeaderError, *OverloadedError, *InvalidError or ErrUnavailable (nothing was
// applied), ErrUnknown (some or all may have been, or will be), or the context's error (nothing was sent). The commands
// belong to the group from the call on; to repeat them after ErrUnknown, propose copies with the same request IDs.
func (g *Group[C, R]) Propose(ctx context.Context, cmds []C) ([]R, error) {
	return g.proposer.propose(ctx, &submission[C, R]{cmds: cmds})
}

// ProposeDeferrable is Propose for commands whose caller is in no hurry. They may wait up to Config.DeferLimit to share
// an entry with others. No later command overtakes them meanwhile.
func (g *Group[C, R]) ProposeDeferrable(ctx context.Context, cmds []C) ([]R, error) {
	return g.proposer.propose(ctx, &submission[C, R]{cmds: cmds, deferrable: true})
}

func (p *proposer[C, R]) propose(ctx context.Context, c *submission[C, R]) ([]R, error) {
	if len(c.cmds) == 0 {
		return nil, nil
	}
	var results []R
	var failed error
	ended := make(chan struct{})
	c.done = func(r []R, err error) {
		results, failed = r, err
		close(ended)
	}
	if err := p.enqueue(c); err != nil {
		return nil, err
	}
	select {
	case <-ended:
	case <-ctx.Done():
		p.abandon(c, ctx.Err())
		<-ended
	}
	return results, failed
}

// Submit is Propose for one who does not wait here, so that a call to several groups needs no goroutine for each: done
// is called once with what Propose would return, maybe before Submit returns. It must be quick and wait for nothing,
// since the goroutine that applies may call it. If Submit returns an error done is not called. abandon ends the call
// with the reason, or with ErrUnknown if something of it was sent; done is called then too, soon.
func (g *Group[C, R]) Submit(cmds []C, done func([]R, error)) (abandon func(why error), err error) {
	p := g.proposer
	c := &submission[C, R]{cmds: cmds, done: done}
	if err := p.enqueue(c); err != nil {
		return nil, err
	}
	return func(why error) { p.abandon(c, why) }, nil
}

// SubmitOwn is Submit for what the state itself wants, and asks for again if it is refused (false) or lost. It has no
// time-out. done may be nil.
func (g *Group[C, R]) SubmitOwn(cmds []C, done func([]R, error)) bool {
	return g.proposer.enqueue(&submission[C, R]{cmds: cmds, done: done, own: true}) == nil
}

// enqueue puts the call at the end of its queue, unless the role or a limit forbids it.
func (p *proposer[C, R]) enqueue(c *submission[C, R]) error {
	c.sizes, c.results = make([]int, len(c.cmds)), make([]R, len(c.cmds))
	c.queue = &p.queues[settling]
	adds, only, err := p.m.Measure(c.cmds, c.sizes)
	if err != nil {
		return err
	}
	if reader, ok := p.m.(Reader[C]); ok && !c.own {
		c.reads = reader.ReadSizes(c.cmds)
	}
	c.deferrable = c.deferrable && !p.r.leadership.transferring.Load()
	if only && !c.deferrable {
		c.queue = &p.queues[adding]
	}
	bytes := 0
	for _, size := range c.sizes {
		bytes += size
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	c.since = p.r.d.Monotonic()
	switch p.role {
	case following:
		return p.r.NotLeader()
	case stopped:
		return ErrUnavailable
	case leading:
		if !p.r.lease.heldAt(p.term, c.since) {
			return fmt.Errorf("%w: no majority answers", ErrUnavailable)
		}
	}
	if err := p.admit(c, adds, bytes); err != nil {
		p.counts.Overloaded++
		return err
	}
	c.queue.calls = append(c.queue.calls, c)
	c.queue.cmds += len(c.cmds)
	c.queue.bytes += bytes
	if c.deferrable {
		c.queue.deferrable += len(c.cmds)
	}
	p.wakeSender()
	return nil
}

// admit checks the limits. Called with mu held.
func (p *proposer[C, R]) admit(c *submission[C, R], adds, bytes int) error {
	l, config := c.queue, &p.r.c
	// Waiting empties the queue one window after the other; this is about what one takes.
	retry := config.CommitTimeout / 20
	switch {
	case l.cmds+len(c.cmds) > config.MaxQueued:
		return &OverloadedError{fmt.Sprintf("%d commands wait on %s", config.MaxQueued, config.Name), retry}
	case l.bytes+bytes > config.MaxQueuedBytes:
		return &OverloadedError{fmt.Sprintf("%d bytes of commands wait on %s", config.MaxQueuedBytes, config.Name), retry}
	case adds > 0:
		return p.m.CheckCapacity(l.cmds + adds)
	}
	return nil
}

// unlock gives mu back and tells what waits for the calls that were finished under it.
func (p *proposer[C, R]) unlock() {
	finished := p.finished
	p.finished = nil
	p.mu.Unlock()
	for _, c := range finished {
		if c.err != nil {
			c.done(nil, c.err)
		} else {
			c.done(c.results, nil)
		}
	}
}

// abandon ends a wait: what was not sent is taken out of the queue and fails with why; if something was sent the
// outcome is unknown.
func (p *proposer[C, R]) abandon(c *submission[C, R], why error) {
	p.mu.Lock()
	defer p.unlock()
	p.fail(c, why)
}

// expire fails the calls that are older than ApplyTimeout, but for the state's own.
func (p *proposer[C, R]) expire() {
	limit := p.r.c.ApplyTimeout
	why := fmt.Errorf("%w: not sent within %v", ErrUnavailable, limit)
	p.mu.Lock()
	defer p.unlock()
	now := p.r.d.Monotonic()
	old := func(c *submission[C, R]) bool {
		if now.Sub(c.since) < limit {
			return false
		}
		if !c.own {
			p.fail(c, why)
		}
		return true
	}
	for i := range p.queues {
		for _, c := range p.queues[i].calls {
			if !old(c) {
				break
			}
		}
	}
	for _, e := range p.inFlight {
		for i := 0; e.formed && i < len(e.refs); i++ { // they are the sender's before
			old(e.refs[i].call)
		}
	}
}

// countDequeued notes that the next command of a call waits no more. Called with mu held.
func (l *callQueue[C, R]) countDequeued(c *submission[C, R]) {
	l.cmds--
	l.bytes -= c.sizes[c.next]
	if c.deferrable {
		l.deferrable--
	}
}

// fail settles a call that will not get all its results: with why if nothing of it can have been applied, else with
// ErrUnknown. Called with mu held.
func (p *proposer[C, R]) fail(c *submission[C, R], why error) {
	for ; c.next < len(c.cmds); c.next++ {
		c.queue.countDequeued(c)
	}
	if c.sent > 0 {
		why = ErrUnknown
	}
	p.finish(c, why)
}

// finish has done called when mu is given back. Called with mu held.
func (p *proposer[C, R]) finish(c *submission[C, R], err error) {
	if c.finished {
		return
	}
	c.finished, c.err = true, err
	if err == ErrUnknown && !c.own {
		p.counts.Unknown++
	}
	if c.done != nil {
		p.finished = append(p.finished, c)
	}
}
