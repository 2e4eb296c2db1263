package raftfsm

import (
	"cmp"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// The executor asks what the timers in some slots are (describe), and then whether to deliver them (dispatch).

// describe is FSM.Describe.
func (l *leader) describe(slots []uint32, out []DueInfo) []DueInfo {
	l.prefetched = l.s.table.prefetchSlots(slots, (*view).prefetch)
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
		if p.extra {
			l.describeExtra(info, &r)
		}
		if info.OK && l.s.far.timers > 0 {
			l.holdForLoader(info, &r)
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
	leads := epoch != 0 && epoch == l.dispatchEpoch && epoch >= l.s.epoch
	for _, ref := range refs {
		// Load all records and blobs before the first is used, as readAhead does.
		if where := l.s.table.where(ref.Slot); where != 0 {
			l.prefetched += l.s.table.prefetchAll(where)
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
			l.s.far.useSlot(ref.Slot)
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
	case !p.extra && l.waitsForLoader(slot, r, 0):
		return Refused
	case !p.extra:
		return Deliver
	case l.o.TestClock != nil:
		now = l.o.TestClock(p.namespace)
	}
	c := l.s.table.body(r)
	switch h := headerOf(r, &c); {
	case h.Expiry != 0 && now >= h.Expiry:
		return PastExpiry
	case !h.Spawns && l.waitsForLoader(slot, r, h.Priority):
		return Refused
	case h.Recurs && (h.Spawns || r.attempt == 0 && l.hasMisfired(&c, now)):
		return Missed
	case h.AtMostOnce:
		return Ahead
	case h.follows && l.waitsForNotice(slot, r):
		return Refused
	}
	return Deliver
}

// holdForLoader keeps a timer that is due out of the ready list while far timers come before it. What needs no consumer
// happens all the same: a correction, a run that becomes a timer, and the expiry.
func (l *leader) holdForLoader(info *DueInfo, r *record) {
	now := l.nowIn(info.Namespace)
	isAskedAgain := l.o.Now != nil && r.nextDue > now+holdAheadMillis // before it fires
	if isAskedAgain || info.Dispatched || info.Spawns || info.Corrects || !l.waitsForLoader(info.Slot, r, info.Priority) {
		return
	}
	if info.Expiry == 0 {
		info.OK = false
	} else {
		info.NextDue = info.Expiry
	}
}

// waitsForLoader reports whether a far timer of its lane may come before the timer in a slot, and has the slot armed again
// when that is over.
func (l *leader) waitsForLoader(slot uint32, r *record, priority uint8) bool {
	c := &l.s.far
	if c.timers == 0 {
		return false
	}
	key := laneKey{queueKey: l.s.table.profiles[r.profile].queueKey(), class: laneClass(priority)}
	at := position{wake: r.nextDue, accepted: r.accepted} // timers fire by their due times, however early they wake
	before := c.laneBefore(key, at)
	if before == nil {
		return false
	}
	if before != c.unindexed {
		// A touched timer keeps its place in the lane. Else all that wake within its slack would have to fit into memory.
		at.wake -= l.s.table.header(r).touchLeeway()
	}
	if at.before(before.next) {
		return false
	}
	c.wait(before, slot, at)
	return true
}

// holdAheadMillis is how far the executor's clock may be ahead of Options.Now when it finds a timer due.
const holdAheadMillis = 1000

// mayWait is FSM.MayWait.
func (l *leader) mayWait(lease int64, answers []*Command) bool {
	for _, answer := range answers {
		c := answer.GetComplete()
		if c == nil {
			return false
		}
		t := l.s.find(namespaceOrDefault(c.Namespace), c.Id)
		if t.found && (l.s.table.profiles[t.record.profile].retry.Lease < lease || l.isRecurringAt(&t, c.Revision, c.Attempt)) {
			return false
		}
	}
	return true
}

// Each notice has a back-off of its own. After an outage of its receiver, "recovered" could therefore arrive before the
// "failing" that it ends, and the last word would be wrong. So a notice names the earlier ones that were pending when
// it was raised, and the leader does not dispatch it ahead of them.
//
// A receiver of webhooks gets them strictly one after the other. The consumers of a queue choose their own concurrency,
// and may take several in one call, so there a notice waits only for one whose attempt has failed.

// awaitedNotice finds an earlier notice that must be delivered before a timer. It is not found if there is none.
func (s *state) awaitedNotice(r *record) target {
	c := s.table.body(r)
	x := c.decodedExtra()
	for _, id := range x.GetFollows() {
		earlier := s.find(s.table.namespace(r), id)
		if earlier.found && !s.table.profiles[earlier.record.profile].parked && (x.Webhook != "" || earlier.record.attempt > 0) {
			return earlier
		}
	}
	return target{}
}

// waitsForNotice reports whether the timer in a slot is not to be dispatched yet, and has it armed again when that may
// be over.
func (l *leader) waitsForNotice(slot uint32, r *record) bool {
	earlier := l.s.awaitedNotice(r)
	if !earlier.found {
		return false
	}
	if l.waitingNotices == nil {
		l.waitingNotices = map[uint32][]uint32{}
	}
	if waiting := l.waitingNotices[earlier.slot]; !slices.Contains(waiting, slot) {
		l.waitingNotices[earlier.slot] = append(waiting, slot)
	}
	return true
}

// armWaitingNotices is called when the timer in a slot has ended. If this is missed, as at a split, the executor looks
// at the waiting notices again after a lease.
func (l *leader) armWaitingNotices(ended uint32) {
	for _, slot := range l.waitingNotices[ended] {
		if r := l.s.table.at(slot); r.where != 0 {
			l.arm(slot, &r)
		}
	}
	delete(l.waitingNotices, ended)
}

// On a server for tests each namespace has a clock that stands still (Options.TestClock). Timers count by it, and each
// command carries it into the log. Leases and retention stay in real time, and so does the executor: to it a timer is
// due long ago, or never.

func (l *leader) prepareTestClock(m *Command) {
	var c command
	c.setFrom(m)
	m.TestClockMs = l.o.TestClock(c.namespace)
	l.now = m.TestClockMs
	switch k := c.message.(type) { // the clock has stood still since
	case *logv1.Complete:
		k.HandedMs = m.TestClockMs
	case *logv1.Retry:
		k.HandedMs = m.TestClockMs
	}
}

func (l *leader) describeTestTime(info *DueInfo) {
	now := l.o.TestClock(info.Namespace)
	for _, at := range []*int64{&info.NextDue, &info.Expiry} {
		if *at > now {
			*at = maxDueMillis
		} else if *at != 0 {
			*at -= maxDueMillis // in the same order
		}
	}
}

// TestClockDue is the due time by its test clock of a timer that the executor knows as due long ago.
func TestClockDue(longAgo int64) int64 { return longAgo + maxDueMillis }

// TestClockScan is what a test clock has to know of a namespace.
type TestClockScan struct {
	// ID is that of the timer to which something happens first, at Due: it is due, expires or becomes missed. It is empty
	// if there is none.
	ID  string
	Due int64
	// Sum changes when any timer does.
	Sum uint64
}

// scanTestClock is FSM.ScanTestClock.
func (l *leader) scanTestClock(namespace string, opens func(queue string) int64, quotaLeft Usage, o *TestClockScan) {
	t, now := &l.s.table, l.o.TestClock(namespace)
	l.s.order.from(namespace, "", func(slot uint32) bool {
		r := t.at(slot)
		p := &t.profiles[r.profile]
		if p.namespace != namespace || p.parked {
			return p.namespace == namespace
		}
		h := t.header(&r)
		expiry := cmp.Or(h.Expiry, maxDueMillis)
		due := min(max(l.trueDue(slot, &r, h), opens(p.queue)), expiry)
		if due <= now && l.flags.At(slot) == 0 {
			l.arm(slot, &r)
		}
		if h.Spawns {
			c := t.body(&r)
			if quotaLeft.Timers < 1 || quotaLeft.Bytes < c.runQuotaBytes() {
				due = expiry
			}
		}
		if at, open := l.missedAt(&r); open && at > now { // the caller has seen to those that have passed
			due = min(due, at)
		}
		o.Sum += r.revision * r.accepted
		if o.ID == "" || due < o.Due {
			o.ID, o.Due = string(t.id(&r)), due
		}
		return true
	})
}
