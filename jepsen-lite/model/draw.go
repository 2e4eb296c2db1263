package model

import (
	"fmt"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const (
	// groupLabel is the label by which jobs select timers.
	groupLabel = "group"
	// keyCount is how many keys a run uses, slotCount how many IDs of each kind there are for each. Few IDs make steps meet.
	keyCount, slotCount = 4, 4
)

// The kinds of IDs. An ID is always used for one kind of timer, since a touch refuses recurring timers and an apply all others.
const (
	once      = "once"
	recurring = "recurring"
)

// drawTenant returns a new tenant, which may have limits from its start.
func (r *run) drawTenant() *tenant {
	t := newTenant(r.newName("tenant"))
	for _, name := range queueNames {
		if r.uses("keys", 0.7) {
			t.queues[name].keyConcurrency = 1
		}
	}
	return t
}

// drawID returns an ID and its key, which is its hash tag: the limits of such a key are exact.
func (r *run) drawID(kind string) (id, key string) {
	tag := fmt.Sprint("k", r.random.IntN(keyCount))
	slot := r.random.IntN(slotCount)
	if kind == recurring {
		slot /= 2
	}
	if r.has("keys") || r.has("rates") {
		key = tag
	}
	return fmt.Sprintf("{%s}/%s-%d", tag, kind, slot), key
}

// drawDelay is mostly so short that the timer falls due within the next steps, and else so long that it never does.
func (r *run) drawDelay() millis {
	if r.chance(0.2) { // just beyond the horizon: the timer goes to a disk and comes back
		return pick[millis](r, 2500, 3*second, 4*second)
	}
	if r.chance(0.7) {
		return pick[millis](r, 0, 0, 50, 300, 900)
	}
	return pick(r, 30*minute, hour, 2*hour)
}

func (r *run) drawSettings(key string) settings {
	s := settings{queue: pick(r, queueNames...), key: key, payload: r.newName("payload"), group: pick(r, groups...)}
	if r.uses("priorities", 0.5) {
		s.priority = pick[int32](r, 1, 9)
	}
	switch {
	case r.uses("at-most-once", 0.4):
		s.atMostOnce = true
	case r.uses("dead-letters", 0.5):
		s.maxAttempts = pick[int32](r, 1, 2)
	}
	s.reporting = r.drawReporting()
	return s
}

func (r *run) drawReporting() (drawn reporting) {
	if r.uses("runs", 0.6) {
		drawn.keepRuns = pick[int32](r, 3, 100, 100)
	}
	if r.uses("deadlines", 0.5) {
		drawn.succeedWithin = pick(r, 500, 3*second, 10*second)
	}
	if r.uses("notices", 0.7) {
		drawn.notify = pick(r, noticeQueue, noticeQueue, noticeQueue, noNotices)
	}
	return drawn
}

// drawRecurring returns the settings of a recurring timer.
func (r *run) drawRecurring(key string) settings {
	s := r.drawSettings(key)
	s.rule = r.drawRule()
	if r.uses("windows", 0.6) {
		s.window = windowFor(s.rule)
	}
	return s
}

// windowFor is shorter than the period, so that a due time tells which run it belongs to.
func windowFor(r rule) millis { return r.every / 2 }

// drawRule returns a rule that starts within seconds. It runs again and again during the run, or only that once.
func (r *run) drawRule() rule {
	drawn := rule{
		start:        now() + pick(r, 100, 300, 2*second),
		every:        pick(r, 2*second, hour),
		asCron:       r.chance(0.4),
		skipHolidays: r.uses("calendars", 0.6),
	}
	if r.chance(0.3) {
		drawn.start = now() + 3*second
		drawn.every = pick(r, 4*second, hour)
	}
	if drawn.asCron {
		drawn.start += second - drawn.start%second
	}
	switch {
	case r.uses("misfire", 0.3):
		drawn.misfire = carillonv1.Misfire_MISFIRE_NONE
		drawn.maxLate = pick(r, 500, 3*second)
	case r.uses("misfire", 0.5):
		drawn.misfire = carillonv1.Misfire_MISFIRE_ALL
		drawn.catchUp = pick[int32](r, 2, 5)
	}
	if r.uses("overlap", 0.5) {
		drawn.overlap = carillonv1.Overlap_OVERLAP_ONE
	}
	return drawn
}

// protoTimer is a timer as the API takes it, without a due time.
func (t *tenant) protoTimer(id string, s settings) *carillonv1.Timer {
	timer := &carillonv1.Timer{
		Namespace: t.namespace,
		Id:        id,
		Target:    &carillonv1.Timer_Queue{Queue: s.queue},
		Key:       s.key,
		Payload:   []byte(s.payload),
		Priority:  s.priority,
		Retry:     &carillonv1.RetryPolicy{Lease: protoDuration(hour), MaxAttempts: s.maxAttempts},
		KeepRuns:  s.keepRuns,
		Notify:    s.notify,
	}
	if s.succeedWithin != 0 {
		timer.SucceedWithin = protoDuration(s.succeedWithin)
	}
	if s.group != "" {
		timer.Labels = map[string]string{groupLabel: s.group}
	}
	if s.atMostOnce {
		timer.Guarantee = carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE
	}
	if s.expiry != 0 {
		timer.Expiry = protoInstant(s.expiry)
	}
	if s.window != 0 {
		timer.Window = protoDuration(s.window)
	}
	if s.rule.recurs() {
		timer.Repeat = s.rule.proto()
	}
	return timer
}

// drawTimer returns a timer that matches and that steps may change; nil if there is none. Timers that expire are left alone.
func (r *run) drawTimer(t *tenant, match func(*timer) bool) *timer {
	choices := t.all(func(tm *timer) bool { return tm.expiry == 0 && match(tm) })
	if len(choices) == 0 {
		return nil
	}
	return pick(r, choices...)
}
