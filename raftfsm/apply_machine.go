package raftfsm

import logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"

// machine applies entries, on every replica. It has the state and nothing else to go by: no Options, and so no clock
// and no rules, and none of the leader's memory. Guarded by FSM.mu.
type machine struct {
	*liveState
	observer observer
	// buried counts the dead letters of the entry that is being applied, looked those that were looked at.
	buried uint32
	looked int
}

// observer is the machine's only way to the leader. It is told what commands do, so that the leader can keep its memory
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

	// unlockDelivery ends the delivery lock of a command, and says whether the timer is pending and has no lock left.
	unlockDelivery(epoch, lock uint64, t target) bool
	// wasDispatched says that this replica has dispatched the timer's present revision under the present epoch.
	wasDispatched(slot uint32) bool
}

// setState replaces the state.
func (sm *machine) setState(s *state) {
	sm.s.cold.closeStore()
	sm.s = s
	sm.observer.stateReplaced()
}
