package raftfsm

import (
	"cmp"
	"math"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
	"github.com/carillon-timers/carillon/wheel/minheap"
)

// A side record is dropped when its next due time has come (table_kind.go has the kinds). The most frequent is the
// receipt: it says how a timer ended, for as long as the timer's Retention wants.

// sideRecords counts the side records, and knows which goes next. Of all their kinds only undo copies may be in the store.
type sideRecords struct {
	of    map[string]*sideRecordHeap // by stored namespace
	count int
	// pinnedBytes is the memory of those that cannot be spilled.
	pinnedBytes int64
	// jobs are the stored namespaces that have copies of cancelled timers, by tenant (cmd_undo.go).
	jobs map[string]map[string]bool
	// notBefore is no later than when the next one goes.
	notBefore int64
}

// sideRecordHeap has the side records of a namespace that are in the table, the next to go first. It also has items of
// some that have gone. Usage counts those in the store too, but for their bytes.
type sideRecordHeap struct {
	minheap.Heap[sideRecordItem]
	inTable int
	// cancelled counts the undo copies of cancelled timers, in table and store.
	cancelled int64
	Usage
}

type sideRecordItem struct {
	end      int64
	accepted uint64
	slot     uint32
}

func (r sideRecordItem) Less(other sideRecordItem) bool {
	return cmp.Or(cmp.Compare(r.end, other.end), cmp.Compare(r.accepted, other.accepted)) < 0
}

func (s *state) hasGone(item sideRecordItem) bool {
	return s.table.at(item.slot).accepted != item.accepted
}

// countSideRecord counts a side record in or, if n is -1, out.
func (s *state) countSideRecord(namespace string, c *body, n int) {
	more, cancelled := Usage{Timers: int64(n)}, int64(0)
	if kindOf(namespace) != undoCopyRecord {
		more.Bytes = int64(n * (len(c.id) + len(c.extra)))
		s.sideRecords.pinnedBytes += more.Bytes + int64(n*(2*timerOverhead+heldOverhead))
	} else if c.isCopyOfCancelled() {
		cancelled = int64(n)
	}
	s.sideRecords.add(namespace, more, cancelled)
}

func (c *body) isCopyOfCancelled() bool { return c.decodedExtra().GetBefore().GetCancelled() }

// add adds to the usage of a namespace, and to its copies of cancelled timers.
func (all *sideRecords) add(namespace string, more Usage, cancelled int64) {
	h := all.of[namespace]
	if h == nil {
		h = &sideRecordHeap{}
		all.of[namespace] = h
	}
	all.count, h.Usage = all.count+int(more.Timers), h.Plus(more)
	h.cancelled += cancelled
	if h.Timers == 0 {
		delete(all.of, namespace)
	}
	switch {
	case cancelled > 0:
		all.addJob(namespace)
	case cancelled < 0 && h.cancelled == 0:
		all.dropJob(namespace)
	}
}

func (all *sideRecords) dropJob(namespace string) {
	tenant := TenantOf(namespace)
	delete(all.jobs[tenant], namespace)
	if len(all.jobs[tenant]) == 0 {
		delete(all.jobs, tenant)
	}
}

func (all *sideRecords) addJob(namespace string) {
	tenant := TenantOf(namespace)
	if all.jobs[tenant] == nil {
		all.jobs[tenant] = map[string]bool{}
	}
	all.jobs[tenant][namespace] = true
}

// indexSideRecord follows a side record into the table or, if n is -1, out of it. It has been counted.
func (s *state) indexSideRecord(namespace string, r *record, n int) {
	all := &s.sideRecords
	h := all.of[namespace]
	if h == nil { // it was the last
		return
	}
	h.inTable += n
	switch {
	case n > 0:
		h.Push(sideRecordItem{r.nextDue, r.accepted, s.table.slotOf(r)})
		all.notBefore = min(all.notBefore, r.nextDue)
	case h.Len() > 2*h.inTable: // an ID that is used again and again leaves an item each time
		h.DeleteFunc(s.hasGone)
	}
}

// maxDroppedPayloads is where the dropping of undo copies ends, in bytes: a replica that has them on disk reads them under
// the lock.
const maxDroppedPayloads = 1 << 20

// dropSideRecords drops up to so many side records of a namespace, in their order, for as long as goes returns true. It
// returns how many, and an instant that is not after the end of the next.
func (s *state) dropSideRecords(namespace string, most int, goes func(kept Usage, end int64) bool) (dropped int, next int64) {
	payloads := s.payloads
	for h := s.sideRecords.of[namespace]; h != nil && h.Timers > 0; dropped++ {
		for h.Len() > 0 && s.hasGone(h.Min()) {
			h.Pop()
		}
		first := lastPosition
		if h.Len() > 0 {
			first = position{wake: h.Min().end, accepted: h.Min().accepted}
		}
		far := s.far.lanes[sideRecordLane(namespace)]
		mayBeFar := far != nil && far.next.before(first)
		next = first.wake
		if mayBeFar {
			next = far.next.wake
		}
		if dropped == most || s.level >= laneLevel && payloads-s.payloads >= maxDroppedPayloads || !goes(h.Usage, next) {
			return dropped, next
		}
		id, isFar := "", false
		if mayBeFar {
			id, isFar = s.lender.firstOfLane(far)
			isFar = isFar && far.next.before(first)
		}
		switch {
		case isFar:
			next = far.next.wake
		case h.Len() == 0: // the store has failed, and the replica stops
			return dropped, next
		default:
			_, inTable := s.table.key(h.Min().slot)
			id, next = wire.AsText(inTable), first.wake
		}
		if !goes(h.Usage, next) {
			return dropped, next
		}
		s.dropSideRecord(namespace, id)
	}
	return dropped, math.MaxInt64
}

// expireSideRecords drops up to so many side records of each namespace that are over their time. What one namespace
// drops does not depend on another.
func (s *state) expireSideRecords(most int) {
	if s.clock < s.sideRecords.notBefore {
		return
	}
	s.sideRecords.notBefore = math.MaxInt64
	for namespace := range s.sideRecords.of {
		_, next := s.dropSideRecords(namespace, most, func(_ Usage, end int64) bool { return end <= s.clock })
		s.sideRecords.notBefore = min(s.sideRecords.notBefore, next)
	}
}

// retentionOf is the Retention in the extra part of a timer; nil if it has none.
func retentionOf(extra []byte) *logv1.Retention {
	if !decodeHeader(extra).Retained {
		return nil
	}
	return decodeExtra(extra).Retention
}

// keepReceipt puts the receipt of a timer that has ended in the place of an earlier one under its ID, or leaves none if
// it wants none.
func (s *state) keepReceipt(seq uint64, keep *logv1.Retention) {
	it := s.finishedAt(seq)
	namespace := receiptNamespace(it.namespace)
	if keep == nil {
		s.dropSideRecord(namespace, it.id)
		return
	}
	s.putSideRecord(sideRecord{
		namespace: namespace,
		id:        it.id,
		extra:     &logv1.Extra{Receipt: finishedMessage(0, it)},
		revision:  it.revision,
		since:     cmp.Or(it.decodeLife().testEnd, it.at),
		until:     it.at + keep.Ms,
	})
	s.trimSideRecords(namespace, keep)
}

// trimSideRecords drops the oldest of a namespace that are beyond the limits of a retention.
func (s *state) trimSideRecords(namespace string, keep *logv1.Retention) {
	overLimit := func(kept Usage, _ int64) bool { return kept.Timers > keep.Count || kept.Bytes > keep.Bytes }
	s.dropSideRecords(namespace, expireBase, overLimit)
}

// sideRecord is a side record without a payload that is about to be stored.
type sideRecord struct {
	namespace, id string
	extra         *logv1.Extra
	revision      uint64
	since, until  int64
}

// putSideRecord puts a side record in the place of the one with its ID.
func (s *state) putSideRecord(a sideRecord) {
	s.dropSideRecord(a.namespace, a.id)
	p := profile{namespace: a.namespace, queue: "-", retry: policyOf(nil)}
	p.mark(a.extra)
	s.accepted++
	r := record{nextDue: a.until, accepted: s.accepted, revision: a.revision, profile: s.table.intern(s.seed, &p)}
	t := s.find(a.namespace, a.id)
	s.insert(&t, &r, &body{id: a.id, due: a.until, created: a.since, extra: encodeExtra(a.extra)})
}

func (s *state) dropSideRecord(namespace, id string) {
	if t := s.find(namespace, id); t.found {
		s.remove(&t)
	}
}

// receipt is how a timer ended, by its receipt; nil if there is none.
func (s *state) receipt(namespace, id string) *finishedItem {
	t := s.find(receiptNamespace(namespace), id)
	if !t.found || t.record.nextDue <= s.clock {
		return nil
	}
	c := s.table.body(&t.record)
	return finishedFrom(c.decodedExtra().Receipt)
}
