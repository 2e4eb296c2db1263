package raftfsm

import "math"

// The head of a lane is the timers that the loader has brought in, and that have been neither dispatched nor changed
// since. The loader refills a head when half of its credit is free. Followers see the same timers finish, so they keep
// the same heads for a failover.
//
// A replica has LoadLimits.Credit for all its heads, in four equal pools:
//
//   - The lanes with a backlog share the first equally.
//   - The lanes whose next timer is still to come share the second equally. So no number of backlogs makes them late.
//   - All lanes share the third by how much they have used lately. So a backlog drains fast beside any number of queues
//     that have no workers.
//   - The lanes whose heads wait for keys or routes share the fourth equally, so that other keys find room in them.
//
// With very many lanes, a share may not hold one timer. Such a lane gets one when it is about to be due, or when a
// consumer asks for it (FSM.Demand).
//
// A delivery that fails frees its credit but not its memory, and so does a run of a recurring timer. A backlog of those could
// come from disk faster than spills take it back. So such timers are a debt of their lane, which fades within about a second.
// A lane whose debt exceeds its credit gets only a timer that is about to be due: while the debts of all lanes exceed the
// replica's credit, or while memory is short on any replica.

const (
	creditPools = 4
	// minLookAheadBytes is the least size of the fourth pool. Without it one timer could hold up its queue for an hour.
	minLookAheadBytes = 1 << 20
	// usedFactor bounds a lane's part of the third pool by what it has used, so that one delivery does not load it all.
	usedFactor = 8
	// usedKeptPercent of what a lane has used, and of its debt, still counts after fadeMillis.
	usedKeptPercent = 75
	fadeMillis      = 200
	// minDebtBytes is how much all lanes may owe at least while memory is not short.
	minDebtBytes = 1 << 20
	// imminentMillis is how long before its time a lane gets one timer whatever its credit, and how far ahead the unindexed
	// lane is loaded while memory is full.
	imminentMillis = 1000
	// alarmLeadMillis is how long before its alarm a timer is loaded. It waits in its queue all the same, so a longer lead
	// would only take memory.
	alarmLeadMillis = 2 * imminentMillis
)

// laneCredit is the part of a lane that says how much is loaded of it.
type laneCredit struct {
	// head is the weight of the head, and headEnd the position of its last timer. headNumber tells it from earlier ones.
	head       int64
	headEnd    position
	headNumber uint32
	// used is the weight of the timers that have left the head lately, by a dispatch or a change.
	used int64
	// debt is the weight of the timers that have stayed in memory after a delivery lately.
	debt int64
	// demanded is true if a consumer waits for the lane. queued is true while the lane is among farTimers.hungry.
	demanded, queued bool
	// blocked is true from FSM.LookAhead until the lane has no backlog.
	blocked bool
}

// headTimer is a timer of a head.
type headTimer struct {
	lane       *lane
	headNumber uint32
	weight     int32
}

// loadPlan is what the last review of the lanes has found (far_load.go).
type loadPlan struct {
	LoadLimits
	// backlogShare and comingShare are a lane's part of the first two pools. blocked counts the lanes that share the fourth.
	backlogShare, comingShare, blocked int64
	// used and debt are those of all lanes, which last faded at fadedAt.
	used, debt, fadedAt int64
	// epoch is that under which backlogs were offered.
	epoch uint64
	// isShort is true if memory is short on this node, or on that of another replica.
	isShort bool
	// hasBacklog is that of FarStats.
	hasBacklog bool
	// stalled is true if the unindexed lane has timers that are due, and no memory for them.
	stalled bool
}

func (l *lane) forgetHead() {
	l.head, l.headEnd = 0, firstPosition
	l.headNumber++
}

// joinHead adds a timer that was loaded to the head of its lane.
func (c *farTimers) joinHead(l *lane, slot uint32, e *laneEntry) {
	c.heads[slot] = headTimer{lane: l, headNumber: l.headNumber, weight: int32(e.weight)}
	l.head += e.weight
	l.headEnd = e.at
	if l == c.unindexed {
		l.used = max(0, l.used-e.weight)
	}
}

// leaveHead takes the timer in a slot out of its head, if it is in one.
func (c *farTimers) leaveHead(slot uint32) (left headTimer) {
	left = c.heads[slot]
	delete(c.heads, slot)
	if l := left.lane; l != nil && l.headNumber == left.headNumber {
		l.head -= int64(left.weight)
	}
	return left
}

// useSlot is called when the timer in a slot is dispatched, changed or removed.
func (c *farTimers) useSlot(slot uint32) {
	if len(c.heads)+len(c.waiters) == 0 {
		return
	}
	left := c.leaveHead(slot)
	c.forgetSlot(slot)
	if l := left.lane; l != nil {
		l.used += int64(left.weight)
		c.plan.used += int64(left.weight)
		c.queueIfHungry(l)
	}
}

// noteKept is called for a timer that stays in memory after a delivery, or leaves a dead letter there.
func (s *state) noteKept(r *record) {
	if len(s.far.lanes) == 0 {
		return
	}
	key := laneKey{queueKey: s.table.profiles[r.profile].queueKey(), class: s.table.lanePlacesOf(r).class}
	if l := s.far.lanes[key]; l != nil {
		weight := s.table.memoryOf(r) + heldOverhead
		l.debt += weight
		s.far.plan.debt += weight
	}
}

// loadsUntil is the instant before which the timers of a lane are to be loaded.
func (c *farTimers) loadsUntil(l *lane) int64 {
	switch p := &c.plan; {
	case p.All:
		return lastPosition.wake
	case l.key.class == parkedClass:
		return firstPosition.wake
	case l.key.class == alarmClass:
		return min(p.Until, p.Now+alarmLeadMillis)
	case l == c.unindexed && p.Full:
		return min(p.Until, p.Now+imminentMillis)
	}
	return c.plan.Until
}

// creditOf is how much the head of a lane may weigh.
func (c *farTimers) creditOf(l *lane) int64 {
	p := &c.plan
	switch {
	case p.All, l == c.unindexed && !p.Full:
		return math.MaxInt64
	case l == c.unindexed:
		return l.head + l.used // its timers may have no way back to the store, so each takes the place of one that has left
	}
	share := p.comingShare
	if l.next.wake <= p.Now {
		share = p.backlogShare
	}
	if l.blocked {
		share += max(p.Credit/creditPools, minLookAheadBytes) / max(p.blocked, 1)
	}
	byUse := float64(p.Credit/creditPools) * float64(l.used) / float64(max(p.used, l.used, 1))
	return share + min(int64(byUse), usedFactor*l.used)
}

// getsOne reports whether the next timer of a lane is loaded whatever the lane's credit.
func (c *farTimers) getsOne(l *lane) bool {
	p := &c.plan
	switch {
	case l.demanded:
		return true
	case l == c.unindexed:
		return l.head == 0 || l.used > 0
	case l.head > 0 || p.Full || l.next.wake > p.Now+imminentMillis:
		return false
	}
	return !l.key.class.isPriority() || l.next.wake > p.Now-imminentMillis
}

// isHungry reports whether the loader has something to bring in for a lane.
func (c *farTimers) isHungry(l *lane) bool {
	if l.next.wake >= c.loadsUntil(l) {
		return l.demanded // the consumer is owed an answer
	}
	credit := c.creditOf(l)
	if p := &c.plan; l.debt > credit && (p.isShort || p.debt > max(p.Credit, minDebtBytes)) {
		return l.next.wake > p.Now && c.getsOne(l)
	}
	return c.getsOne(l) || l.head <= credit/2 && l.head+max(l.nextWeight, 1) <= credit
}

// queueIfHungry hands a lane to the loader.
func (c *farTimers) queueIfHungry(l *lane) {
	if l.queued || !c.isHungry(l) {
		return
	}
	l.queued = true
	c.hungry = append(c.hungry, hungryLane{lane: l, since: c.plan.Now})
	if c.wakeLoader != nil {
		c.wakeLoader()
	}
}

// hungryLane is a lane that has waited for the loader since an instant.
type hungryLane struct {
	*lane
	since int64
}

// nextWake is FarStats.NextWake.
func (c *farTimers) nextWake() int64 {
	next := c.soonest
	if len(c.hungry) > 0 {
		next = min(next, max(c.hungry[0].next.wake, c.hungry[0].since))
	}
	if c.timers == 0 || next == lastPosition.wake {
		return 0
	}
	return next
}
