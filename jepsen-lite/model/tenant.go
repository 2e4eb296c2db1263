package model

import (
	"cmp"
	"maps"
	"slices"
)

// queueNames are the queues of each tenant.
var queueNames = []string{"mail", "reports"}

// queue is the model of a queue's settings.
type queue struct {
	paused bool
	// concurrency and keyConcurrency are 0 without a limit. oncePerKey is a rate of one delivery an hour for each key.
	concurrency, keyConcurrency int32
	oncePerKey                  bool
	// spacing is the rate of the whole queue, as the time between two deliveries; 0 without one. lastSlot is that of
	// the last delivery which the rate must count, and everUsed says that there has been any.
	spacing, lastSlot millis
	everUsed          bool
	// limits counts the changes of the limits.
	limits int
	// spent has the keys that were delivered under the present rate, used those that ever were.
	spent, used map[string]bool
}

// tenant is the model of a namespace.
type tenant struct {
	namespace string
	timers    map[string]*timer
	// inFlight has all deliveries that are not answered, also those whose answer will count for nothing.
	inFlight []*delivery
	queues   map[string]*queue
	holidays holidays
	// formerHolidays has the days that the calendar ever had.
	formerHolidays holidays
	// letters has the payload of each dead letter.
	letters   []string
	maxTimers int64
	// maxAttempts and notify are the namespace's defaults.
	maxAttempts int32
	notify      string
	// jobs can be undone, from the last to the first.
	jobs []*job
	// parents are the recurring timers whose runs become timers of their own.
	parents map[string]*parent
	// periods are those of the timers' health that may still have notices, and notices all that the run has seen, by ID.
	periods []*period
	notices map[string]*notice
	// deadHealth is that of the timers which fire once and have died, by their payload.
	deadHealth map[string]health
	// comparedRuns says of each timer how it was when its runs were last compared.
	comparedRuns map[string]string
	// endedKeys are those of the runs that were acked or have died.
	endedKeys map[dedupKey]bool
}

func newTenant(namespace string) *tenant {
	t := &tenant{
		namespace:      namespace,
		timers:         map[string]*timer{},
		queues:         map[string]*queue{},
		holidays:       holidays{},
		formerHolidays: holidays{},
		parents:        map[string]*parent{},
		notices:        map[string]*notice{},
		deadHealth:     map[string]health{},
		comparedRuns:   map[string]string{},
		endedKeys:      map[dedupKey]bool{},
	}
	for _, name := range queueNames {
		t.queues[name] = &queue{spent: map[string]bool{}, used: map[string]bool{}}
	}
	return t
}

// timer returns the model of an ID, also of one that was never scheduled.
func (t *tenant) timer(id string) *timer {
	if t.timers[id] == nil {
		t.timers[id] = &timer{id: id}
	}
	return t.timers[id]
}

// all returns the timers that match, in the order of their IDs.
func (t *tenant) all(match func(*timer) bool) []*timer {
	var found []*timer
	for _, id := range slices.Sorted(maps.Keys(t.timers)) {
		if match(t.timers[id]) {
			found = append(found, t.timers[id])
		}
	}
	return found
}

// put makes a timer take the place of the one with its ID.
func (t *tenant) put(next *timer, at interval) {
	replaced := t.timer(next.id)
	next.version = replaced.version
	t.beginHealth(next, at)
	if replaced.live() {
		next.life = replaced.life
	}
	next.noteChange(at)
	t.timers[next.id] = next
}

// withDefaults returns the settings that a timer gets from a call.
func (t *tenant) withDefaults(s settings) settings {
	if !s.atMostOnce {
		s.maxAttempts = cmp.Or(s.maxAttempts, t.maxAttempts)
	}
	s.notify = cmp.Or(s.notify, t.notify)
	return s
}

// usage is how many timers count for the quota: at least and at most.
func (t *tenant) usage() (least, most int64) {
	least = int64(len(t.letters) + len(t.waitingNotices()))
	most = least
	for _, tm := range t.all((*timer).live) {
		most++
		if tm.notifies() && tm.mayMiss.from <= now() && !tm.mayMiss.empty() {
			most++
		}
		if tm.expiry == 0 {
			least++
		}
	}
	for _, p := range t.parents {
		most += 1 + (now()-p.rule.start)/p.rule.every + 1
	}
	return least, most
}

// counts reports whether the answer to a delivery still settles its timer.
func (t *tenant) counts(d *delivery) bool { return t.timer(d.id).delivery == d }

// mayHoldPermits counts the deliveries of a queue, and of one of its keys, that the cluster may count against the limits.
func (t *tenant) mayHoldPermits(queue, key string) (ofQueue, ofKey int32) {
	for _, d := range t.inFlight {
		if d.queue == queue {
			ofQueue++
			if d.key == key {
				ofKey++
			}
		}
	}
	return ofQueue, ofKey
}

// holdPermits counts those that the cluster must count.
func (t *tenant) holdPermits(queue, key string) (ofQueue, ofKey int32) {
	for _, d := range t.inFlight {
		if d.queue == queue && t.counts(d) && !d.inDoubt && d.limits == t.queues[queue].limits {
			ofQueue++
			if d.key == key {
				ofKey++
			}
		}
	}
	return ofQueue, ofKey
}

// countInFlight has the deliveries of a queue that are in flight count against its new limits. Those of paused timers
// are left out: the manual does not say that they count.
func (t *tenant) countInFlight(queue string) {
	for _, d := range t.inFlight {
		if d.queue == queue && t.timer(d.id).state == pending {
			d.limits = t.queues[queue].limits
		}
	}
}

// mustDeliver reports whether a consumer who asks at an instant has to get the timer, sooner or later.
func (t *tenant) mustDeliver(tm *timer, at millis) bool {
	if tm.state != pending || tm.delivery != nil || tm.otherwise != nil || tm.nextDue().to > at {
		return false
	}
	if tm.expiry != 0 || tm.rule.maxLate != 0 || tm.rule.skipHolidays && t.formerHolidays.has(tm.nextDue().to) {
		return false // it may be dropped
	}
	q := t.queues[tm.queue]
	ofQueue, ofKey := t.mayHoldPermits(tm.queue, tm.key)
	switch {
	case q.paused, q.concurrency != 0 && ofQueue >= q.concurrency, q.spacing == hour && q.everUsed:
		return false
	case tm.key == "":
		return true
	case q.oncePerKey && q.used[tm.key]:
		return false
	}
	return q.keyConcurrency == 0 || ofKey < q.keyConcurrency
}

// doubtDeliveries is called when a leader may have died with what it knew.
func (t *tenant) doubtDeliveries() {
	for _, d := range t.inFlight {
		d.inDoubt = true
	}
	for _, q := range t.queues {
		if q.lastSlot > now()-settled {
			q.lastSlot = 0 // its record may not have been committed
		}
	}
}

// forgetFinished is called when the timers go to another cluster or namespace, which does not know those that have ended.
func (t *tenant) forgetFinished() {
	for _, tm := range t.all(func(tm *timer) bool { return !tm.live() }) {
		tm.state = absent
	}
}

// forgetLeaders is called when the timers have come out of a backup or an export: no delivery, rate or job comes along.
func (t *tenant) forgetLeaders() {
	t.inFlight = nil
	t.jobs = nil
	for _, tm := range t.timers {
		tm.delivery = nil
		tm.pausedBy = nil
	}
	for _, q := range t.queues {
		clear(q.spent)
		q.lastSlot = 0
	}
}
