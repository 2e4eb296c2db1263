package raftfsm

// A pass for outdated timers (leader_rearm.go) looks at those in the store that can be: the recurring timers, the back-offs
// if one began by a clock that was ahead, and the local times once under each leader. A local time in memory is corrected
// just before it is due, but one on disk would not be loaded in time if the rules of its zone have brought it forward.

var (
	shiftingKeys  = tagRange(shiftingTag, "")
	unhealthyKeys = tagRange(unhealthyTag, "")
)

// OutdatedFar is Outdated for the timers in the store; the first page begins at "". A pass looks at them before it looks
// at the table, so that it also sees a timer that is loaded meanwhile. It can miss one that is spilled meanwhile: see
// RearmableSpilled.
func (f *FSM) OutdatedFar(from string, now int64) (page OutdatedPage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from == "" {
		f.leader.hasFoundLocalTime = false
	}
	epoch := f.leader.dispatchEpoch
	keys, below := f.nextToRearm(from, now)
	st := f.readStretch([]byte(max(from, keys)), below, outdatedStep)
	defer st.close()
	if len(st.timers) > 0 && (f.s.ownership.Closed || f.o.Rules == nil) {
		return OutdatedPage{Postponed: true}
	}
	l := f.readerOf(&st.view).leader
	for _, timer := range st.timers {
		t := target{slot: noSlot, found: true, record: timer.record}
		switch {
		case f.s.far.hidden[timer.name] > 0:
		case keys == shiftingKeys:
			found := l.collectLocalTime(&t, &page)
			f.leader.hasFoundLocalTime = f.leader.hasFoundLocalTime || found
		case l.mayBeOutdated(&t.record):
			if keys == recurringPrefix || !st.view.header(&t.record).Recurs {
				l.collectOutdated(&t, now, &page)
			}
		}
	}
	page.NextFar, page.More = string(below), keys != recurringPrefix
	switch {
	case st.more:
		page.NextFar, page.More = keys+st.timers[len(st.timers)-1].name+"\x00", true
	case keys == shiftingKeys && !f.leader.hasFoundLocalTime:
		f.leader.localTimesChecked = epoch
	}
	return page
}

// nextToRearm is the range of keys that a pass reads next from a key on, by its prefix and its end. Called with mu held.
func (f *FSM) nextToRearm(from string, now int64) (prefix string, below []byte) {
	switch {
	case f.s.level < laneLevel:
	case from < unhealthyKeys && f.leader.localTimesChecked != f.leader.dispatchEpoch:
		return shiftingKeys, prefixEnd(shiftingKeys)
	case from < string(prefixEnd(unhealthyKeys)) && f.s.far.lastFailure() > now+ClockBackMillis:
		return unhealthyKeys, prefixEnd(unhealthyKeys)
	}
	return recurringPrefix, prefixEnd(recurringPrefix)
}

// lastFailure is an instant after which no attempt of a far timer has failed.
func (c *farTimers) lastFailure() (last int64) {
	for _, counts := range c.queues {
		last = max(last, counts.lastFailure)
	}
	return last
}

// RearmableSpilled changes whenever a timer that may be outdated leaves the table for the store.
func (f *FSM) RearmableSpilled() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.s.far.rearmableSpilled
}
