package raftfsm

import (
	"cmp"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A store may have many millions of timers, so a read asks for as few as it can. The counts of the queues often tell how
// many fit, or that none does. The record keys are in the order of waking, and a far timer is due at its wake time or at
// most its queue's lead from it, so a range of due times is a range of keys.

// leadOf is the largest lead of the queues of a namespace. There is none if they have frozen timers.
func (c *farTimers) leadOf(namespace string) (lead int64, ok bool) {
	for key, counts := range c.queues {
		if key.namespace != namespace {
			continue
		}
		if counts.frozen > 0 {
			return 0, false
		}
		lead = max(lead, counts.lead)
	}
	return lead, true
}

// earliestWake is when the first timer with a lead can wake that is due from an instant on.
func earliestWake(due, lead int64) int64 { return max(due, minDueMillis) - lead }

// wakesBefore is an instant before which all timers with a lead wake that are due before another.
func wakesBefore(due, lead int64) int64 {
	return min(due, lastPosition.wake-earlyBy(lead)) + earlyBy(lead)
}

// fitting is how many of a queue's far timers fit a filter at most. If it is exact, just so many fit, unless the filter
// has a range of due times.
func (c farCounts) fitting(filter *logv1.Filter) (most int64, exact bool) {
	exact = len(filter.GetLabels()) == 0 && filter.GetSearch() == ""
	if asksHealth(filter) {
		most, exactHealth := c.unhealthy(filter)
		return most, exact && exactHealth || most == 0
	}
	if wantsState(filter, Pending) {
		most += c.timers - c.paused
	}
	if wantsState(filter, Paused) {
		most += c.paused
	}
	if filter.GetRecurring() {
		exact = exact && (most == c.timers || c.recurring == c.timers)
		most = min(most, c.recurring)
	}
	return most, exact || most == 0
}

func asksHealth(filter *logv1.Filter) bool { return filter.GetFailing() || filter.GetMissed() }

// unhealthy is fitting by the state, the health and the recurrence alone, for a filter that asks for health.
func (c farCounts) unhealthy(filter *logv1.Filter) (most int64, exact bool) {
	var failing, missed int64
	switch {
	case !wantsState(filter, Pending):
		return 0, true
	case filter.Failing && filter.Recurring:
		failing = c.health.FailingSchedules
	case filter.Failing:
		failing = c.health.Failing
	}
	if filter.Missed {
		missed = c.health.Missed
	}
	return failing + missed, missed == 0 || failing == 0 && !filter.Recurring
}

// mayFit reports whether a far timer of a namespace may fit a filter.
func (c *farTimers) mayFit(namespace string, filter *logv1.Filter, now int64) bool {
	fits := func(counts *farCounts) bool {
		most, _ := counts.fitting(filter)
		return most > 0
	}
	switch {
	case c.namespaces[namespace] == nil:
		return false
	case filter == nil, kindOf(namespace) != timerRecord:
		return true
	case filter.HasBefore && filter.BeforeMs <= c.firstWake(now):
		return false
	case filter.Queue != "":
		counts := c.queues[queueKey{namespace: namespace, queue: filter.Queue}]
		return counts != nil && fits(counts)
	}
	for key, counts := range c.queues {
		if key.namespace == namespace && fits(counts) {
			return true
		}
	}
	return false
}

// summariesFor is the prefix of the fewest summaries that include all timers of a filter.
func summariesFor(filter *logv1.Filter) string {
	if filter.GetRecurring() {
		return recurringPrefix
	}
	return summaryPrefix
}

// farSelection is the far timers that a read needs.
type farSelection struct {
	// They wake from one instant on, and before another. A read may bring before forward as it goes.
	from, before int64
	// They are among the summaries or tags with a prefix, which cost as much to read as so many summaries.
	summaries string
	listed    int64
	// most and exact are those of farCounts.fitting, and lead is the largest of their queues.
	most  int64
	exact bool
	lead  int64
	// frozen is the prefix of the tags of frozen timers, if any may fit. Their position does not tell their due time.
	frozen string
}

// selection finds the timers of a filter in a namespace, or in all if that is empty.
func (v *farView) selection(namespace string, filter *logv1.Filter) *farSelection {
	s := &farSelection{from: v.firstWake, before: lastPosition.wake, summaries: summariesFor(filter), exact: true}
	if namespace != "" {
		s.summaries += farName(namespace, "")
	}
	var unhealthy int64
	for key, counts := range v.queues {
		if namespace != "" && key.namespace != namespace {
			continue
		}
		unhealthy += counts.health.Failing + counts.health.Missed
		if filter.GetRecurring() {
			s.listed += counts.recurring
		} else {
			s.listed += counts.timers
		}
		most, exact := counts.fitting(filter)
		if most > 0 && key.queue == cmp.Or(filter.GetQueue(), key.queue) {
			s.most += most
			s.exact = s.exact && exact
			s.lead = max(s.lead, counts.lead)
			if counts.frozen > 0 && wantsState(filter, Paused) && !asksHealth(filter) {
				s.frozen = tagRange(frozenTag, namespace)
			}
		}
	}
	if asksHealth(filter) && unhealthy*tagCost < s.listed {
		s.summaries, s.listed = tagRange(unhealthyTag, namespace), unhealthy*tagCost
	}
	if filter.GetHasFrom() {
		s.dueFrom(filter.FromMs)
	}
	if filter.GetHasBefore() {
		s.dueBefore(filter.BeforeMs)
	}
	return s
}

// dueFrom leaves out the timers that wake too early to be due from an instant on.
func (s *farSelection) dueFrom(ms int64) { s.from = max(s.from, earliestWake(ms, s.lead)) }

// dueBefore leaves out the timers that wake too late to be due before an instant.
func (s *farSelection) dueBefore(ms int64) { s.before = min(s.before, wakesBefore(ms, s.lead)) }

// recordCost is about how many summaries are read in the time of one record.
const recordCost = 4

// eachSelected visits the timers of a selection, and perhaps others, each once. Payload and headers may be missing.
func (v *farView) eachSelected(s *farSelection, pace *stepCounter, visit func(*farRecord)) error {
	if s.frozen == "" {
		return v.eachInRange(s, pace, visit)
	}
	err := v.each(s.frozen, func(c *farRecord) bool {
		if c.isFrozen() {
			visit(c)
		}
		return pace.next()
	})
	if err != nil || pace.stopped {
		return err
	}
	return v.eachInRange(s, pace, func(c *farRecord) {
		if !c.isFrozen() {
			visit(c)
		}
	})
}

// eachInRange is eachSelected for the timers whose position tells their due time.
//
// It begins with the records, in the order of waking. But those of all namespaces are mixed, and nothing tells how many a
// range has. So once they have cost as much as the selection's summaries would, it takes the rest from those.
func (v *farView) eachInRange(s *farSelection, pace *stepCounter, visit func(*farRecord)) error {
	if s.most == 0 || s.from >= s.before {
		return nil
	}
	var rest *farRecord // the first timer that the records have not given
	budget := s.listed / recordCost
	first, end := appendRecordKey(nil, position{wake: s.from}, ""), appendRecordKey(nil, position{wake: s.before}, "")
	err := v.scan(first, end, func(c *farRecord) bool {
		if c.at.wake >= s.before {
			return false
		}
		if budget == 0 {
			rest = &farRecord{at: c.at, name: strings.Clone(c.name)}
			return false
		}
		budget--
		visit(c)
		return pace.next()
	})
	if err != nil || rest == nil {
		return err
	}
	return v.each(s.summaries, func(c *farRecord) bool {
		given := c.at.before(rest.at) || c.at == rest.at && c.name < rest.name
		if !given && c.at.wake < s.before {
			visit(c)
		}
		return s.from < s.before && pace.next()
	})
}

// uncountStrays takes the timers that a split has given to another shard out of the view's counts: for a namespace, or
// for all if that is empty. It reads the summaries, until a read of all has found that the strays are gone.
func (v *farView) uncountStrays(namespace string, pace *stepCounter) error {
	if !v.strays {
		return nil
	}
	s := v.selection(namespace, nil)
	if 2*s.listed >= int64(v.timers) {
		s.summaries = summaryPrefix
	}
	found := false
	err := v.each(s.summaries, func(c *farRecord) bool {
		if !v.part.has(c) {
			found = true
			key := c.queue().clone()
			counts := v.queues[key]
			counts.add(c.counts(-1))
			v.queues[key] = counts
		}
		return pace.next()
	})
	if err == nil && !found && !pace.stopped && s.summaries == summaryPrefix {
		v.foundNoStrays()
	}
	return err
}

// narrowByLabels improves a selection of a namespace by the counters and the tags of the filter's labels. It is called at
// the instant of the selection's view.
func (c *farTimers) narrowByLabels(s *farSelection, namespace string, filter *logv1.Filter) {
	labels := filter.GetLabels()
	onlyLabel := len(labels) == 1 && filter.GetSearch() == "" && !filter.GetRecurring() && !asksHealth(filter)
	for _, pair := range labels {
		l := labelOf(pair)
		timers, fitting, known := c.counters.withLabel(namespace, filter, l)
		if known {
			s.most = min(s.most, fitting)
			s.exact = s.most == 0 || onlyLabel && !c.strays
		} else {
			timers += uncountedLabelTimers
		}
		if timers*tagCost < s.listed && c.tagsAllLabels(namespace) {
			s.summaries, s.listed = tagRange(l.tag(), namespace), timers*tagCost
		}
	}
}
