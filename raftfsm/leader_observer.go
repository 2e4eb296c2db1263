package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// These methods make the leader the machine's observer, with unlockDelivery, releaseLocks and wasDispatched.

// timerAdded gives the slot the locks that its timer had while it was absent.
func (l *leader) timerAdded(slot uint32, key timerKey) {
	locks := inflight.Flags(0)
	if len(l.absent) > 0 {
		locks = l.absent[key]
		delete(l.absent, key)
	}
	l.flags.Set(slot, locks)
}

// timerRemoved keeps the locks of the timer, and forgets all else about its slot.
func (l *leader) timerRemoved(slot uint32, key timerKey) {
	if locks := l.flags.At(slot) & inflight.LockCount; locks > 0 {
		l.absent[key.clone()] = locks
	}
	l.flags.Set(slot, 0)
	delete(l.touches, slot)
}

func (l *leader) timerEnded(slot uint32, how State) {
	if len(l.followers) > 0 {
		l.armFollowers(slot)
	}
	if how == Expired && l.countsSkips() {
		l.o.Skips.Expired.Add(1)
	}
}

func (l *leader) timerChanging(t target) { l.noteChangeInOverlap(&t) }

// tokenEnded forgets that the timer was dispatched: nobody has been given its new revision.
func (l *leader) tokenEnded(slot uint32) { l.flags.Set(slot, l.flags.At(slot)&inflight.LockCount) }

func (l *leader) timerDeclared(slot uint32, revision uint64) {
	*l.applied.of(slot) = recentApply{revision: revision}
}

// epochOpening notes which timers the leader before can have seen, and until when, by its own clock, it may have
// dispatched.
func (l *leader) epochOpening(entryClock int64) {
	l.forgetEndedOverlap()
	l.begun = l.s.revision
	l.reached = max(l.told, entryClock)
}

// entryApplied is called after each entry that was not stale.
func (l *leader) entryApplied(entryClock int64) {
	l.forgetEndedOverlap()
	l.told = entryClock
}

// stateReplaced forgets all flags, locks and unwritten touches. Any timer of the new state may be older than the epoch.
func (l *leader) stateReplaced() {
	l.flags = inflight.Table{}
	l.forgetLocksAndTouches()
	l.begun = l.s.revision
	l.told = l.s.clock
	l.reached = l.s.epochClock
}

func (l *leader) attemptFailed(queue queueKey, dead bool) {
	if l.o.Failed != nil && l.leads() {
		l.o.Failed(queue.namespace, queue.queue, dead)
	}
}

func (l *leader) runsSkipped(skipped *logv1.Skipped) {
	if l.countsSkips() {
		l.o.Skips.Overlap.Add(skipped.Overlap)
		l.o.Skips.Misfire.Add(skipped.Misfire)
		l.o.Skips.Merged.Add(skipped.Merged)
		l.o.Skips.Late.Add(skipped.Late)
	}
}

func (l *leader) noticeRaised(kind NoticeKind) {
	if l.o.Notices != nil && l.leads() {
		l.o.Notices[kind].Add(1)
	}
}

func (l *leader) letterDropped() {
	if l.countsSkips() {
		l.o.Skips.Letters.Add(1)
	}
}

func (l *leader) countsSkips() bool { return l.o.Skips != nil && l.leads() }
