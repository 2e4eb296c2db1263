package group

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// errLost says that an entry never came into the log. Not applied.
var errLost = errors.Join(ErrUnavailable, errors.New("the entry was refused"))

// send is the sender: the one goroutine that makes entries and hands them to Raft, in the order of their sequence. It
// ends when quit is closed and Raft is shut down.
func (p *proposer[C, R]) send(quit <-chan struct{}) {
	for {
		e := p.nextEntry()
		if e == nil {
			select {
			case <-p.wake:
				continue
			case <-p.deferralTimer.C:
				p.flushDeferred()
				continue
			case <-quit:
				return
			}
		}
		data, extensions := p.m.Form(e)
		if !p.markFormed(e, data != nil) {
			p.m.Lost(e.Commands)
			continue
		}
		// Without a time-out: Raft's loop takes it, or Raft is shut down. The future is left alone, since it may never
		// resolve; an entry that is refused is found out in Applied, by the change of leadership, or by the watchdog.
		p.r.raft.Load().ApplyLog(raft.Log{Data: data, Extensions: extensions}, 0)
	}
}

// ready reports whether there is an entry to be made, and room for it in the window. Called with mu held.
func (p *proposer[C, R]) ready() bool {
	if p.firstEntryWanted && (p.role == opening || p.role == pausing) {
		return true
	}
	l := &p.queues[settling]
	urgent := l.cmds > l.deferrable || p.queues[adding].cmds > 0 || p.entryWanted
	deferredEnough := l.deferrable >= maxDeferred || l.deferrable > 0 && p.deferral == deferralOver
	return (urgent || deferredEnough) && p.hasCapacity()
}

// hasCapacity reports whether entries may be made, and the window has room. Called with mu held.
func (p *proposer[C, R]) hasCapacity() bool {
	return p.role == leading && len(p.inFlight) < p.r.c.InFlight
}

// wakeSender wakes the sender if it has something to do: at once or, if all that waits is deferrable, at the next
// multiple of Config.DeferLimit. All groups of a node, and of nodes whose clocks agree, wake at the same instants, so
// their entries share disk writes and messages. Called with mu held, after any change that may matter.
func (p *proposer[C, R]) wakeSender() {
	switch {
	case p.ready():
		signal(p.wake)
	case p.deferral == noneDeferred && p.queues[settling].deferrable > 0 && p.hasCapacity():
		p.deferral = deferring
		p.deferralTimer.Reset(untilGrid(p.r.d.Monotonic(), p.r.c.DeferLimit))
	}
}

// flushDeferred has the deferred calls go with the next entry. It reports whether none is left.
func (p *proposer[C, R]) flushDeferred() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.queues[settling].deferrable == 0 {
		p.deferral = noneDeferred
		return true
	}
	p.deferral = deferralOver
	p.wakeSender()
	return false
}

// nextEntry begins the next entry with what waits; nil if there is nothing to send or the window is full.
func (p *proposer[C, R]) nextEntry() *Entry[C, R] {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.ready() {
		return nil
	}
	p.sequence++
	e := &Entry[C, R]{
		Proposer: p.r.incarnation,
		Sequence: p.sequence,
		Epoch:    p.term,
		First:    p.role != leading,
		Behind:   p.entryWanted,
		sentAt:   p.r.d.Monotonic(),
	}
	p.entryWanted = false
	p.inFlight = append(p.inFlight, e)
	if e.First {
		p.firstEntryWanted = false
		return e
	}
	// While both queues have commands, each gets half of the entry and what the other leaves of its half. They go first
	// in turn, so that a large command, which fits beside no other, is not passed over for ever. But deferred commands
	// go before those that came later.
	begins := p.sequence
	if p.deferral != noneDeferred {
		begins = settling
	}
	c, first, second := &p.r.c, &p.queues[begins%queueCount], &p.queues[(begins+1)%queueCount]
	if first.cmds > 0 && second.cmds > 0 {
		first.fill(e, c.EntryCommands/2, c.EntryBytes/2)
	}
	second.fill(e, c.EntryCommands, c.EntryBytes)
	first.fill(e, c.EntryCommands, c.EntryBytes)
	p.deferral = noneDeferred
	p.wakeSender()
	return e
}

// fill moves commands into an entry until it has so many, or carries and reads so many bytes. One that is larger
// travels alone.
func (l *callQueue[C, R]) fill(e *Entry[C, R], cmds, bytes int) {
	for len(l.calls) > 0 && len(e.refs) < cmds {
		c := l.calls[0]
		if c.next == len(c.cmds) {
			l.calls[0] = nil
			l.calls = l.calls[1:]
			continue
		}
		size, reads := c.sizes[c.next], 0
		if c.reads != nil {
			reads = c.reads[c.next]
		}
		if e.Bytes+e.reads+size+reads > bytes && len(e.refs) > 0 {
			return
		}
		l.countDequeued(c)
		e.Bytes += size
		e.reads += reads
		e.refs = append(e.refs, commandRef[C, R]{c, c.next})
		e.Commands = append(e.Commands, c.cmds[c.next])
		c.pending++
		c.sent++ // from here on nobody else may touch the command, so the call ends as unknown
		c.next++
	}
}

// markFormed notes that the bytes of an entry have been made, or are not wanted, and reports whether it is to be sent.
func (p *proposer[C, R]) markFormed(e *Entry[C, R], wanted bool) bool {
	p.mu.Lock()
	defer p.unlock()
	e.formed = true
	for _, r := range e.refused {
		p.counts.Rejected++
		r.call.sent--
		r.call.results[r.index] = r.result
		p.countResult(r.call)
	}
	if !wanted || e.ended { // nothing is left, or leadership has changed meanwhile
		p.failEntry(e, p.r.NotLeader())
		return false
	}
	p.counts.Entries++
	p.counts.Commands += uint64(len(e.Commands))
	return true
}

// countResult notes that one command of a call has its result. Called with mu held.
func (p *proposer[C, R]) countResult(c *submission[C, R]) {
	c.pending--
	switch {
	case c.pending > 0 || c.next < len(c.cmds):
	case c.stale:
		p.fail(c, ErrUnavailable)
	default:
		p.finish(c, nil)
	}
}

// removeInFlight takes an entry out of the window. Called with mu held.
func (p *proposer[C, R]) removeInFlight(e *Entry[C, R]) {
	e.ended = true
	p.inFlight = slices.DeleteFunc(p.inFlight, func(other *Entry[C, R]) bool { return other == e })
	p.wakeSender()
}

// Outcome is what came of an entry, as its state has it.
type Outcome[R any] struct {
	// Proposer, Sequence, Epoch and First are those of Entry.
	Proposer, Sequence, Epoch uint64
	First                     bool
	// Stale is true if the epoch was over: the entry has changed nothing, and may be proposed again.
	Stale   bool
	Results []R
}

// Applied completes the calls of an entry that this replica has applied. Called by State.Apply.
func (g *Group[C, R]) Applied(entry *raft.Log, o Outcome[R]) {
	if o.Proposer != g.incarnation {
		return
	}
	if o.First && o.Epoch == entry.Term {
		g.leadership.firstEntryApplied(o.Epoch)
	}
	if lost := g.proposer.complete(o); len(lost) > 0 {
		g.proposer.m.Lost(lost)
	}
}

// complete returns the commands of entries that will never be applied.
func (p *proposer[C, R]) complete(o Outcome[R]) (lost []C) {
	p.mu.Lock()
	defer p.unlock()
	// Entries are handed to Raft, and come into the log, in the order of their sequence: one that was passed over was
	// refused and never comes.
	for len(p.inFlight) > 0 && p.inFlight[0].Sequence < o.Sequence {
		e := p.inFlight[0]
		lost = append(lost, e.Commands...)
		p.failEntry(e, errLost)
	}
	if len(p.inFlight) == 0 || p.inFlight[0].Sequence != o.Sequence {
		return lost
	}
	e := p.inFlight[0]
	for i, place := range e.refs {
		c := place.call
		c.results[place.index] = o.Results[i]
		if o.Stale {
			c.stale = true
			c.sent--
		}
		p.countResult(c)
	}
	p.removeInFlight(e)
	return lost
}

// failEntry fails the calls of an entry in flight and takes it out of the window. Called with mu held.
func (p *proposer[C, R]) failEntry(e *Entry[C, R], why error) {
	p.removeInFlight(e)
	if !e.formed {
		return // its commands are the sender's, and markFormed fails its waiters
	}
	for _, place := range e.refs {
		place.call.pending--
		if why != ErrUnknown {
			place.call.sent--
		}
	}
	for _, place := range e.refs {
		p.fail(place.call, why)
	}
}

// setRole changes the role. Unless it goes on to lead in the same term, all waiters are failed.
func (p *proposer[C, R]) setRole(next role, term uint64, why error) {
	p.mu.Lock()
	defer p.unlock()
	if p.role == stopped {
		return
	}
	same := p.term == term && next != following && next != stopped
	p.role, p.term, p.firstEntryWanted = next, term, next == opening
	if !same {
		p.failAll(why)
	}
	p.wakeSender()
}

// failAll fails all waiters: what is in flight is unknown, what waits was not applied. Called with mu held.
func (p *proposer[C, R]) failAll(why error) {
	for len(p.inFlight) > 0 {
		p.failEntry(p.inFlight[0], ErrUnknown)
	}
	for i := range p.queues {
		for _, c := range p.queues[i].calls {
			p.fail(c, why)
		}
		p.queues[i].calls = nil
	}
}

// failWaiters fails all waiters of a leader that no majority answers. What is in flight may still be applied.
func (p *proposer[C, R]) failWaiters() {
	p.mu.Lock()
	defer p.unlock()
	p.failAll(ErrUnavailable)
}

// requestEntry asks for an entry, whether commands wait or not.
func (p *proposer[C, R]) requestEntry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.role == leading {
		p.entryWanted = true
		p.wakeSender()
	}
}

// requestFirstEntry asks for another first entry of the term: the one before may have been refused.
func (p *proposer[C, R]) requestFirstEntry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.role == opening || p.role == pausing {
		p.firstEntryWanted = true
		p.wakeSender()
	}
}

// oldestInFlight is when the oldest entry in flight was sent; false if there is none.
func (p *proposer[C, R]) oldestInFlight() (at time.Time, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.inFlight) == 0 {
		return time.Time{}, false
	}
	return p.inFlight[0].sentAt, true
}

func (p *proposer[C, R]) stats() ProposerStats {
	p.mu.Lock()
	defer p.mu.Unlock()
	stats := p.counts
	stats.InFlight = len(p.inFlight)
	for i := range p.queues {
		stats.Queued += p.queues[i].cmds
		stats.QueuedBytes += p.queues[i].bytes
	}
	return stats
}

// pause keeps what comes waiting; false if this replica does not lead in the term.
func (p *proposer[C, R]) pause(term uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.role != leading || p.term != term {
		return false
	}
	p.role = pausing
	return true
}

// proposals is a proposer of whatever commands.
type proposals interface {
	send(quit <-chan struct{})
	setRole(next role, term uint64, why error)
	failWaiters()
	requestFirstEntry()
	requestEntry()
	flushDeferred() bool
	pause(term uint64) bool
	expire()
	oldestInFlight() (at time.Time, found bool)
	stats() ProposerStats
}
