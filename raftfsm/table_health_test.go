package raftfsm

import (
	"fmt"
	"maps"
)

// checkHealth verifies the counts of unhealthy timers and the index of deadlines against the decoded records.
func (s *state) checkHealth() error {
	unhealthy, open := map[queueKey]QueueHealth{}, 0
	for slot := range s.table.length {
		r := s.table.at(slot)
		if r.where == 0 {
			continue
		}
		if d, isOpen := s.table.storedDeadline(&r); isOpen {
			open++
			h := s.deadlines[TenantOf(s.table.namespace(&r))]
			if h == nil || h.Items()[h.places[slot]] != (deadlineItem{at: d.at, slot: slot}) {
				return fmt.Errorf("the deadline of %s, %d, is not in the index", s.table.id(&r), d.at)
			}
		}
		if s.table.profiles[r.profile].parked {
			continue
		}
		timer := s.table.build(&r)
		x, key := timer.Extra, queueKey{timer.Namespace, timer.Queue}
		counts := unhealthy[key]
		if timer.Attempt > 0 || x.GetHealth().GetFailuresInARow() > 0 {
			counts.Failing++
			if x.GetRepeat() != nil {
				counts.FailingSchedules++
			}
		}
		if x.GetHealth().GetMissed() != nil {
			counts.Missed++
		}
		if counts != (QueueHealth{}) {
			unhealthy[key] = counts
		}
		if len(x.GetHealth().GetRuns()) > int(x.GetReporting().GetKeepRuns()) {
			return fmt.Errorf("%s has more runs than it keeps: %v", timer.ID, x)
		}
	}
	for key, counts := range s.far.queues {
		if counts.health != (QueueHealth{}) {
			unhealthy[key] = unhealthy[key].plus(counts.health)
		}
	}
	for _, h := range s.deadlines {
		open -= h.Len()
	}
	if open != 0 || !maps.Equal(unhealthy, s.unhealthy) {
		return fmt.Errorf("the index has %d deadlines too few; unhealthy are %v, counted %v", open, unhealthy, s.unhealthy)
	}
	return nil
}
