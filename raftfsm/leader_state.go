package raftfsm

import (
	"cmp"
	"slices"
	"strings"
)

// leaderState is what the leader remembers beside the table: which timers it has dispatched, and which have a delivery
// lock. None of it is replicated, and no stored result depends on it. Guarded by FSM.mu.
//
// A cancel must be able to say whether the timer may have been delivered, and the answer must still be true when the
// cancel commits. So Prepare locks the timer's delivery for each command that would settle it, and Dispatch refuses a
// timer that has a lock.
type leaderState struct {
	// led is the epoch under which timers may be dispatched; 0 if none.
	led uint64
	// epoch is the epoch that the flags and locks belong to.
	epoch uint64
	// now is the leader's clock at the last Prepare; clock is what that gave to the entry, so that those on their way
	// do not run back.
	now, clock int64
	flags      flagTable
	// absent counts the locks on timers that are not in the table: a schedule is in flight, or an earlier command has
	// removed the timer. A timer that is added takes its locks over.
	absent map[timerKey]slotFlags
	locks  lockNumbers
	// touches are those that were not written, by slot.
	touches map[uint32]unwrittenTouch
	// followers has, by the slot of a notice, those of the later notices that wait for it (leader_notice.go).
	followers map[uint32][]uint32
	// spawns is what one call of Prepare has let become timers.
	spawns spawns
}

// slotFlags has two flags about a slot's timer and, in the bits below them, the number of its delivery locks.
type slotFlags uint32

const (
	// slotInFlight says that this revision was dispatched since Lead, or was taken over in flight from the previous
	// leader. slotDispatched says that it was dispatched under this epoch, even if Follow was called since.
	slotInFlight   slotFlags = 1 << 31
	slotDispatched slotFlags = 1 << 30
	slotLockCount  slotFlags = slotDispatched - 1
)

type timerKey struct{ namespace, id string }

// key is the target's, with texts of its own.
func (t *target) key() timerKey { return timerKey{strings.Clone(t.namespace), strings.Clone(t.id)} }

// lockNumbers numbers the delivery locks; a number is used once in the life of the process. Locks end roughly in order,
// so it only keeps the range from the oldest open lock on.
type lockNumbers struct {
	// last is the last number given.
	last uint64
	// open[i] is about the number last-len(open)+1+i; those before head have ended.
	open []bool
	head int
}

func (h *lockNumbers) take() uint64 {
	if h.head > 1024 && h.head*2 > len(h.open) {
		h.open = h.open[:copy(h.open, h.open[h.head:])]
		h.head = 0
	}
	h.open = append(h.open, true)
	h.last++
	return h.last
}

// end closes a lock and says whether it was open.
func (h *lockNumbers) end(number uint64) bool {
	i := number - (h.last - uint64(len(h.open)) + 1) // wraps if it is older than the span
	if i >= uint64(len(h.open)) || !h.open[i] {
		return false
	}
	h.open[i] = false
	for h.head < len(h.open) && !h.open[h.head] {
		h.head++
	}
	return true
}

func (h *lockNumbers) endAll() { h.open, h.head = h.open[:0], 0 }

func (l *leaderState) wasDispatched(slot uint32) bool { return l.flags.at(slot)&slotDispatched != 0 }

// lockDelivery locks the target's delivery for one command, and returns the lock's number.
func (l *leaderState) lockDelivery(t *target) uint64 {
	if t.pending {
		l.flags.set(t.slot, l.flags.at(t.slot)+1)
	} else {
		if l.absent == nil {
			l.absent = map[timerKey]slotFlags{}
		}
		l.absent[t.key()]++
	}
	return l.locks.take()
}

// unlockDelivery ends a lock of an epoch. It says whether the target is pending and has no lock left.
func (l *leaderState) unlockDelivery(epoch, number uint64, t *target) bool {
	if number == 0 || epoch != l.epoch || !l.locks.end(number) {
		return false
	}
	if t.pending {
		n := l.flags.at(t.slot) - 1
		l.flags.set(t.slot, n)
		return n&slotLockCount == 0
	}
	key := timerKey{t.namespace, t.id}
	if n := l.absent[key]; n > 1 {
		l.absent[t.key()] = n - 1
	} else {
		delete(l.absent, key)
	}
	return false
}

// occupy is called when a timer has come into a slot.
func (l *leaderState) occupy(t *target) {
	locks := slotFlags(0)
	if len(l.absent) > 0 {
		key := timerKey{t.namespace, t.id}
		locks = l.absent[key]
		delete(l.absent, key)
	}
	l.flags.set(t.slot, locks)
}

// changed is called when the record in a slot has a new revision, which nobody has been given.
func (l *leaderState) changed(slot uint32) { l.flags.set(slot, l.flags.at(slot)&slotLockCount) }

// vacate is called when a timer has left its slot.
func (l *leaderState) vacate(t *target) {
	if locks := l.flags.at(t.slot) & slotLockCount; locks > 0 {
		if l.absent == nil {
			l.absent = map[timerKey]slotFlags{}
		}
		l.absent[t.key()] = locks
	}
	l.flags.set(t.slot, 0)
	delete(l.touches, t.slot)
}

// reset forgets all flags, locks and unwritten touches.
func (l *leaderState) reset() {
	l.flags, l.touches, l.followers = flagTable{}, nil, nil
	clear(l.absent)
	l.locks.endAll()
}

// Lead allows dispatching under the epoch. The flags and locks of another epoch are forgotten, and their slots are
// armed again. Commands that were prepared under this epoch before Lead keep their locks.
func (f *FSM) Lead(epoch uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.enter(epoch)
	f.lead.led = epoch
	f.push()
}

// TakeOver marks the deliveries that the previous leader had in flight at a leadership transfer, so that they are not
// dispatched again and their tokens stay valid. It returns false, and marks nothing, if another epoch lies between from
// and the present one.
func (f *FSM) TakeOver(from uint64, tokens []Token) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := len(f.s.epochs)
	if f.lead.led == 0 || n < 2 || f.s.epochs[n-1].Epoch != f.lead.led || f.s.epochs[n-2].Epoch != from {
		return false
	}
	f.markInFlight(tokens)
	return true
}

// TakeOverFromParent is TakeOver for the new shard of a split that has just opened: the tokens are those of the shard
// that was split. It says no if this replica does not lead.
func (f *FSM) TakeOverFromParent(tokens []Token) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lead.led == 0 {
		return false
	}
	f.markInFlight(tokens)
	return true
}

// markInFlight marks the deliveries of an earlier leader as in flight, unless they are settled. Called with mu held.
func (f *FSM) markInFlight(tokens []Token) {
	for i := range tokens {
		k := &tokens[i]
		t := f.s.find(space(k.Namespace), k.ID)
		if !t.pending || f.s.table.profiles[t.record.profile].parked {
			continue
		}
		if f.s.table.tokenRevision(&t.record) == k.Revision && t.record.attempt == k.Attempt {
			f.lead.flags.set(t.slot, f.lead.flags.at(t.slot)|slotInFlight)
			f.lead.flags.setDispatchedAt(t.slot, k.DispatchedAt)
		}
	}
}

// Follow ends dispatching. Timers that were in flight count as due again and are armed. A delivery lock stays until its
// command is applied or released, or another epoch begins.
func (f *FSM) Follow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lead.led = 0
	f.rearm(func(n slotFlags) slotFlags { return n &^ slotInFlight })
	f.push()
}

// enter drops the flags and locks of any other epoch. Called with mu held.
func (f *FSM) enter(epoch uint64) {
	if epoch == f.lead.epoch {
		return
	}
	f.rearm(func(slotFlags) slotFlags { return 0 })
	clear(f.lead.absent)
	f.lead.locks.endAll()
	f.lead.epoch, f.lead.touches, f.lead.followers = epoch, nil, nil
}

// rearm changes the flags of all slots, and arms those that were in flight or locked in the order of (NextDue,
// Accepted). Called with mu held.
func (f *FSM) rearm(change func(slotFlags) slotFlags) {
	type noted struct {
		slot   uint32
		flags  slotFlags
		record record
	}
	var slots []noted
	f.lead.flags.each(func(slot uint32, n slotFlags) { slots = append(slots, noted{slot, n, f.s.table.at(slot)}) })
	slices.SortFunc(slots, func(a, b noted) int { return compareDue(&a.record, &b.record) })
	for i := range slots {
		t := &slots[i]
		f.lead.flags.set(t.slot, change(t.flags))
		if t.flags&(slotInFlight|slotLockCount) != 0 {
			f.arm(t.slot, &t.record)
		}
	}
}

func compareDue(a, b *record) int {
	if a.nextDue != b.nextDue {
		return cmp.Compare(a.nextDue, b.nextDue)
	}
	return cmp.Compare(a.accepted, b.accepted)
}

// Describe appends one DueInfo for each slot to out.
func (f *FSM) Describe(slots []uint32, out []DueInfo) []DueInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.touched = f.s.table.load(slots, (*view).touch)
	for _, slot := range slots {
		r := f.s.table.at(slot)
		if r.where == 0 {
			out = append(out, DueInfo{Ref: Ref{Slot: slot}})
			continue
		}
		n, p := f.lead.flags.at(slot), &f.s.table.profiles[r.profile]
		out = append(out, DueInfo{
			Ref:        Ref{Slot: slot, Revision: r.revision, Accepted: r.accepted},
			OK:         !p.parked && !f.s.owns.Closed && f.owns(&r),
			Namespace:  p.namespace,
			Queue:      p.queue,
			NextDue:    r.nextDue,
			Attempt:    r.attempt,
			Lease:      p.retry.Lease,
			Dispatched: n&slotInFlight != 0,
			Locked:     n&slotLockCount != 0,
		})
		info := &out[len(out)-1]
		if info.OK && f.s.cold.timers > 0 && f.waitsForLoader(slot, &r) {
			info.OK = false
		}
		if p.extra {
			f.describeExtra(info, &r)
		}
		if f.o.TestClock != nil {
			f.describeTestTime(info)
		}
	}
	return out
}

// describeExtra adds what few timers have.
func (f *FSM) describeExtra(info *DueInfo, r *record) {
	info.Header = f.s.table.header(r)
	info.Revision = cmp.Or(info.tokenRevision, r.revision)
	if due := f.trueDue(info.Slot, r, info.Header); due != r.nextDue && !info.Dispatched {
		info.NextDue, info.Corrects = due-correctAhead, true
	}
}

// Dispatch decides about each ref at an instant in Unix milliseconds, appends the Decision to out, and marks the timers
// that it delivers as in flight. The records belong to the caller. All refs are Refused unless this replica leads under
// the epoch.
func (f *FSM) Dispatch(epoch uint64, now int64, refs []Ref, out []Decision) []Decision {
	f.mu.Lock()
	defer f.mu.Unlock()
	leads := epoch != 0 && epoch == f.lead.led && epoch >= f.s.epoch && f.poison == nil
	for _, ref := range refs {
		// Load all records and blobs before the first is used, as readAhead does.
		if where := f.s.table.where(ref.Slot); where != 0 {
			f.touched += f.s.table.touchAll(where)
		}
	}
	for _, ref := range refs {
		r := f.s.table.at(ref.Slot)
		n := f.lead.flags.at(ref.Slot)
		same := r.where != 0 && f.s.table.tokenRevision(&r) == ref.Revision && r.accepted == ref.Accepted
		if !leads || !same || n&(slotInFlight|slotLockCount) != 0 {
			out = append(out, Decision{})
			continue
		}
		verdict := f.verdict(ref.Slot, &r, now)
		if verdict == Refused {
			out = append(out, Decision{})
			continue
		}
		if verdict == Deliver {
			f.lead.flags.set(ref.Slot, n|slotInFlight|slotDispatched)
			f.lead.flags.setDispatchedAt(ref.Slot, now)
		}
		out = append(out, Decision{Record: f.s.table.deliverable(&r), Verdict: verdict})
	}
	return out
}

// verdict decides about a timer that could be dispatched. Most have nothing to decide about.
func (f *FSM) verdict(slot uint32, r *record, now int64) Verdict {
	p := &f.s.table.profiles[r.profile]
	switch {
	case p.parked || f.s.owns.Closed || !f.owns(r):
		return Refused
	case !p.extra:
		return Deliver
	case f.o.TestClock != nil:
		now = f.o.TestClock(p.namespace)
	}
	c := f.s.table.body(r)
	switch g := headerOf(r, &c); {
	case g.Expiry != 0 && now >= g.Expiry:
		return PastExpiry
	case g.Repeats && (g.Spawns || r.attempt == 0 && f.missed(&c, now)):
		return Missed
	case g.AtMostOnce:
		return Ahead
	case g.follows && f.waitsForNotice(slot, r):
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
