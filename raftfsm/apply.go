package raftfsm

import (
	"fmt"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// machine applies entries, on every replica. It has the state and nothing else to go by: no Options, and so no clock
// and no rules, and none of the leader's memory. Guarded by FSM.mu.
type machine struct {
	*liveState
	observer observer
	// lettersAdded counts the dead letters of the entry that is being applied, lettersScanned those that were looked at.
	lettersAdded   uint32
	lettersScanned int
}

// observer is how the machine reaches the leader. It is told what commands do, so that the leader can keep its memory
// of deliveries in step with the table. Its methods take targets by value, since a pointer would move each to the heap.
type observer interface {
	// timerAdded and timerRemoved follow a timer into and out of its slot.
	timerAdded(slot uint32, key timerKey)
	timerRemoved(slot uint32, key timerKey)
	// timerEnded follows timerRemoved if the timer has finished.
	timerEnded(slot uint32, how State)
	// timerChanging comes before a timer gets a new revision, and tokenEnded before that unless its token stays valid.
	timerChanging(t target)
	tokenEnded(slot uint32)
	// timerDeclared follows an apply that has changed a timer.
	timerDeclared(slot uint32, revision uint64)
	// deliveryReturned is for a delivery that has come back without having failed. created and due are the timer's.
	deliveryReturned(key timerKey, created, due int64, m *logv1.Retry)
	// releaseLocks ends the delivery locks of a command that has not ended them with unlockDelivery.
	releaseLocks(epoch uint64, c *command)
	// epochOpening comes before the state has the new epoch, and stateReplaced after a restore or a fence has replaced it.
	epochOpening(entryClock int64)
	stateReplaced()

	// These four feed metrics.
	attemptFailed(queue queueKey, dead bool)
	runsSkipped(skipped *logv1.Skipped)
	noticeRaised(kind NoticeKind)
	letterDropped()

	// Only two methods answer, and differently on each replica. The first answer may reach the wheel, and the second
	// the caller that waits (Result.inFlight). Neither may reach the state.

	// unlockDelivery ends the delivery lock of a command, and reports whether the timer is pending and has no lock left.
	unlockDelivery(epoch, lock uint64, t target) bool
	// wasDispatched reports whether this replica has dispatched the timer's present revision under the present epoch.
	wasDispatched(slot uint32) bool
}

// setState replaces the state.
func (sm *machine) setState(s *state) {
	sm.s.far.closeStore()
	sm.s = s
	sm.observer.stateReplaced()
}

// applyEntry is FSM.Apply for an entry that has been decoded and checked.
func (sm *machine) applyEntry(index uint64, e *entry) Applied {
	s := sm.s
	s.index = index
	a := Applied{Index: index, Epoch: e.Epoch, Proposer: e.Proposer, Sequence: e.Sequence, Begin: e.Begin != nil}
	a.allocResults(len(e.commands))
	sm.readAhead(e)
	if e.Epoch < s.epoch {
		a.Stale, a.Clock = true, s.clock
		for i := range e.commands {
			a.Results[i] = Result{Code: StaleEpoch, Detail: fmt.Sprintf("epoch %d is over, it is %d", e.Epoch, s.epoch)}
			sm.observer.releaseLocks(e.Epoch, &e.commands[i])
		}
		return a
	}
	s.level = max(s.level, e.Level)
	s.advanceClock(e.ClockMs)
	s.revision = max(s.revision, index-1)
	if a.Begin || e.Epoch > s.epoch {
		sm.openEpoch(e.Epoch, e.ClockMs)
	}
	if s.level == 0 {
		s.revision = index // all changes of the entry share it
	}
	if a.Begin {
		s.rememberEpoch(e.Epoch, e.Begin.Node)
	}
	a.Clock = s.clock
	sm.lettersAdded, sm.lettersScanned = 0, 0
	sideRecords := s.sideRecords.count
	s.dropExpired(e.commandsIn())
	a.Expired = s.sideRecords.count < sideRecords
	for i := range e.commands {
		sm.applyCommand(e.Epoch, &e.commands[i], &a.Results[i])
		switch e.commands[i].message.(type) {
		case *logv1.Complete, *logv1.Retry:
			a.Delivered = true
		}
	}
	sm.s.table.compact()
	return a
}

// applyCommand applies one command; the result is zero before.
func (sm *machine) applyCommand(epoch uint64, c *command, result *Result) {
	defer sm.s.giveBack(sm.s.borrow())
	if r := sm.s.refuseFenced(c); r != nil {
		*result = *r
		sm.observer.releaseLocks(epoch, c)
		return
	}
	sm.s.testClock = c.testClock
	if c.job != "" {
		sm.applyForJob(epoch, c, result)
		return
	}
	switch m := c.message.(type) {
	case *logv1.Schedule:
		sm.schedule(c, m, result)
		sm.observer.releaseLocks(epoch, c)
	case *logv1.Reschedule:
		*result = sm.reschedule(c, m)
	case *logv1.Redrive:
		*result = sm.eachLetter(c, m, sm.redriveOne)
	case *logv1.Purge:
		*result = sm.purge(c, m)
	case *logv1.KeyUse:
		*result = sm.recordKeyUse(m)
	case *logv1.Gate:
		*result = sm.applyFence(m)
	case *logv1.Import:
		*result = sm.applyImport(m)
	case *logv1.Merge:
		*result = sm.merge(c, m)
	case *logv1.Atomic:
		*result = sm.atomic(epoch, c)
	default:
		*result = sm.applyFound(epoch, c)
	}
	if result.inFlight {
		result.Answer = AnswerFiring
	}
}

// applyFound looks up the one timer that a command names, ends the command's delivery lock, and applies the command.
// The command itself deals with a timer that is not there.
func (sm *machine) applyFound(epoch uint64, c *command) Result {
	t := target{namespace: c.namespace, id: c.id, hash: c.hash}
	sm.s.lookUp(&t)
	unlocked := c.lock != 0 && sm.observer.unlockDelivery(epoch, c.lock, t)
	paused := t.found && sm.s.table.profiles[t.record.profile].parked
	var r Result
	switch m := c.message.(type) {
	case *logv1.Cancel:
		r = sm.cancel(&t, c, m)
	case *logv1.Complete:
		r = sm.complete(&t, m)
	case *logv1.Retry:
		r = sm.retry(&t, m)
	case *logv1.Pause:
		r = sm.pause(&t, c, m)
	case *logv1.Resume:
		r = sm.resume(&t, c, m)
	case *logv1.Advance:
		r = sm.advance(&t, m)
	case *logv1.Expire:
		r = sm.expire(&t, m)
	case *logv1.Miss:
		r = sm.miss(&t, m)
	case *logv1.Undo:
		r = sm.undo(&t, c, m)
	}
	switch {
	case sm.s.level >= ownChangesLevel && c.firesNothing():
		sm.s.keepUndoable(&t)
	case paused && c.keepsJobPause():
		sm.s.refreshPauseCopy(&t)
	}
	if unlocked {
		sm.armUnchanged(&t)
	}
	return r
}

// once runs a write with a request ID only if it is not remembered, and remembers its answer.
func (sm *machine) once(c *command, write func() Result) Result {
	var r Result
	if sm.s.replayResult(c, &r) {
		return r
	}
	r = write()
	sm.s.rememberResult(c, &r)
	return r
}

// replayResult answers a write that is remembered.
func (s *state) replayResult(c *command, r *Result) bool {
	if len(c.requestID) == 0 {
		return false
	}
	it, ok := s.findRequest(c.request)
	if ok {
		*r = it.result(c.resultKind())
	}
	return ok
}

// rememberResult remembers the answer to a write with a request ID. A refusal is remembered, too: a cancel that found
// no timer must not take a later one when it is repeated. StaleEpoch is no answer, since it asks for the repetition.
func (s *state) rememberResult(c *command, r *Result) {
	if len(c.requestID) == 0 || r.Code == StaleEpoch {
		return
	}
	it := requestItem{key: c.request, revision: r.Revision, at: s.clock}
	it.due, it.answer = r.pack(c.resultKind())
	if s.level >= refusalsLevel {
		it.code, it.detail = r.Code, r.Detail
	} else if r.Code != OK {
		return
	}
	s.rememberRequest(&it)
}

// remembers reports whether a write has been applied before.
func (s *state) remembers(c *command) (ok bool) {
	if len(c.requestID) > 0 {
		_, ok = s.findRequest(c.requestKey())
	}
	return ok
}
