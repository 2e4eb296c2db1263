package raftfsm

import (
	"fmt"
	"maps"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// RangeError names the field of a query that is out of range.
type RangeError struct {
	Field   string
	Value   int64
	Allowed string
}

func (e *RangeError) Error() string {
	return fmt.Sprintf("invalid %s %d: expected %s", e.Field, e.Value, e.Allowed)
}

// Forecast counts, exactly, what falls due when. The rows are sorted by namespace and queue; if there are more than
// q.Rows, the rest is in the last one, without names. It looks at all timers in memory and at those on disk
// that wake in its range, but not under the lock. A query that is out of range gets a *RangeError.
func (f *FSM) Forecast(q ForecastQuery) ([]*ForecastRow, error) { return f.ForecastAtPace(q, nil) }

// ForecastAtPace is Forecast with a say in how fast it reads the disk.
func (f *FSM) ForecastAtPace(q ForecastQuery, pace Pace) ([]*ForecastRow, error) {
	switch {
	case q.Step < 1:
		return nil, &RangeError{Field: "step", Value: q.Step, Allowed: "at least 1 ms"}
	case q.Steps < 1 || q.Steps > MaxForecastSteps:
		return nil, &RangeError{Field: "steps", Value: int64(q.Steps), Allowed: fmt.Sprintf("1 to %d", MaxForecastSteps)}
	case q.From < minDueMillis || q.From > maxDueMillis:
		return nil, &RangeError{Field: "from", Value: q.From, Allowed: "the years 1 to 9999"}
	}
	f.mu.Lock()
	if f.poison != nil {
		defer f.mu.Unlock()
		return nil, f.poison
	}
	owner := &f.s.table
	v, onDisk := owner.share(), f.viewCold()
	f.mu.Unlock()
	defer f.locked(owner.release)
	defer onDisk.close()

	rows, rowOf := forecastRows(&v, onDisk, &q)
	rowOfProfile := make([]*ForecastRow, len(v.profiles))
	for n := range v.profiles {
		if p := &v.profiles[n]; p.fits(q.Namespace, q.Queue) {
			rowOfProfile[n] = rowOf[queueKey{namespace: p.namespace, queue: p.queue}]
		}
	}
	v.each(func(r *record) {
		if row := rowOfProfile[r.profile]; row != nil && onDisk.part.contains(&v, r) {
			countDue(row, &q, f.sharedDue(&v, r), v.profiles[r.profile].parked)
		}
	})
	return rows, f.forecastCold(onDisk, &q, rowOf, &pacer{pace: pace})
}

// forecastRows makes the empty rows of the queues that have timers, and says in which row each queue counts.
func forecastRows(v *view, onDisk *coldView, q *ForecastQuery) (rows []*ForecastRow, rowOf map[queueKey]*ForecastRow) {
	rowOf = map[queueKey]*ForecastRow{}
	used := make([]bool, len(v.profiles))
	v.each(func(r *record) { used[r.profile] = true })
	for n := range v.profiles {
		if p := &v.profiles[n]; used[n] && p.fits(q.Namespace, q.Queue) {
			rowOf[queueKey{namespace: p.namespace, queue: p.queue}] = nil
		}
	}
	for key := range onDisk.queues {
		if p := (profile{namespace: key.namespace, queue: key.queue}); p.fits(q.Namespace, q.Queue) {
			rowOf[key] = nil
		}
	}
	limit := q.Rows
	if limit <= 0 || limit > MaxForecastRows {
		limit = MaxForecastRows
	}
	for _, key := range slices.SortedFunc(maps.Keys(rowOf), queueKey.compare) {
		if len(rows) == limit {
			rows[limit-1].Namespace, rows[limit-1].Queue = "", ""
		} else {
			rows = append(rows, &ForecastRow{Namespace: key.namespace, Queue: key.queue, Counts: make([]int64, q.Steps)})
		}
		rowOf[key] = rows[len(rows)-1]
	}
	return rows, rowOf
}

// forecastCold adds the cold timers. It counts all as paused or as due after the range, and then reads and corrects those
// that wake before its end.
func (f *FSM) forecastCold(v *coldView, q *ForecastQuery, rowOf map[queueKey]*ForecastRow, pace *pacer) error {
	if err := v.uncountStrays(q.Namespace, pace); err != nil {
		return err
	}
	for key, counts := range v.queues {
		if row := rowOf[key]; row != nil {
			row.Paused += counts.paused
			row.After += counts.timers - counts.paused
		}
	}
	selection := v.selection(q.Namespace, &logv1.Filter{Queue: q.Queue, States: []uint32{uint32(Pending)}})
	if q.Step <= (maxDueMillis-q.From)/int64(q.Steps) {
		selection.before = q.From + q.Step*int64(q.Steps)
	}
	return v.eachSelected(selection, pace, func(c *coldRecord) {
		if row := rowOf[c.queue()]; row != nil && !c.profile.parked && (!v.strays || v.part.has(c)) {
			row.After--
			countDue(row, q, f.coldDue(c), false)
		}
	})
}

func countDue(row *ForecastRow, q *ForecastQuery, due int64, parked bool) {
	switch step := (due - q.From) / q.Step; {
	case parked:
		row.Paused++
	case due < q.From:
		row.Before++
	case step >= int64(q.Steps):
		row.After++
	default:
		row.Counts[step]++
	}
}
