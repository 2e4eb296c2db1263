package raftfsm

// A leader that is replaced early may dispatch until its lease ends, and sees none of its successor's changes. So a timer
// that was due at the failover can still be delivered after the successor has postponed it, counted a failed attempt or
// gone on to its next run. The record then no longer shows that the timer was due, and a cancel would answer CANCELLED.
//
// Each replica therefore remembers such timers for the first moments of an epoch. The followers do so too, because one of
// them may lead before those moments are over. No stored result depends on this memory.

// failoverMargin is how far past the clock of an epoch's first entry an earlier leader may dispatch, in milliseconds by
// its own clock.
func (f *FSM) failoverMargin() int64 { return f.o.ClocksApart + f.o.LeaderLease }

// leadersMayOverlap says that an earlier leader may still dispatch at a time of the log's clock. Called with mu held.
func (f *FSM) leadersMayOverlap(clock int64) bool { return clock <= f.s.epochClock+f.failoverMargin() }

// noteChangeInOverlap is called before a timer gets a new revision. Called with mu held.
func (f *FSM) noteChangeInOverlap(t *target) {
	if !f.leadersMayOverlap(f.s.clock) || !f.earlierLeaderMayDispatch(f.s.epoch, t) {
		return
	}
	if f.changedInOverlap == nil {
		f.changedInOverlap = map[uint64]struct{}{}
	}
	f.changedInOverlap[t.hashOf(0)] = struct{}{}
}

// oldRevisionMayStart says that an earlier leader may still dispatch the timer as it was before a change. Called with mu
// held.
func (f *FSM) oldRevisionMayStart(t *target) bool {
	if f.changedInOverlap == nil || !f.leadersMayOverlap(f.lead.clock) {
		return false
	}
	_, found := f.changedInOverlap[t.hashOf(0)]
	return found
}
