package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The far timers of each queue are counted by the hour in which they are due, and by label. A forecast by hours and a count
// of a shared label then read nothing from the store. Snapshots have the counters, so a new process need not either.
//
// Memory must not grow with the far timers, so not everything has a counter. But a counter that exists is exact, and it is
// always known whether one is missing. What has no counter is read from the store.

const (
	millisPerMinute = 60 * 1000
	millisPerHour   = 60 * millisPerMinute

	// A queue counts at most maxCountedValues values each of maxCountedKeys keys, and no label above maxCountedLabelBytes.
	maxCountedKeys       = 32
	maxCountedValues     = 64
	maxCountedLabelBytes = 256
	// partialKey is in place of the number of a key's values once one has got no counter.
	partialKey = -1

	// maxCountersSize bounds the counters of a shard at about 4 MiB. An hour has the size 1.
	maxCountersSize  = 1 << 17
	labelCounterSize = 8
)

// farCounters are the counters of a shard. Guarded by FSM.mu.
type farCounters struct {
	queues map[queueKey]*queueCounters
	size   int
	// minutes is nil until a forecast by minutes asks (scan_forecast.go).
	minutes *minuteCounters
}

// queueCounters are the counters of a queue. Its maps are nil if they were given up, until the queue has no far timers.
type queueCounters struct {
	timers int64
	// hours has the timers that are armed and do not shift.
	hours  dueCounts
	labels map[string]labelCount
	// keys has how many values of each key are among the labels, or partialKey. No key is ever removed.
	keys map[string]int
}

// dueCounts are numbers of timers by their due time in some unit. None is 0.
type dueCounts map[int64]int64

func (d dueCounts) add(unit, timers int64) {
	if sum := d[unit] + timers; sum == 0 {
		delete(d, unit)
	} else {
		d[unit] = sum
	}
}

type labelCount struct {
	// label is the key of this counter in its map.
	label          string
	timers, paused int64
}

func newQueueCounters() *queueCounters {
	return &queueCounters{hours: dueCounts{}, labels: map[string]labelCount{}, keys: map[string]int{}}
}

func (q *queueCounters) size() int {
	return len(q.hours) + labelCounterSize*(len(q.labels)+len(q.keys))
}

func (q *queueCounters) isGivenUp() bool { return q.hours == nil }

// hasFixedDue reports whether the counters by time have the timer.
func (c *farRecord) hasFixedDue() bool { return !c.profile.parked && !c.shifts() }

// count counts a timer in or, with a sign of -1, out.
func (c *farCounters) count(r *farRecord, sign int64) {
	if c.minutes != nil {
		c.minutes.count(r, sign)
	}
	q := c.queues[r.queue()]
	if q == nil {
		q = newQueueCounters()
		c.put(r.queue().clone(), q)
	}
	q.timers += sign
	c.size -= q.size()
	if q.timers == 0 {
		delete(c.queues, r.queue())
		return
	}
	if q.isGivenUp() {
		return
	}
	if r.hasFixedDue() {
		q.hours.add(r.record.nextDue/millisPerHour, sign)
	}
	for l := range r.body.eachLabel() {
		q.countLabel(l, r.profile.parked, sign)
	}
	c.size += q.size()
	if c.size > maxCountersSize {
		c.shrinkTo(maxCountersSize * 3 / 4) // it looks at all queues, so it must be rare
	}
}

func (c *farCounters) put(key queueKey, q *queueCounters) {
	if c.queues == nil {
		c.queues = map[queueKey]*queueCounters{}
	}
	c.queues[key] = q
	c.size += q.size()
}

// shrinkTo gives up the counters that save the least: those of the queues with the fewest timers for their size.
func (c *farCounters) shrinkTo(size int) {
	type ranked struct {
		counters *queueCounters
		key      queueKey
		worth    float64
	}
	var queues []ranked
	for key, q := range c.queues {
		if q.size() > 0 {
			queues = append(queues, ranked{counters: q, key: key, worth: float64(q.timers) / float64(q.size())})
		}
	}
	slices.SortFunc(queues, func(a, b ranked) int {
		if a.worth != b.worth {
			return cmp.Compare(a.worth, b.worth)
		}
		return a.key.compare(b.key)
	})
	for ; c.size > size; queues = queues[1:] {
		q := queues[0].counters
		c.size -= q.size()
		*q = queueCounters{timers: q.timers}
	}
}

func (q *queueCounters) countLabel(l label, paused bool, sign int64) {
	count, counted := q.labels[string(l)]
	if !counted {
		if sign < 0 || !q.admit(l) {
			return
		}
		count.label = string(l)
	}
	count.timers += sign
	if paused {
		count.paused += sign
	}
	if count.timers > 0 {
		q.labels[count.label] = count
		return
	}
	delete(q.labels, count.label)
	if key, _ := l.split(); q.keys[key] != partialKey {
		q.keys[strings.Clone(key)]--
	}
}

// admit reports whether a label that has no counter gets one. It does only if no timer can have had it uncounted.
func (q *queueCounters) admit(l label) bool {
	if !q.wouldCount(l) {
		return false
	}
	key, _ := l.split()
	key = strings.Clone(key)
	if q.keys[key] == maxCountedValues {
		q.keys[key] = partialKey
		return false
	}
	q.keys[key]++
	return true
}

// wouldCount reports whether a label has a counter if a timer has it.
func (q *queueCounters) wouldCount(l label) bool {
	if q.isGivenUp() || len(l) > maxCountedLabelBytes {
		return false
	}
	key, _ := l.split()
	values, known := q.keys[key]
	if !known {
		return len(q.keys) < maxCountedKeys
	}
	return values != partialKey
}

// withLabel counts the timers of a namespace that have a label, and those of them that have the queue and a state of a
// filter. If that is not known, there may be more.
func (c *farCounters) withLabel(namespace string, filter *logv1.Filter, l label) (timers, fitting int64, known bool) {
	known = true
	for key, q := range c.queues {
		if key.namespace != namespace {
			continue
		}
		count, counted := q.labels[string(l)]
		timers += count.timers
		if key.queue != cmp.Or(filter.GetQueue(), key.queue) {
			continue
		}
		known = known && (counted || q.wouldCount(l))
		if wantsState(filter, Pending) {
			fitting += count.timers - count.paused
		}
		if wantsState(filter, Paused) {
			fitting += count.paused
		}
	}
	return timers, fitting, known
}

// share copies the counters for a snapshot.
func (c *farCounters) share() map[queueKey]*queueCounters {
	copies := make(map[queueKey]*queueCounters, len(c.queues))
	for key, q := range c.queues {
		copies[key] = &queueCounters{timers: q.timers, hours: maps.Clone(q.hours), labels: maps.Clone(q.labels), keys: maps.Clone(q.keys)}
	}
	return copies
}

// message is the counters in a snapshot; nil if they were given up.
func (q *queueCounters) message() *logv1.ColdCounters {
	if q.isGivenUp() {
		return nil
	}
	m := &logv1.ColdCounters{Hours: slices.Sorted(maps.Keys(q.hours))}
	for _, hour := range m.Hours {
		m.HourTimers = append(m.HourTimers, q.hours[hour])
	}
	for _, l := range slices.Sorted(maps.Keys(q.labels)) {
		key, value := label(l).split()
		m.Labels = append(m.Labels, &logv1.ColdLabel{Key: key, Value: value, Timers: q.labels[l].timers, Paused: q.labels[l].paused})
	}
	for _, key := range slices.Sorted(maps.Keys(q.keys)) {
		if q.keys[key] == partialKey {
			m.PartialKeys = append(m.PartialKeys, key)
		} else {
			m.CompleteKeys = append(m.CompleteKeys, key)
		}
	}
	return m
}

// restore takes over the counters of a queue from a snapshot.
func (c *farCounters) restore(queue *logv1.ColdQueue) error {
	key, m := queueKey{namespace: queue.Namespace, queue: queue.Queue}.clone(), queue.Counters
	if len(m.GetHours()) != len(m.GetHourTimers()) || c.queues[key] != nil {
		return fmt.Errorf("queue %q of namespace %q comes twice, or has hours without counts: %w", key.queue, key.namespace, ErrCorrupt)
	}
	if m == nil {
		c.put(key, &queueCounters{timers: queue.Timers})
		return nil
	}
	q := newQueueCounters()
	q.timers = queue.Timers
	for i, hour := range m.Hours {
		q.hours.add(hour, m.HourTimers[i])
	}
	for _, complete := range m.CompleteKeys {
		q.keys[strings.Clone(complete)] = 0
	}
	for _, count := range m.Labels {
		l := string(labelOf(&Pair{Key: count.Key, Value: count.Value}))
		q.labels[l] = labelCount{label: l, timers: count.Timers, paused: count.Paused}
		q.keys[strings.Clone(count.Key)]++
	}
	for _, partial := range m.PartialKeys {
		q.keys[strings.Clone(partial)] = partialKey
	}
	c.put(key, q)
	return nil
}

// minuteCounters count the far timers that are due before an instant as queueCounters.hours does, but by the minute.
type minuteCounters struct {
	before int64
	queues map[queueKey]dueCounts
	// complete is false while the store is being read. They then have only the changes since that began.
	complete bool
}

func (m *minuteCounters) count(c *farRecord, sign int64) {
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

func (m *minuteCounters) merge(changes *minuteCounters) {
	for key, counts := range changes.queues {
		for minute, timers := range counts {
			m.of(key).add(minute, timers)
		}
	}
}
