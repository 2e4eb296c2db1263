package raftfsm

// A leader that is replaced early may dispatch until its lease ends, and sees none of its successor's changes. So a timer
// that was due at the failover can still be delivered after the successor has postponed it, counted a failed attempt or
// gone on to its next run. The record then no longer shows that the timer was due, and a cancel would answer CANCELLED.
//
// Each replica therefore remembers such timers for the first moments of an epoch. The followers do so too, because one of
// them may lead before those moments are over. No stored result depends on this memory.

// failoverMargin is how far past the clock of an epoch's first entry an earlier leader may dispatch, in milliseconds by
// its own clock.
func (l *leader) failoverMargin() int64 { return l.o.ClocksApart + l.o.LeaderLease }

// leadersMayOverlap says that an earlier leader may still dispatch at a time of the log's clock.
func (l *leader) leadersMayOverlap(clock int64) bool {
	return clock <= l.s.epochClock+l.failoverMargin()
}

// forgetEndedOverlap drops the memory of changed timers once no earlier leader can dispatch any more.
func (l *leader) forgetEndedOverlap() {
	if !l.leadersMayOverlap(l.s.clock) {
		l.changedInOverlap = nil
	}
}

// noteChangeInOverlap is called before a timer gets a new revision.
func (l *leader) noteChangeInOverlap(t *target) {
	if !l.leadersMayOverlap(l.s.clock) || !l.earlierLeaderMayDispatch(l.s.epoch, t) {
		return
	}
	if l.changedInOverlap == nil {
		l.changedInOverlap = map[uint64]struct{}{}
	}
	l.changedInOverlap[t.hashOf(0)] = struct{}{}
}

// oldRevisionMayStart says that an earlier leader may still dispatch the timer as it was before a change.
func (l *leader) oldRevisionMayStart(t *target) bool {
	if l.changedInOverlap == nil || !l.leadersMayOverlap(l.clock) {
		return false
	}
	_, found := l.changedInOverlap[t.hashOf(0)]
	return found
}
