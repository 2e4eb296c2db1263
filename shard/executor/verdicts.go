package executor

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// reproposeMillis is how long a slot waits for the command that follows from a verdict, in milliseconds, until it is
// looked at again. A second command for the same revision changes nothing.
const reproposeMillis = 1000

// maxProposedSlots is for how many slots at once commands are proposed without a consumer (timers that expire, repeats
// whose due times become timers). The others of a pile are put off, so that it flows at this rate a second at least,
// and does not crowd the proposer.
const maxProposedSlots = 16_384

// verdictCommand is a command that a Take has found to be necessary, because the table did not simply give the timer
// out.
type verdictCommand struct {
	cmd *raftfsm.Command
	// entry and delivery are set if the command completes an at-most-once timer, which is dispatched once it is
	// applied.
	entry    readyEntry
	delivery Delivery
}

// addCommand notes a command that follows from a verdict, and keeps its slot back. The caller holds mu.
func (e *Exec) addCommand(decision raftfsm.Decision, entry readyEntry, now reading) {
	r := decision.Record
	s := *e.slots.get(entry.slot)
	at := now.millis + reproposeMillis
	if s.at > at {
		e.rearm = append(e.rearm, entry.slot)
	}
	s.state, s.list, s.proposed, s.at = stateLocked, nil, true, at
	a := verdictCommand{}
	switch decision.Verdict {
	case raftfsm.Missed:
		e.stats.missed.Add(1)
		a.cmd = advanceOf(r)
	case raftfsm.PastExpiry:
		e.stats.expired.Add(1)
		a.cmd = expireOf(r)
	case raftfsm.Ahead:
		a.cmd = &raftfsm.Command{Kind: &logv1.Command_Complete{Complete: &logv1.Complete{
			Namespace:  r.Namespace,
			Id:         r.ID,
			Revision:   r.Revision,
			Attempt:    r.Attempt,
			TokenEpoch: e.epoch,
			HandedMs:   now.millis,
			Ahead:      true,
		}}}
		a.entry, a.delivery = entry, Delivery{Record: r, Token: e.token(r)}
	}
	e.proposedSlots++
	e.slots.put(entry.slot, s)
	e.buffers.commands = append(e.buffers.commands, a)
}

func advanceOf(r *raftfsm.Record) *raftfsm.Command {
	return &raftfsm.Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{
		Namespace: r.Namespace, Id: r.ID, Revision: r.Revision, Attempt: r.Attempt,
	}}}
}

func expireOf(r *raftfsm.Record) *raftfsm.Command {
	return &raftfsm.Command{Kind: &logv1.Command_Expire{Expire: &logv1.Expire{
		Namespace: r.Namespace, Id: r.ID, Revision: r.Revision, Attempt: r.Attempt,
	}}}
}

// proposal is the commands of one Take.
type proposal struct {
	queue    Queue
	commands []verdictCommand
	// completion is that of its at-most-once timers; nil if it has none.
	completion *Completion
}

// propose hands on what a Take has asked for, and returns the Completion of its at-most-once timers, if any. What is
// not taken, or gets lost, is asked for again when the wheel brings the slot out. It is called under no lock.
func (e *Exec) propose(q Queue, list []verdictCommand) *Completion {
	p := &proposal{queue: q, commands: list}
	cmds := make([]*raftfsm.Command, len(list))
	for i, a := range list {
		cmds[i] = a.cmd
		if a.delivery.Record == nil {
			continue
		}
		if p.completion == nil {
			p.completion = NewCompletion(0, e.unsent())
		}
		p.completion.Count++
		p.completion.Bytes += sizeOf(a.delivery.Record)
	}
	if !e.o.Settle(cmds, func(o Outcome) { e.finish(p, o) }) {
		e.finish(p, Outcome{})
	}
	return p.completion
}

func (e *Exec) unsent() *Unsent {
	if e.o.Limiter == nil {
		return nil
	}
	return e.o.Limiter.Unsent()
}

// sizeOf is about the size of a timer's delivery, and no less.
func sizeOf(r *raftfsm.Record) int {
	const fixedParts, pairParts = 384, 16 // times, numbers, signature and trace; tags and lengths
	size := fixedParts + 2*(len(r.Namespace)+len(r.ID)) + len(r.Queue) + len(r.ContentType) + len(r.Payload) + r.Extra.SizeVT()
	for _, pairs := range [][]*raftfsm.Pair{r.Headers, r.Labels} {
		for _, p := range pairs {
			size += pairParts + len(p.Key) + len(p.Value)
		}
	}
	return size
}

// finish is called with the outcome of a proposal. What was completed goes to the caller of the Take, whether this
// replica still leads or not, and the queue, which may have more to give, is looked at.
func (e *Exec) finish(p *proposal, o Outcome) {
	now := e.loop.clock.read()
	var completed []Delivery
	for i, a := range p.commands {
		d := a.delivery
		switch {
		case d.Record == nil:
		case o.Unknown:
			e.unsent().LoseOne(LostOutcomeUnknown, d.Record.Namespace, d.Record.ID)
		case o.Results != nil && o.Results[i].Code == raftfsm.OK:
			d.DispatchedAt, d.Token.DispatchedAt = now.millis, now.millis
			e.observe(a.entry, d.Record, now)
			completed = append(completed, d)
		}
	}
	e.o.Meter.fired(p.queue.Stream(), completed, e.microsIn(p.queue.Namespace, now))
	if p.completion != nil {
		p.completion.Finish(completed)
	}

	e.mu.Lock()
	e.proposing--
	if e.proposing == 0 && e.proposed != nil {
		close(e.proposed)
		e.proposed = nil
	}
	if o.Results != nil {
		e.toNotify = append(e.toNotify, p.queue)
	} else {
		e.retryListIn(p.queue, now, leaseRetry)
	}
	e.mu.Unlock()
	e.wake()
}

// clearProposed notes that a slot waits for its command no more. The caller holds mu.
func (e *Exec) clearProposed(s *slotState) {
	if s.proposed {
		e.proposedSlots--
	}
}

// unattended settles what needs no consumer: a timer that has expired or is to be corrected, and a recurring timer that
// makes timers of its due times. It says when the slot is to come out of the wheel again, or false if it is none. The
// caller holds mu.
func (e *Exec) unattended(slot uint32, info *raftfsm.DueInfo, now int64, w *work) (at int64, ok bool) {
	expired := info.Expiry != 0 && now >= info.Expiry
	if !expired && (!info.Spawns && !info.Corrects || info.NextDue > now) || info.Locked || info.Dispatched {
		return 0, false
	}
	if s := e.slots.get(slot); s != nil && s.proposed && s.at > now {
		return s.at, true
	}
	if s := e.slots.get(slot); s != nil {
		e.forget(slot, s)
	}
	if e.proposedSlots >= maxProposedSlots {
		at = now + reproposeMillis + int64(e.slots.count[stateLocked]-e.proposedSlots)*1000/maxProposedSlots
		e.slots.put(slot, newSlotState(info.Ref, stateLocked, at))
		return at, true
	}
	r := e.o.Table.Record(slot)
	if !isOf(r, info.Ref) {
		return 0, false // It has changed, and an op is on its way.
	}
	if expired {
		e.stats.expired.Add(1)
		w.settle(e, expireOf(r))
	} else {
		cmd := advanceOf(r)
		if info.Corrects {
			cmd.GetAdvance().Next = &logv1.Next{} // tells it from one that adds timers
		}
		w.settle(e, cmd)
	}
	at = now + reproposeMillis
	e.proposedSlots++
	s := newSlotState(info.Ref, stateLocked, at)
	s.proposed = true
	e.slots.put(slot, s)
	return at, true
}
