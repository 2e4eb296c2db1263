package raftfsm

import (
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// leader prepares commands, decides what is dispatched, and answers what needs no entry. It has the clock and the rules.
// It remembers which timers it has dispatched, and which have a delivery lock. It changes nothing that is replicated,
// and no stored result depends on its memory. Every replica has one, since any may lead next. Guarded by FSM.mu.
//
// A cancel must be able to say whether the timer may have been delivered, and the answer must still be true when the
// cancel commits. So Prepare locks the timer's delivery for each command that would settle it, and Dispatch refuses a
// timer that has a lock.
type leader struct {
	*liveState
	o *Options

	// dispatchEpoch is the epoch under which timers may be dispatched; 0 if none.
	dispatchEpoch uint64
	// epoch is the epoch that the flags and locks belong to.
	epoch uint64
	// now is the leader's clock at the last Prepare; entryClock is the clock that it gave to the entry, kept so that
	// the clocks of entries in flight do not run back.
	now, entryClock int64
	// latestClock is the latest clock by which commands were prepared, since it last went back.
	latestClock int64
	// revisionBeforeEpoch is the last revision before the entry that opened the epoch, as far as this process knows: a
	// record of a later one cannot have been dispatched under an older epoch.
	revisionBeforeEpoch uint64
	// lastEntryClock is the clock of the last entry as it was written, previousEpochClock how far the clock of the
	// epoch before had come.
	lastEntryClock, previousEpochClock int64

	flags inflight.Table
	// absentLocks counts the locks on timers that are not in the table: a schedule is in flight, or an earlier command has
	// removed the timer. A timer that is added takes its locks over.
	absentLocks map[timerKey]inflight.Flags
	locks       inflight.Locks
	// touches are the touches that were not written, by slot (leader_touch.go).
	touches map[uint32]unwrittenTouch
	// waitingNotices has, by the slot of a notice, the slots of the later notices that wait for it
	// (leader_dispatch.go).
	waitingNotices map[uint32][]uint32
	// spawns is what one call of Prepare has let become timers, and placed the due times that it has placed in windows.
	spawns spawns
	placed []int64
	// recentApplies is what the leader remembers of recent applies.
	recentApplies recentApplies
	// localTimesChecked is the epoch in which a pass has found no outdated local time on disk. hasFoundLocalTime is about the
	// pass that is under way (far_rearm.go).
	localTimesChecked uint64
	hasFoundLocalTime bool
	// returned are deliveries that came back lately.
	returned map[timerKey]Returned
	// changedInOverlap has hashes of timers that an earlier leader may still dispatch (leader_inflight.go).
	changedInOverlap map[uint64]struct{}

	// hashes and slots are buffers.
	hashes []uint64
	slots  []uint32
}

// leads reports whether this replica leads under the epoch of the table.
func (l *leader) leads() bool { return l.dispatchEpoch != 0 && l.dispatchEpoch == l.s.epoch }

// nowIn is the present time of a namespace, for reads and far timers. No command asks for it.
func (l *leader) nowIn(namespace string) int64 {
	switch {
	case l.o.TestClock != nil:
		return l.o.TestClock(namespace)
	case l.o.Now != nil:
		return l.o.Now()
	}
	return l.s.clock
}

// needsSlot reports whether the leader remembers something by a timer's slot, beside its delivery locks.
func (l *leader) needsSlot(slot uint32, r *record, c *body) bool {
	return l.flags.At(slot)&^inflight.LockCount != 0 || l.waitingNotices[slot] != nil || l.hasUnwrittenTouch(slot, r, c)
}

// enterEpoch drops the flags and locks of any other epoch.
func (l *leader) enterEpoch(epoch uint64) {
	if epoch == l.epoch {
		return
	}
	l.resetFlags(func(inflight.Flags) inflight.Flags { return 0 })
	l.forgetLocksAndTouches()
	l.epoch = epoch
}

// forgetLocksAndTouches forgets all that is remembered of slots beside their flags.
func (l *leader) forgetLocksAndTouches() {
	clear(l.absentLocks)
	l.locks.EndAll()
	l.touches = nil
	l.waitingNotices = nil
}

// resetFlags changes the flags of all slots, and arms those that were in flight or locked in the order of (NextDue,
// Accepted).
func (l *leader) resetFlags(change func(inflight.Flags) inflight.Flags) {
	type noted struct {
		slot   uint32
		flags  inflight.Flags
		record record
	}
	var slots []noted
	l.flags.Each(func(slot uint32, n inflight.Flags) { slots = append(slots, noted{slot, n, l.s.table.at(slot)}) })
	slices.SortFunc(slots, func(a, b noted) int { return compareDue(&a.record, &b.record) })
	for i := range slots {
		t := &slots[i]
		l.flags.Set(t.slot, change(t.flags))
		if t.flags&(inflight.InFlight|inflight.LockCount) != 0 {
			l.arm(t.slot, &t.record)
		}
	}
}

// The methods from here on make the leader the machine's observer. Those about deliveries are in leader_inflight.go.

// timerAdded gives the slot the locks that its timer had while it was absent.
func (l *leader) timerAdded(slot uint32, key timerKey) {
	locks := inflight.Flags(0)
	if len(l.absentLocks) > 0 {
		locks = l.absentLocks[key]
		delete(l.absentLocks, key)
	}
	l.flags.Set(slot, locks)
}

// timerRemoved keeps the locks of the timer, and forgets all else about its slot.
func (l *leader) timerRemoved(slot uint32, key timerKey) {
	if locks := l.flags.At(slot) & inflight.LockCount; locks > 0 {
		l.absentLocks[key.clone()] = locks
	}
	l.flags.Set(slot, 0)
	delete(l.touches, slot)
}

func (l *leader) timerEnded(slot uint32, how State) {
	if len(l.waitingNotices) > 0 {
		l.armWaitingNotices(slot)
	}
	if how == Expired && l.countsSkips() {
		l.o.Skips.Expired.Add(1)
	}
}

func (l *leader) timerChanging(t target) { l.noteChangeInOverlap(&t) }

// tokenEnded forgets that the timer was dispatched: nobody has been given its new revision.
func (l *leader) tokenEnded(slot uint32) { l.flags.Set(slot, l.flags.At(slot)&inflight.LockCount) }

func (l *leader) timerDeclared(slot uint32, revision uint64) {
	*l.recentApplies.of(slot) = recentApply{revision: revision}
}

// epochOpening notes which timers the leader before can have seen, and until when, by its own clock, it may have
// dispatched.
func (l *leader) epochOpening(entryClock int64) {
	l.forgetEndedOverlap()
	l.revisionBeforeEpoch = l.s.revision
	l.previousEpochClock = max(l.lastEntryClock, entryClock)
}

// entryApplied is called after each entry that was not stale.
func (l *leader) entryApplied(entryClock int64) {
	l.forgetEndedOverlap()
	l.lastEntryClock = entryClock
}

// stateReplaced forgets all flags, locks and unwritten touches. Any timer of the new state may be older than the epoch.
func (l *leader) stateReplaced() {
	l.flags = inflight.Table{}
	l.forgetLocksAndTouches()
	l.revisionBeforeEpoch = l.s.revision
	l.lastEntryClock = l.s.clock
	l.previousEpochClock = l.s.epochClock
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
