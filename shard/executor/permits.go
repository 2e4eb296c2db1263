package executor

import (
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// A permit is one delivery's part of the limits of its queue. It lasts until the delivery is answered or its lease
// ends, also if the timer is cancelled or changed meanwhile, because the handler still runs. It moves with its shard
// (inflight.go).
//
// The caller of all that is not exported here holds the Exec's mu.

type permit struct {
	throttle *Throttle
	queue    Queue
	key      raftfsm.Key
	// answer is empty until the timer is dispatched.
	answer  Answer
	awaited bool
	// answered is true if its answer is on its way into the log.
	answered bool
	// lease is set once the timer has changed without an answer. It ends the permit at leaseEnd, Unix milliseconds.
	lease    *time.Timer
	leaseEnd int64
}

// Answer names the delivery that an ack or nack is for. The revision alone does not: timers share it that a restore has
// brought together from several shards, or that one entry has made at feature level 0.
type Answer struct {
	Namespace, ID string
	Revision      uint64
}

// Awaited reports whether an answer may free a permit that a delivery waits for, so it must not be deferred.
func (e *Exec) Awaited() bool { return e.awaited.Load() > 0 }

// Throttled reports whether deliveries with a permit are in flight.
func (e *Exec) Throttled() bool { return e.permitted.Load() > 0 }

// Answered is told of each answer to a delivery, also of one that is stale, after it is prepared and before it is
// proposed.
func (e *Exec) Answered(a Answer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	ref, ok := e.permitOf[a]
	if !ok {
		return
	}
	p := e.permits[ref]
	if p.lease != nil {
		e.release(ref, used)
		return
	}
	p.answered = true
	e.permits[ref] = p
}

func (e *Exec) grant(ref raftfsm.Ref, p permit) {
	p.awaited = p.throttle.nearLimit(p.key)
	if p.awaited {
		e.awaited.Add(1)
	}
	e.permits[ref] = p
	e.permitted.Add(1)
}

// indexPermit lets the answer to a delivery find its permit, if it has one.
func (e *Exec) indexPermit(ref raftfsm.Ref, a Answer) {
	if p, ok := e.permits[ref]; ok {
		p.answer = a
		e.permits[ref], e.permitOf[a] = p, ref
	}
}

func answerTo(r *raftfsm.Record) Answer {
	return Answer{Namespace: r.Namespace, ID: r.ID, Revision: r.Revision}
}

// leavePermit ends the permit of a slot whose timer has changed. If no answer has done that a handler still runs, and
// keeps it.
func (e *Exec) leavePermit(slot uint32, s *slotState) {
	ref := s.ref(slot)
	p, ok := e.permits[ref]
	if !ok || p.answered || s.state != stateInFlight {
		e.release(ref, used)
		return
	}
	e.keepUntil(ref, s.at)
}

// keepUntil keeps a permit without its timer, until it is answered or its lease ends.
func (e *Exec) keepUntil(ref raftfsm.Ref, leaseEnd int64) {
	p := e.permits[ref]
	answer := p.answer
	left := time.Duration(leaseEnd-e.loop.clock.read().millis) * time.Millisecond
	p.lease, p.leaseEnd = time.AfterFunc(left, func() { e.Answered(answer) }), leaseEnd
	e.permits[ref] = p
}

// permitEnd says how a permit ends.
type permitEnd uint8

const (
	// used: its delivery is over.
	used permitEnd = iota
	// unused: there was no delivery, so it does not count for a rate.
	unused
	// transferred: its delivery goes on, and the next leader counts it.
	transferred
)

// release ends the permit of a delivery, if it has one.
func (e *Exec) release(ref raftfsm.Ref, how permitEnd) {
	p, ok := e.permits[ref]
	if !ok {
		return
	}
	delete(e.permitOf, p.answer)
	delete(e.permits, ref)
	if p.lease != nil {
		p.lease.Stop()
	}
	e.permitted.Add(-1)
	if p.awaited {
		e.awaited.Add(-1)
	}
	p.throttle.release(p.key, how)
}

func (e *Exec) releaseAll(how permitEnd) {
	for ref := range e.permits {
		e.release(ref, how)
	}
}
