package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// leader prepares commands, decides what is dispatched, and answers what needs no entry. It has the clock and the rules.
// It remembers which timers it has dispatched, and which have a delivery lock. It reads the state and never changes it,
// and no stored result depends on its memory. Every replica has one, since any may lead next. Guarded by FSM.mu.
//
// A cancel must be able to say whether the timer may have been delivered, and the answer must still be true when the
// cancel commits. So Prepare locks the timer's delivery for each command that would settle it, and Dispatch refuses a
// timer that has a lock.
type leader struct {
	*liveState
	o *Options

	// led is the epoch under which timers may be dispatched; 0 if none.
	led uint64
	// epoch is the epoch that the flags and locks belong to.
	epoch uint64
	// now is the leader's clock at the last Prepare; clock is what that gave to the entry, so that those on their way
	// do not run back.
	now, clock int64
	// latest is the latest clock by which commands were prepared, since it last went back.
	latest int64
	// begun is the last revision before the entry that opened the epoch, as far as this process knows: a record of a
	// later one cannot have been dispatched under an older epoch.
	begun uint64
	// told is the clock of the last entry as it was written, reached how far that of the epoch before had come.
	told, reached int64

	flags inflight.Table
	// absent counts the locks on timers that are not in the table: a schedule is in flight, or an earlier command has
	// removed the timer. A timer that is added takes its locks over.
	absent map[timerKey]inflight.Flags
	locks  inflight.Locks
	// touches are those that were not written, by slot.
	touches map[uint32]unwrittenTouch
	// followers has, by the slot of a notice, those of the later notices that wait for it (leader_notice.go).
	followers map[uint32][]uint32
	// spawns is what one call of Prepare has let become timers, and placed the due times that it has placed in windows.
	spawns spawns
	placed []int64
	// applied is what the leader remembers of recent applies.
	applied recentApplies
	// returned are deliveries that came back lately.
	returned map[timerKey]Returned
	// changedInOverlap has hashes of timers that an earlier leader may still dispatch (leader_overlap.go).
	changedInOverlap map[uint64]struct{}

	// hashes and slots are buffers.
	hashes []uint64
	slots  []uint32
}

type timerKey struct{ namespace, id string }

func (t *target) key() timerKey { return timerKey{namespace: t.namespace, id: t.id} }

// clone is the key with texts of its own.
func (k timerKey) clone() timerKey {
	return timerKey{namespace: strings.Clone(k.namespace), id: strings.Clone(k.id)}
}

func (l *leader) wasDispatched(slot uint32) bool { return l.flags.At(slot)&inflight.Dispatched != 0 }

// lockDelivery locks a timer's delivery for a command that is proposed under the epoch, and returns the lock's number.
// It returns 0 if the epoch is over, since the command will change nothing.
func (l *leader) lockDelivery(epoch uint64, t *target) uint64 {
	switch {
	case epoch != l.epoch:
		return 0
	case t.pending:
		l.flags.Set(t.slot, l.flags.At(t.slot)+1)
	default:
		l.absent[t.key().clone()]++
	}
	return l.locks.Begin()
}

// unlockDelivery ends a lock of an epoch. It says whether the target is pending and has no lock left.
func (l *leader) unlockDelivery(epoch, number uint64, t target) bool {
	if epoch != l.epoch || !l.locks.End(number) {
		return false
	}
	if t.pending {
		n := l.flags.At(t.slot) - 1
		l.flags.Set(t.slot, n)
		return n&inflight.LockCount == 0
	}
	key := t.key()
	if n := l.absent[key]; n > 1 {
		l.absent[key.clone()] = n - 1
	} else {
		delete(l.absent, key)
	}
	return false
}

// markInFlight marks the deliveries of an earlier leader as in flight, unless they are settled.
func (l *leader) markInFlight(tokens []Token) {
	for i := range tokens {
		k := &tokens[i]
		t := l.s.find(space(k.Namespace), k.ID)
		if !t.pending || l.s.table.profiles[t.record.profile].parked {
			continue
		}
		if l.s.table.tokenRevision(&t.record) == k.Revision && t.record.attempt == k.Attempt {
			l.flags.Set(t.slot, l.flags.At(t.slot)|inflight.InFlight)
			l.flags.SetDispatchedAt(t.slot, k.DispatchedAt)
		}
	}
}

// enter drops the flags and locks of any other epoch.
func (l *leader) enter(epoch uint64) {
	if epoch == l.epoch {
		return
	}
	l.rearm(func(inflight.Flags) inflight.Flags { return 0 })
	l.forgetLocksAndTouches()
	l.epoch = epoch
}

// forgetLocksAndTouches forgets all that is remembered of slots beside their flags.
func (l *leader) forgetLocksAndTouches() {
	clear(l.absent)
	l.locks.EndAll()
	l.touches = nil
	l.followers = nil
}

// rearm changes the flags of all slots, and arms those that were in flight or locked in the order of (NextDue,
// Accepted).
func (l *leader) rearm(change func(inflight.Flags) inflight.Flags) {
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

func compareDue(a, b *record) int {
	if a.nextDue != b.nextDue {
		return cmp.Compare(a.nextDue, b.nextDue)
	}
	return cmp.Compare(a.accepted, b.accepted)
}

// describe is FSM.Describe.
func (l *leader) describe(slots []uint32, out []DueInfo) []DueInfo {
	l.touched = l.s.table.load(slots, (*view).touch)
	for _, slot := range slots {
		r := l.s.table.at(slot)
		if r.where == 0 {
			out = append(out, DueInfo{Ref: Ref{Slot: slot}})
			continue
		}
		n, p := l.flags.At(slot), &l.s.table.profiles[r.profile]
		out = append(out, DueInfo{
			Ref:        Ref{Slot: slot, Revision: r.revision, Accepted: r.accepted},
			OK:         !p.parked && !l.s.ownership.Closed && l.s.owns(&r),
			Namespace:  p.namespace,
			Queue:      p.queue,
			NextDue:    r.nextDue,
			Attempt:    r.attempt,
			Lease:      p.retry.Lease,
			Dispatched: n&inflight.InFlight != 0,
			Locked:     n&inflight.LockCount != 0,
		})
		info := &out[len(out)-1]
		if info.OK && l.s.cold.timers > 0 && l.waitsForLoader(slot, &r) {
			info.OK = false
		}
		if p.extra {
			l.describeExtra(info, &r)
		}
		if l.o.TestClock != nil {
			l.describeTestTime(info)
		}
	}
	return out
}

// describeExtra adds what few timers have.
func (l *leader) describeExtra(info *DueInfo, r *record) {
	info.Header = l.s.table.header(r)
	info.Revision = cmp.Or(info.tokenRevision, r.revision)
	if due := l.trueDue(info.Slot, r, info.Header); due != r.nextDue && !info.Dispatched {
		info.NextDue, info.Corrects = due-correctAhead, true
	}
}

// dispatch is FSM.Dispatch.
func (l *leader) dispatch(epoch uint64, now int64, refs []Ref, out []Decision) []Decision {
	leads := epoch != 0 && epoch == l.led && epoch >= l.s.epoch
	for _, ref := range refs {
		// Load all records and blobs before the first is used, as readAhead does.
		if where := l.s.table.where(ref.Slot); where != 0 {
			l.touched += l.s.table.touchAll(where)
		}
	}
	for _, ref := range refs {
		r := l.s.table.at(ref.Slot)
		n := l.flags.At(ref.Slot)
		same := r.where != 0 && l.s.table.tokenRevision(&r) == ref.Revision && r.accepted == ref.Accepted
		if !leads || !same || n&(inflight.InFlight|inflight.LockCount) != 0 {
			out = append(out, Decision{})
			continue
		}
		verdict := l.verdict(ref.Slot, &r, now)
		if verdict == Refused {
			out = append(out, Decision{})
			continue
		}
		if verdict == Deliver {
			l.flags.Set(ref.Slot, n|inflight.InFlight|inflight.Dispatched)
			l.flags.SetDispatchedAt(ref.Slot, now)
		}
		out = append(out, Decision{Record: l.s.table.deliverable(&r), Verdict: verdict})
	}
	return out
}

// verdict decides about a timer that could be dispatched. Most have nothing to decide about.
func (l *leader) verdict(slot uint32, r *record, now int64) Verdict {
	p := &l.s.table.profiles[r.profile]
	switch {
	case p.parked || l.s.ownership.Closed || !l.s.owns(r):
		return Refused
	case !p.extra:
		return Deliver
	case l.o.TestClock != nil:
		now = l.o.TestClock(p.namespace)
	}
	c := l.s.table.body(r)
	switch g := headerOf(r, &c); {
	case g.Expiry != 0 && now >= g.Expiry:
		return PastExpiry
	case g.Repeats && (g.Spawns || r.attempt == 0 && l.missed(&c, now)):
		return Missed
	case g.AtMostOnce:
		return Ahead
	case g.follows && l.waitsForNotice(slot, r):
		return Refused
	}
	return Deliver
}

// Record returns the timer in a slot; nil if the slot is free.
func (f *FSM) Record(slot uint32) *Record {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.s.table.at(slot); r.where != 0 {
		return f.s.table.deliverable(&r)
	}
	return nil
}
