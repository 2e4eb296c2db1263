package raftfsm

import (
	"reflect"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// atomic applies all commands of a batch, or none.
func (sm *machine) atomic(epoch uint64, c *command) Result {
	parts := c.parts
	for i := range parts {
		parts[i].hash = sm.s.hash(parts[i].namespace, parts[i].id)
	}
	results, refused := sm.checkParts(parts)
	if refused != nil {
		for i := range parts {
			sm.observer.releaseLocks(epoch, &parts[i])
		}
		return *refused
	}
	out := Result{Items: make([]Result, len(parts))}
	for i := range parts {
		if r := results[i]; r != nil {
			sm.observer.releaseLocks(epoch, &parts[i])
			out.Items[i] = *r
			continue
		}
		sm.applyCommand(epoch, &parts[i], &out.Items[i])
	}
	out.Revision = sm.s.revision
	return out
}

func mixedBatch() *Result {
	return invalid("atomic", "its commands are not all schedules, or all cancels")
}

// checkParts finds out, without changing a timer, whether all parts would be OK. Results has those that are remembered.
func (sm *machine) checkParts(parts []command) (results []*Result, refused *Result) {
	if len(parts) == 0 || len(parts) > MaxBatchItems {
		return nil, invalid("atomic", "%d commands; 1 to %d are allowed", len(parts), MaxBatchItems)
	}
	if r := sm.s.refusedBefore(parts); r != nil {
		return nil, r
	}
	results = make([]*Result, len(parts))
	seen := make(map[timerKey]bool, len(parts))
	for i := range parts {
		c := &parts[i]
		key := timerKey{c.namespace, c.id}
		switch {
		case reflect.TypeOf(c.message) != reflect.TypeOf(parts[0].message):
			refused = mixedBatch()
		case seen[key]:
			refused = invalid("id", "%q is there twice", c.id)
		default:
			results[i], refused = sm.checkPart(c)
		}
		if refused != nil {
			refused.FailedItem = uint32(i)
			return nil, refused
		}
		seen[key] = true
	}
	return results, nil
}

// refusedBefore is the first answer to a batch that was refused, which is remembered with the part that caused it.
func (s *state) refusedBefore(parts []command) *Result {
	for i := range parts {
		if len(parts[i].requestID) == 0 {
			continue
		}
		it, ok := s.findRequest(parts[i].requestKey())
		if ok && it.code != OK {
			r := it.result(timerResult)
			r.FailedItem = uint32(i)
			return &r
		}
	}
	return nil
}

// checkPart is why a part would not be OK, and its result if that is remembered.
func (sm *machine) checkPart(c *command) (remembered, refused *Result) {
	defer sm.s.giveBack(sm.s.borrow())
	s := sm.s
	var decided func(t *target) *Result
	switch m := c.message.(type) {
	case *logv1.Schedule:
		refused = s.refuseSchedule(c, m)
		decided = func(t *target) *Result { return scheduleDecided(t, m) }
	case *logv1.Cancel:
		refused = validChange(c)
		decided = func(t *target) *Result { return s.cancelDecided(t, m) }
	default:
		refused = mixedBatch()
	}
	if refused != nil {
		return nil, refused
	}
	if len(c.requestID) > 0 {
		c.request = c.requestKey()
		if it, ok := s.findRequest(c.request); ok {
			r := it.result(timerResult)
			return &r, nil
		}
	}
	t := s.findHash(c.namespace, c.id, c.hash)
	if r := decided(&t); r != nil && r.Code != OK {
		sm.s.rememberResult(c, r)
		return nil, r
	}
	return nil, nil
}
