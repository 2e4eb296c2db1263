package raftfsm

import (
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// Whether a consumer may have a timer decides what a cancel answers, so the leader must know it and keep it true until
// the cancel is applied. This file has the delivery locks, and all ways in which a timer may be in flight.

// lockDelivery locks a timer's delivery for a command that is proposed under the epoch, and returns the lock's number.
// It returns 0 if the epoch is over, since the command will change nothing.
func (l *leader) lockDelivery(epoch uint64, t *target) uint64 {
	switch {
	case epoch != l.epoch:
		return 0
	case t.found:
		l.flags.Set(t.slot, l.flags.At(t.slot)+1)
	default:
		l.absentLocks[t.key().clone()]++
	}
	return l.locks.Begin()
}

// unlockDelivery ends a lock of an epoch. It reports whether the target is pending and has no lock left.
func (l *leader) unlockDelivery(epoch, number uint64, t target) bool {
	if epoch != l.epoch || !l.locks.End(number) {
		return false
	}
	if t.found {
		n := l.flags.At(t.slot) - 1
		l.flags.Set(t.slot, n)
		return n&inflight.LockCount == 0
	}
	key := t.key()
	if n := l.absentLocks[key]; n > 1 {
		l.absentLocks[key.clone()] = n - 1
	} else {
		delete(l.absentLocks, key)
	}
	return false
}

// releaseLocks ends the delivery locks of a command and of its parts, and arms the slots that have no lock left.
func (l *leader) releaseLocks(epoch uint64, c *command) {
	for i := range c.parts {
		l.releaseLocks(epoch, &c.parts[i])
	}
	if c.lock == 0 {
		return
	}
	defer l.s.giveBack(l.s.borrow())
	t := l.s.find(c.namespace, c.id)
	if l.unlockDelivery(epoch, c.lock, t) {
		l.armUnchanged(&t)
	}
}

// release is releaseLocks for prepared commands that will not be applied.
func (l *leader) release(cmds []*Command) {
	for _, m := range cmds {
		var c command
		c.setFrom(m)
		l.releaseLocks(l.epoch, &c)
	}
}

func (l *leader) wasDispatched(slot uint32) bool { return l.flags.At(slot)&inflight.Dispatched != 0 }

// markInFlight marks the deliveries of an earlier leader as in flight, unless they are settled.
func (l *leader) markInFlight(tokens []Token) {
	for i := range tokens {
		k := &tokens[i]
		t := l.s.find(namespaceOrDefault(k.Namespace), k.ID)
		if !t.found || l.s.table.profiles[t.record.profile].parked {
			continue
		}
		if l.s.table.tokenRevision(&t.record) == k.Revision && t.record.attempt == k.Attempt {
			l.flags.Set(t.slot, l.flags.At(t.slot)|inflight.InFlight)
			l.flags.SetDispatchedAt(t.slot, k.DispatchedAt)
		}
	}
}

// revisionInFlight is the revision that this leader knows a consumer to have; 0 if none.
func (l *leader) revisionInFlight(t *target) uint64 {
	if !t.found || l.flags.At(t.slot)&inflight.InFlight == 0 {
		return 0
	}
	return l.s.table.tokenRevision(&t.record)
}

// inFlightBefore says, for a change that takes no delivery lock, whether the timer may have been dispatched. Below
// level 1 the log has no field for the answer.
func (l *leader) inFlightBefore(epoch uint64, namespace, id string) bool {
	if l.s.level == 0 {
		return false
	}
	t := l.s.find(namespaceOrDefault(namespace), id)
	return t.found && l.mayBeInFlight(epoch, &t)
}

// cancelIsLate reports whether a consumer may be at work on the timer, or may get it although it is cancelled.
func (l *leader) cancelIsLate(epoch uint64, t *target) bool {
	return l.mayBeInFlight(epoch, t) || l.oldRevisionMayStart(t) || l.s.hasLapsed(t) || l.wasReturnedUnanswered(t)
}

// mayBeInFlight reports whether a consumer may have the timer's present revision, from this leader or an earlier one.
func (l *leader) mayBeInFlight(epoch uint64, t *target) bool {
	return epoch == l.epoch && l.wasDispatched(t.slot) || l.earlierLeaderMayDispatch(epoch, t)
}

// revisionMayBeInFlight reports whether a consumer may have the target's present revision. Unlike mayBeInFlight it is not
// about earlier ones: a paused timer is never dispatched, and an at-most-once timer gets a new revision before it is.
func (l *leader) revisionMayBeInFlight(epoch uint64, t *target) bool {
	if l.s.table.profiles[t.record.profile].parked || l.s.table.header(&t.record).AtMostOnce {
		return false
	}
	return l.mayBeInFlight(epoch, t)
}

// earlierLeaderMayDispatch reports whether an earlier leader may have dispatched the timer, or still may: the revision
// is older than the epoch, and was due before the epoch began or within the margin after. For an at-most-once recurring
// timer the answer is about its previous run.
func (l *leader) earlierLeaderMayDispatch(epoch uint64, t *target) bool {
	switch h := l.s.table.header(&t.record); {
	case h.Spawns:
		return false // it never is
	case h.AtMostOnce:
		// It is gone when it is dispatched. Of a recurring timer, the due time before may wait for a consumer still,
		// also by a leader before.
		return h.Fired
	}
	if epoch != l.s.epoch {
		// The entry that opens the epoch is not applied yet: its clock is at most the one given out now.
		return t.record.nextDue <= max(l.lastEntryClock, l.entryClock)+l.failoverMargin()
	}
	return l.s.table.tokenRevision(&t.record) <= l.revisionBeforeEpoch && t.record.nextDue <= l.previousEpochClock+l.failoverMargin()
}

// hasLapsed reports whether an attempt got no answer in time: its consumer may have done the work, or still be at it.
func (s *state) hasLapsed(t *target) bool {
	if t.record.attempt == 0 {
		return false
	}
	c := s.table.body(&t.record)
	return slices.ContainsFunc(c.decodedExtra().GetFailures(), (*logv1.Failure).GetLapsed)
}

// awaitsEarlierAnswer reports whether a run which is past its limit of lateness must not expire yet. The leader before may
// have delivered it in time and crashed, and the log does not show that. The run is too late to be delivered again, but
// its consumer gets one lease from the failover on to ack or nack it. The executor asks again every second.
func (l *leader) awaitsEarlierAnswer(epoch uint64, t *target) bool {
	if !t.found || l.o.TestClock != nil || !l.mayBeInFlight(epoch, t) {
		return false
	}
	e := l.s.edit(t)
	expired := e.extra.ExpiryMs != 0 && l.now >= e.extra.ExpiryMs
	if e.extra.LateLimitMs == 0 || expired {
		return false
	}
	return epoch != l.s.epoch || l.now < l.s.epochClock+e.profile.retry.Lease
}

// A leader that is replaced early may dispatch until its lease ends, and sees none of its successor's changes. So a timer
// that was due at the failover can still be delivered after the successor has postponed it, counted a failed attempt or
// gone on to its next run. The record then no longer shows that the timer was due, and a cancel would answer CANCELLED.
//
// Each replica therefore remembers such timers for the first moments of an epoch. The followers do so too, because one of
// them may lead before those moments are over. No stored result depends on this memory.

// failoverMargin is how far past the clock of an epoch's first entry an earlier leader may dispatch, in milliseconds by
// its own clock.
func (l *leader) failoverMargin() int64 { return l.o.ClocksApart + l.o.LeaderLease }

// leadersMayOverlap reports whether an earlier leader may still dispatch at a time of the log's clock.
func (l *leader) leadersMayOverlap(clock int64) bool {
	return clock <= l.s.epochClock+l.failoverMargin()
}

// forgetEndedOverlap drops the memory of changed timers once no earlier leader can dispatch any more.
func (l *leader) forgetEndedOverlap() {
	if !l.leadersMayOverlap(l.s.clock) {
		l.changedInOverlap = nil
	}
}

// noteChangeInOverlap is called before a timer gets a new revision.
func (l *leader) noteChangeInOverlap(t *target) {
	if !l.leadersMayOverlap(l.s.clock) || !l.earlierLeaderMayDispatch(l.s.epoch, t) {
		return
	}
	if l.changedInOverlap == nil {
		l.changedInOverlap = map[uint64]struct{}{}
	}
	l.changedInOverlap[t.hashOf(0)] = struct{}{}
}

// oldRevisionMayStart reports whether an earlier leader may still dispatch the timer as it was before a change.
func (l *leader) oldRevisionMayStart(t *target) bool {
	if l.changedInOverlap == nil || !l.leadersMayOverlap(l.entryClock) {
		return false
	}
	_, found := l.changedInOverlap[t.hashOf(0)]
	return found
}

// maxReturned bounds leader.returned. A full map is emptied.
const maxReturned = 4096

// deliveryReturned remembers a delivery that has come back without having failed.
func (l *leader) deliveryReturned(key timerKey, created, due int64, m *logv1.Retry) {
	if l.returned == nil || len(l.returned) >= maxReturned {
		l.returned = map[timerKey]Returned{}
	}
	r := Returned{
		At:           l.s.clock,
		DispatchedAt: m.HandedMs,
		Epoch:        m.TokenEpoch,
		Attempt:      m.Attempt,
		Count:        1,
		Why:          strings.Clone(m.Error),
		created:      created,
	}
	if before := l.returned[key]; before.created == r.created {
		r.Count += before.Count
		r.unansweredDue = before.unansweredDue
	}
	if m.Lapsed {
		r.unansweredDue = due
	}
	l.returned[key.clone()] = r
}

// returnedOf is the last delivery of a timer that came back; nil if none is remembered.
func (l *leader) returnedOf(namespace, id string, created int64) *Returned {
	if r, ok := l.returned[timerKey{namespace, id}]; ok && r.created == created {
		return &r
	}
	return nil
}

// wasReturnedUnanswered reports whether the timer's present run was released because its consumer was lost. That
// consumer may have done the work, or still be at it.
func (l *leader) wasReturnedUnanswered(t *target) bool {
	r := l.returned[t.key()]
	if r.unansweredDue == 0 {
		return false
	}
	stored := l.s.table.body(&t.record)
	return r.created == stored.created && r.unansweredDue == stored.due
}
