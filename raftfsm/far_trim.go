package raftfsm

import (
	"cmp"
	"slices"
)

// A spill takes the timers that are due far ahead, and those that are parked. When a node has too many timers in memory
// all the same, a spill also trims: it ranks the other timers in their lanes, and takes the tails, overdue or not.
//
// Lanes with a backlog are trimmed first, and down to a small share. The others lose only what does not fit into the rest
// of SpillLimits.Keep, the longest first. Beyond that, a lane keeps what the loader has brought in within its credit, or the
// two would undo each other's work.

// backlogsPart says that lanes with a backlog keep one part in so many of SpillLimits.Keep together.
const backlogsPart = 4

// rankedTimer is a timer that a trim may take.
type rankedTimer struct {
	at           position
	slot, weight uint32
}

// rankedLane is the timers of one lane in the table.
type rankedLane struct {
	key    laneKey
	timers []rankedTimer
	// first is the earliest wake time, weight that of all timers, and keep how much of that stays.
	first, weight, keep int64
}

// ranking is the lanes of a table at an instant.
type ranking struct {
	now   int64
	lanes map[laneKey]*rankedLane
	// last is the lane of the timer before, which most timers share.
	last *rankedLane
}

// add ranks a timer: by its alarm if that is about to go off.
func (k *ranking) add(v *view, slot uint32, r *record, places lanePlaces) {
	key := laneKey{queueKey: v.profiles[r.profile].queueKey(), class: places.class}
	at := position{wake: places.wake, accepted: r.accepted}
	if places.hasAlarmBy(k.now) {
		key.class, at.wake = alarmClass, places.alarm
	}
	if k.last == nil || k.last.key != key {
		if k.lanes[key] == nil {
			k.lanes[key] = &rankedLane{key: key, first: at.wake}
		}
		k.last = k.lanes[key]
	}
	l, weight := k.last, v.memoryOf(r)+heldOverhead
	l.timers = append(l.timers, rankedTimer{at: at, slot: slot, weight: uint32(weight)})
	l.first, l.weight = min(l.first, at.wake), l.weight+weight
}

// hasAlarmBy reports whether the loader would bring a timer in for its alarm at an instant.
func (p lanePlaces) hasAlarmBy(now int64) bool { return p.alarm != 0 && p.alarm <= now+alarmLeadMillis }

func (l *rankedLane) hasBacklog(now int64) bool { return l.first < now-imminentMillis }

// divide sets how much of a weight each lane keeps, and returns the lanes in the order in which they are trimmed.
func (k *ranking) divide(keep int64) []*rankedLane {
	var backlogs, others []*rankedLane
	for _, l := range k.lanes {
		if l.hasBacklog(k.now) {
			backlogs = append(backlogs, l)
		} else {
			others = append(others, l)
		}
	}
	kept := shareOut(backlogs, keep/backlogsPart)
	shareOut(others, keep-kept)
	return append(backlogs, others...)
}

// shareOut gives each lane an equal part of a weight; what a short lane does not need goes to the others. It sorts the
// lanes, the longest first, and returns how much they have got.
func shareOut(lanes []*rankedLane, weight int64) (given int64) {
	slices.SortFunc(lanes, func(a, b *rankedLane) int { return cmp.Or(cmp.Compare(b.weight, a.weight), a.key.compare(b.key)) })
	for i, l := range slices.Backward(lanes) {
		l.keep = min(l.weight, (weight-given)/int64(i+1))
		given += l.keep
	}
	return given
}

// tail is the timers that a lane does not keep, in their order. A first timer that is about to be due always stays.
func (l *rankedLane) tail(now int64, rest func()) []rankedTimer {
	if l.keep >= l.weight {
		return nil
	}
	compared := 0
	slices.SortFunc(l.timers, func(a, b rankedTimer) int {
		if compared++; compared%sortStep == 0 {
			rest()
		}
		return a.at.compare(b.at)
	})
	kept := 0
	for weight := int64(l.timers[0].weight); weight <= l.keep; weight += int64(l.timers[kept].weight) {
		kept++
	}
	if kept == 0 && !l.hasBacklog(now) && l.first <= now+alarmLeadMillis {
		kept = 1
	}
	return l.timers[kept:]
}

// trim chooses the tails of the lanes, up to so much memory. The last timers of a lane come first, so that the timers
// which stay in memory always come before those that leave.
func (p *spill) trim(ranks *ranking, limits SpillLimits, most int64) (slots []uint32) {
	lanes := ranks.divide(limits.Keep)
	p.inSteps(len(lanes), func(i int) {
		if loaded := p.s.far.lanes[lanes[i].key]; loaded != nil {
			lanes[i].keep += min(loaded.head, p.s.far.creditOf(loaded))
		}
	})
	for _, l := range lanes {
		if most <= 0 || limits.OnlyBacklogs && !l.hasBacklog(ranks.now) {
			break
		}
		tail := l.tail(ranks.now, p.rest)
		for i := len(tail) - 1; i >= 0 && most > 0; i-- {
			slots = append(slots, tail[i].slot)
			most -= int64(tail[i].weight) - heldOverhead
		}
	}
	return slots
}
