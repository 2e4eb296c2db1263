package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// A forecast first counts all cold timers as paused or as due after its range, and then moves those that are due earlier.
// If its steps are whole hours, the counters tell which those are. An open web UI asks for the minutes of the next hour
// again and again, so its first call counts them and the next hour's too. All else is read from the store.

// minuteCounters count the cold timers that are due before an instant as queueCounters.hours does, but by the minute.
type minuteCounters struct {
	before int64
	queues map[queueKey]dueCounts
	// complete is false while the store is being read. They then have only the changes since that began.
	complete bool
}

// maxMinutesAhead is how far ahead a forecast may end to be worth counters by the minute, in milliseconds.
const maxMinutesAhead = 2 * millisPerHour

func (m *minuteCounters) count(c *coldRecord, sign int64) {
	if c.record.nextDue < m.before && c.hasFixedDue() {
		m.of(c.queue()).add(c.record.nextDue/millisPerMinute, sign)
	}
}

func (m *minuteCounters) of(key queueKey) dueCounts {
	if m.queues[key] == nil {
		m.queues[key.clone()] = dueCounts{}
	}
	return m.queues[key]
}

// needMinutes makes counters by the minute, if the forecast can use them and there are none.
func (f *FSM) needMinutes(q *ForecastQuery, pace *pacer) {
	f.mu.Lock()
	c, end := &f.s.cold, q.end()
	useful := q.hasWhole(millisPerMinute) && !q.hasWhole(millisPerHour) && end <= f.leader.readerNow(DefaultNamespace)+maxMinutesAhead
	exist := c.counters.minutes != nil && c.counters.minutes.before >= end
	if f.poison != nil || !useful || exist || c.timers == 0 || c.next.wake >= end {
		f.mu.Unlock()
		return
	}
	before := end + millisPerHour
	live := &minuteCounters{before: before, queues: map[queueKey]dueCounts{}}
	c.counters.minutes = live
	v := f.viewCold()
	f.mu.Unlock()
	defer v.close()

	read := &minuteCounters{before: before, queues: map[queueKey]dueCounts{}}
	err := v.scan(appendRecordKey(nil, v.next, ""), appendRecordKey(nil, position{wake: before}, ""), func(r *coldRecord) bool {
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

func (m *minuteCounters) merge(changes *minuteCounters) {
	for key, counts := range changes.queues {
		for minute, timers := range counts {
			m.of(key).add(minute, timers)
		}
	}
}

// countCold moves the cold timers with a fixed due time to their steps, if there are counters for all. Called with mu held.
func (c *forecast) countCold() bool {
	counters := &c.f.s.cold.counters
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

// readCold adds the cold timers, and reads those that wake within the range and that countCold has not moved.
func (c *forecast) readCold(pace *pacer) error {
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
	selection.before = q.end()
	if c.coldCounted {
		selection.most = shifting
	}
	if c.coldCounted && shifting*tagCost < selection.listed {
		selection.summaries, selection.listed = tagRange(shiftingTag, q.Namespace), shifting*tagCost
	}
	return v.eachSelected(selection, pace, func(r *coldRecord) {
		row := c.rowOf[r.queue()]
		if row == nil || r.profile.parked || c.coldCounted && !r.shifts() || v.strays && !v.part.has(r) {
			return
		}
		row.After--
		c.add(row, c.f.coldDue(r), 1)
	})
}
