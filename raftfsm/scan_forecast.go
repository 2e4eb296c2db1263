package raftfsm

import (
	"fmt"
	"maps"
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Forecast counts, exactly, what falls due when. The rows are sorted by namespace and queue; if there are more than
// q.Rows, the rest is in the last one, without names. A query that is out of range gets a *RangeError.
func (f *FSM) Forecast(q ForecastQuery) ([]*ForecastRow, error) { return f.ForecastAtPace(q, nil) }

// ForecastAtPace is Forecast with a say in how fast it goes.
func (f *FSM) ForecastAtPace(q ForecastQuery, pace Pace) ([]*ForecastRow, error) {
	switch {
	case q.Step < 1:
		return nil, &RangeError{Field: "step", Value: q.Step, Allowed: "at least 1 ms"}
	case q.Steps < 1 || q.Steps > MaxForecastSteps:
		return nil, &RangeError{Field: "steps", Value: int64(q.Steps), Allowed: fmt.Sprintf("1 to %d", MaxForecastSteps)}
	case q.From < minDueMillis || q.From > maxDueMillis:
		return nil, &RangeError{Field: "from", Value: q.From, Allowed: "the years 1 to 9999"}
	}
	q.Step = min(q.Step, maxForecastStep)
	c, p := &forecast{f: f, query: q}, &stepCounter{pace: pace}
	f.lookForStrays(p)
	f.needDueIndex(p)
	f.needMinutes(&q, p)
	if err := c.begin(); err != nil {
		return nil, err
	}
	defer f.locked(c.onDisk.s.table.release)
	defer c.onDisk.close()
	c.readTable(p)
	return c.rows, c.readFar(p)
}

// maxForecastStep is longer than all time, and short enough that the end of a forecast does not overflow.
const maxForecastStep = 2 * (maxDueMillis - minDueMillis)

// forecast is a call of Forecast that is under way. Like a survey, it takes views of table and store at one instant,
// and asks the indexes and counters at that instant. What those cannot tell it reads from the views, without the lock.
type forecast struct {
	f      *FSM
	query  ForecastQuery
	table  view
	onDisk *farView

	rows []*ForecastRow
	// rowOf says in which row each queue counts.
	rowOf map[queueKey]*ForecastRow
	// tableCounted is true if the rows have the timers of the table but for the uncounted ones, farCounted if those on
	// disk with a fixed due time are in their steps.
	tableCounted, farCounted bool
	uncounted                []uint32
}

func (c *forecast) begin() error {
	f := c.f
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil {
		return f.poison
	}
	c.table, c.onDisk = f.s.table.share(), f.viewFar()
	profiles, few := f.s.table.profilesOf(c.query.Namespace, c.query.Queue)
	c.makeRows(profiles)
	c.tableCounted = few && f.s.ownsAll() && f.s.hasDueIndex() && c.shifting(profiles) <= maxLockedCopies
	if c.tableCounted {
		for _, n := range profiles {
			c.countProfile(n)
		}
	}
	c.farCounted = !c.onDisk.strays && c.countFar()
	return nil
}

// makeRows makes the empty rows of the queues that have timers.
func (c *forecast) makeRows(profiles []uint32) {
	q := &c.query
	c.rowOf = map[queueKey]*ForecastRow{}
	for _, n := range profiles {
		c.rowOf[c.table.profiles[n].queueKey()] = nil
	}
	for key := range c.onDisk.queues {
		if p := (profile{namespace: key.namespace, queue: key.queue}); p.fits(q.Namespace, q.Queue) {
			c.rowOf[key] = nil
		}
	}
	limit := q.Rows
	if limit <= 0 || limit > MaxForecastRows {
		limit = MaxForecastRows
	}
	for _, key := range slices.SortedFunc(maps.Keys(c.rowOf), queueKey.compare) {
		if len(c.rows) == limit {
			c.rows[limit-1].Namespace, c.rows[limit-1].Queue = "", ""
		} else {
			c.rows = append(c.rows, &ForecastRow{Namespace: key.namespace, Queue: key.queue, Counts: make([]int64, q.Steps)})
		}
		c.rowOf[key] = c.rows[len(c.rows)-1]
	}
}

// shifting counts the timers that countProfile would leave uncounted. Called with mu held.
func (c *forecast) shifting(profiles []uint32) (timers int64) {
	x := c.f.s.due
	for _, n := range profiles {
		for _, g := range x.groupsOf(n) {
			if g.is(groupShifting) && !c.table.profiles[n].parked {
				timers += x.count(g.begin(), c.query.end())
			}
		}
	}
	return timers
}

// countProfile adds the timers of a profile from the index. Called with mu held.
func (c *forecast) countProfile(n uint32) {
	s := c.f.s
	q := &c.query
	p := &c.table.profiles[n]
	row := c.rowOf[p.queueKey()]
	if p.parked {
		row.Paused += int64(s.table.index.refs[n])
		return
	}
	for _, g := range s.due.groupsOf(n) {
		cursor := s.due.seek(g.begin())
		if g.is(groupShifting) {
			for e := range s.due.between(g.begin(), q.end()) {
				c.uncounted = append(c.uncounted, e.slot)
			}
			cursor.skipTo(g.at(q.end()))
		}
		row.Before += cursor.skipTo(g.at(q.From))
		for e, ok := cursor.entry(); ok && e.group == g && e.due < q.end(); e, ok = cursor.entry() {
			step := (e.due - q.From) / q.Step
			row.Counts[step] += cursor.skipTo(g.at(q.From + (step+1)*q.Step))
		}
		row.After += cursor.skipTo(g.end())
	}
}

// readTable adds the timers of the table that the index has not.
func (c *forecast) readTable(pace *stepCounter) {
	v := &c.table
	rowOfProfile := make([]*ForecastRow, len(v.profiles))
	slots := v.allSlots()
	if c.tableCounted {
		slots = slices.Values(c.uncounted)
	}
	for n := range v.profiles {
		rowOfProfile[n] = c.rowOf[v.profiles[n].queueKey()]
	}
	for slot := range slots {
		r := v.at(slot)
		switch row := rowOfProfile[r.profile]; {
		case !pace.next():
			return
		case row == nil || !c.onDisk.part.contains(v, &r):
		case v.profiles[r.profile].parked:
			row.Paused++
		default:
			c.add(row, c.f.sharedDue(v, &r), 1)
		}
	}
}

// add adds timers that are armed and due at one instant.
func (c *forecast) add(row *ForecastRow, due, timers int64) {
	switch q := &c.query; {
	case due < q.From:
		row.Before += timers
	case due >= q.end():
		row.After += timers
	default:
		row.Counts[(due-q.From)/q.Step] += timers
	}
}

// sharedDue is dueOf for a record of a shared view, which is read without the lock. It takes the lock only for a timer
// that the leader may know better. If that timer has gone or was paused since, the stored due time is all that is
// known.
func (f *FSM) sharedDue(v *view, r *record) int64 {
	p := &v.profiles[r.profile]
	if p.parked || v.header(r).leeway() == 0 {
		return r.nextDue
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := f.s.findInTable(p.namespace, wire.AsText(v.id(r)))
	if !t.found || f.s.table.profiles[t.record.profile].parked {
		return r.nextDue
	}
	return f.reader.dueOf(t.slot, &t.record)
}

// A forecast first counts all far timers as paused or as due after its range, and then moves those that are due earlier.
// If its steps are whole hours, the counters tell which those are. An open web UI asks for the minutes of the next hour
// again and again, so its first call counts them and the next hour's too. All else is read from the store.

// maxMinutesAhead is how far ahead a forecast may end to be worth counters by the minute, in milliseconds.
const maxMinutesAhead = 2 * millisPerHour

// needMinutes makes counters by the minute, if the forecast can use them and there are none.
func (f *FSM) needMinutes(q *ForecastQuery, pace *stepCounter) {
	f.mu.Lock()
	c, end := &f.s.far, q.end()
	useful := q.hasWhole(millisPerMinute) && !q.hasWhole(millisPerHour) && end <= f.leader.nowIn(DefaultNamespace)+maxMinutesAhead
	exist := c.counters.minutes != nil && c.counters.minutes.before >= end
	if f.poison != nil || !useful || exist || c.timers == 0 || c.firstWake(f.leader.nowIn(DefaultNamespace)) >= end {
		f.mu.Unlock()
		return
	}
	before := end + millisPerHour
	live := &minuteCounters{before: before, queues: map[queueKey]dueCounts{}}
	c.counters.minutes = live
	v := f.viewFar()
	f.mu.Unlock()
	defer v.close()

	read := &minuteCounters{before: before, queues: map[queueKey]dueCounts{}}
	first, below := appendRecordKey(nil, position{wake: v.firstWake}, ""), appendRecordKey(nil, position{wake: before}, "")
	err := v.scan(first, below, func(r *farRecord) bool {
		read.count(r, 1)
		return pace.next()
	})
	f.locked(func() {
		switch {
		case c.counters.minutes != live:
		case err != nil || pace.stopped: // an error has stopped the replica
			c.counters.minutes = nil
		default:
			read.merge(live)
			read.complete = true
			c.counters.minutes = read
		}
	})
}

// countFar moves the far timers with a fixed due time to their steps, if there are counters for all. Called with mu held.
func (c *forecast) countFar() bool {
	counters := &c.f.s.far.counters
	byHour := c.query.hasWhole(millisPerHour)
	for key := range c.rowOf {
		byHour = byHour && (counters.queues[key] == nil || !counters.queues[key].isGivenUp())
	}
	minutes := counters.minutes
	byMinute := c.query.hasWhole(millisPerMinute) && minutes != nil && minutes.complete && minutes.before >= c.query.end()
	for key, row := range c.rowOf {
		switch {
		case byHour && counters.queues[key] != nil:
			c.moveCounted(row, counters.queues[key].hours, millisPerHour)
		case byMinute:
			c.moveCounted(row, minutes.queues[key], millisPerMinute)
		}
	}
	return byHour || byMinute
}

func (c *forecast) moveCounted(row *ForecastRow, counts dueCounts, unitMillis int64) {
	for unit, timers := range counts {
		row.After -= timers
		c.add(row, unit*unitMillis, timers)
	}
}

// readFar adds the far timers, and reads those that wake within the range and that countFar has not moved.
func (c *forecast) readFar(pace *stepCounter) error {
	v, q := c.onDisk, &c.query
	if err := v.uncountStrays(q.Namespace, pace); err != nil {
		return err
	}
	var shifting int64
	for key, counts := range v.queues {
		if row := c.rowOf[key]; row != nil {
			row.Paused += counts.paused
			row.After += counts.timers - counts.paused
			shifting += counts.shifting
		}
	}
	selection := v.selection(q.Namespace, &logv1.Filter{Queue: q.Queue, States: []uint32{uint32(Pending)}})
	selection.dueBefore(q.end())
	if c.farCounted {
		selection.most = shifting
	}
	if c.farCounted && shifting*tagCost < selection.listed {
		selection.summaries, selection.listed = tagRange(shiftingTag, q.Namespace), shifting*tagCost
	}
	return v.eachSelected(selection, pace, func(r *farRecord) {
		row := c.rowOf[r.queue()]
		if row == nil || r.profile.parked || c.farCounted && !r.shifts() || v.strays && !v.part.has(r) {
			return
		}
		row.After--
		c.add(row, c.f.farDue(r), 1)
	})
}
