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

// sideRecords knows which side record goes next. It follows from the table, so no snapshot has it.
type sideRecords struct {
	of    map[string]*sideRecordHeap // by stored namespace
	count int
	// jobs are the stored namespaces that have copies of cancelled timers, by tenant (cmd_undo.go).
	jobs map[string]map[string]bool
	// notBefore is no later than when the next one goes.
	notBefore int64
}

// sideRecordHeap has the side records of a namespace, the next to go first. It also has items of some that have gone.
type sideRecordHeap struct {
	minheap.Heap[sideRecordItem]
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
func (s *state) countSideRecord(namespace string, r *record, n int) {
	all := &s.sideRecords
	h := all.of[namespace]
	if h == nil {
		h = &sideRecordHeap{}
		if all.of == nil {
			all.of, all.jobs = map[string]*sideRecordHeap{}, map[string]map[string]bool{}
		}
		all.of[namespace] = h
	}
	c := s.table.body(r)
	tenant := TenantOf(namespace)
	if kindOf(namespace) == undoCopyRecord && !all.jobs[tenant][namespace] && c.decodedExtra().GetBefore().GetCancelled() {
		if all.jobs[tenant] == nil {
			all.jobs[tenant] = map[string]bool{}
		}
		all.jobs[tenant][namespace] = true
	}
	all.count, h.Usage = all.count+n, h.Plus(Usage{int64(n), int64(n * (len(c.id) + len(c.extra)))})
	switch {
	case n > 0:
		h.Push(sideRecordItem{r.nextDue, r.accepted, s.table.slotOf(r)})
		all.notBefore = min(all.notBefore, r.nextDue)
	case h.Timers == 0:
		delete(all.of, namespace)
		delete(all.jobs[tenant], namespace)
		if len(all.jobs[tenant]) == 0 {
			delete(all.jobs, tenant)
		}
	case int64(h.Len()) > 2*h.Timers: // an ID that is used again and again leaves an item each time
		h.DeleteFunc(s.hasGone)
	}
}

// dropSideRecords drops up to so many side records of a namespace, in their order, for as long as goes returns true. It
// returns how many, and the end of the next.
func (s *state) dropSideRecords(namespace string, most int, goes func(kept Usage, end int64) bool) (dropped int, next int64) {
	for h := s.sideRecords.of[namespace]; h != nil && h.Timers > 0; {
		first := h.Min()
		if s.hasGone(first) {
			h.Pop()
			continue
		}
		if dropped == most || !goes(h.Usage, first.end) {
			return dropped, first.end
		}
		_, id := s.table.key(first.slot)
		t := s.find(namespace, wire.AsText(id))
		s.remove(&t)
		dropped++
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
