package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/errorgroup"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// filterFor is filter for a query, which may be for dead letters or finished timers, and may search for a text.
func (rd *reader) filterFor(q ListQuery) func(slot uint32, r *record) bool {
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

// hasHealth reports whether a timer is failing, missed and recurring, as far as a filter asks for that. A filter for
// both failing and missed timers asks for all that is wrong, so either is enough.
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

// inDueRange reports whether a due time is within the bounds of a filter.
func inDueRange(q *logv1.Filter, due int64) bool {
	return (!q.HasFrom || due >= q.FromMs) && (!q.HasBefore || due < q.BeforeMs)
}

// maxErrorScan is MaxScan for a list that holds the lock while it reads errors, each of which may have 1 KiB.
const maxErrorScan = 500

// readsErrors reports whether a query looks into the last error of each dead letter.
func (q ListQuery) readsErrors() bool {
	return q.Dead && (q.Filter.GetSearch() != "" || q.Filter.GetErrorGroup() != "")
}

// search is a text to look for, in lower case. The empty one finds everything.
type search string

func newSearch(q *logv1.Filter) search { return search(strings.ToLower(q.GetSearch())) }

func (s search) finds(text string) bool {
	return s == "" || strings.Contains(strings.ToLower(text), string(s))
}

// letterFilter is filter for dead letters, whose timers' IDs must have a prefix.
func (rd *reader) letterFilter(q *logv1.Filter, prefix string) func(slot uint32, r *record) bool {
	fits, search := rd.filter(q), newSearch(q)
	return func(slot uint32, r *record) bool {
		if !fits(slot, r) {
			return false
		}
		c := rd.s.table.body(r)
		id, _ := c.death()
		return strings.HasPrefix(id, prefix) &&
			(search.finds(id) || search.finds(c.lastError)) &&
			(q.ErrorGroup == "" || errorgroup.Of(c.lastError) == q.ErrorGroup)
	}
}

// finishedFilter is filter for receipts.
func (rd *reader) finishedFilter(q *logv1.Filter) func(slot uint32, r *record) bool {
	if q == nil {
		q = &logv1.Filter{}
	}
	search := newSearch(q)
	return func(_ uint32, r *record) bool {
		c := rd.s.table.body(r)
		if r.nextDue <= rd.s.clock || !inDueRange(q, c.created) || !search.finds(c.id) {
			return false
		}
		state, queue := c.outcome()
		return (q.Queue == "" || queue == q.Queue) && (len(q.States) == 0 || slices.Contains(q.States, state))
	}
}
