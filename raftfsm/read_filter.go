package raftfsm

import (
	"cmp"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// choice is filter for a query, which may be for dead letters or finished timers, and may search for a text.
func (rd *reader) choice(q ListQuery) func(slot uint32, r *record) bool {
	switch {
	case q.Finished:
		return rd.finishedFilter(q.Filter)
	case q.Dead && q.Filter.GetOfLetters():
		return rd.letterFilter(q.Filter, q.Prefix)
	case q.Dead:
		return rd.filter(&logv1.Filter{Queue: q.Filter.GetQueue()})
	}
	fits, search := rd.filter(q.Filter), newSearch(q.Filter)
	if search == "" {
		return fits
	}
	return func(slot uint32, r *record) bool { return search.finds(wire.AsText(rd.s.table.id(r))) && fits(slot, r) }
}

// filter tells which records are chosen. What a profile or a record tells is looked at before the blob.
func (rd *reader) filter(q *logv1.Filter) func(slot uint32, r *record) bool {
	if q == nil {
		return func(uint32, *record) bool { return true }
	}
	t := &rd.s.table
	states := uint32(0)
	for _, s := range q.States {
		states |= 1 << min(s, 31)
	}
	want := slices.SortedFunc(slices.Values(q.Labels), func(a, b *logv1.Pair) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Value, b.Value))
	})
	return func(slot uint32, r *record) bool {
		switch {
		case q.Queue != "" && t.profiles[r.profile].queue != q.Queue,
			states != 0 && states>>rd.stateOf(slot, r)&1 == 0,
			(q.HasFrom || q.HasBefore) && !inDueRange(q, rd.dueOf(slot, r)),
			(q.Failing || q.Missed || q.Recurring) && !t.hasHealth(q, r):
			return false
		case len(want) == 0:
			return true
		}
		c := t.body(r)
		return wire.HasPairs(c.labels, want)
	}
}

// hasHealth says that a timer is failing, missed and recurring, as far as a filter asks for that. A filter for both failing
// and missed timers asks for all that is wrong, so either is enough.
func (v *view) hasHealth(q *logv1.Filter, r *record) bool {
	h, active := v.reportingOf(r), !v.profiles[r.profile].parked
	switch {
	case q.Recurring && !h.recurs:
		return false
	case !q.Failing && !q.Missed:
		return true
	}
	return active && (q.Failing && h.failing(r) || q.Missed && h.missed)
}

// inDueRange says that a due time is within the bounds of a filter.
func inDueRange(q *logv1.Filter, due int64) bool {
	return (!q.HasFrom || due >= q.FromMs) && (!q.HasBefore || due < q.BeforeMs)
}
