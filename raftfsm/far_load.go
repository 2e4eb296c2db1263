package raftfsm

import (
	"cmp"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// Every replica loads the head of each lane before it is due, so the wheel, the executor and a failover need not know of
// the store. A timer in memory that comes behind the cursor of its lane waits for the loader, so that deliveries stay in
// order. No timer waits for another lane.
//
// The loader is one goroutine. It calls ReviewLanes several times a second, and Load for as long as that has more to do,
// or when FarOptions.WakeLoader has been called.

const (
	// loadStepBytes bounds what one call of Load reads, beside moveStep.
	loadStepBytes = 1 << 20
	// lookAhead is how many entries a load reads beyond those that it wants, to get past hidden ones.
	lookAhead = 32
	// countStep is how many overdue timers one call of Load counts.
	countStep = 4 * moveStep
	// A backlog is offered again after firstOfferMillis, and then ever less often.
	firstOfferMillis, lastOfferMillis = 1000, 30_000
)

// ReviewLanes divides the credit among the lanes, and finds those that have work for Load.
func (f *FSM) ReviewLanes(limits LoadLimits) {
	isShort := limits.Full || f.o.Far.IsShort != nil && f.o.Far.IsShort()
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.s.far
	limits.All = limits.All || f.o.TestClock != nil // its time is not the caller's
	if limits.Full && !c.plan.Full {
		c.unindexed.used = 0
	}
	c.plan = loadPlan{LoadLimits: limits, epoch: c.plan.epoch, fadedAt: c.plan.fadedAt, isShort: isShort}
	if c.timers == 0 {
		f.closeLanes()
	}
	c.divideCredit()
	c.soonest, c.chores = lastPosition.wake, c.chores[:0]
	f.reviewLane(c.unindexed)
	for _, l := range c.lanes {
		f.reviewLane(l)
	}
	c.plan.epoch = f.leader.dispatchEpoch
	c.plan.stalled = c.unindexed.next.wake < limits.Now-imminentMillis && !c.unindexed.queued
	f.push()
}

// closeLanes ends all lanes, once the store has no visible record. Called with mu held.
func (f *FSM) closeLanes() {
	c := &f.s.far
	f.moveOn(c.unindexed, lastPosition)
	for _, l := range c.lanes {
		f.moveOn(l, lastPosition)
	}
}

// divideCredit sets the shares of the plan, and lets what the lanes have used and owe fade.
func (c *farTimers) divideCredit() {
	p := &c.plan
	var backlogs, coming int64
	kept := int64(100)
	if p.Now >= p.fadedAt+fadeMillis || p.Now < p.fadedAt { // reviews also follow spills
		kept, p.fadedAt = usedKeptPercent, p.Now
	}
	for _, l := range c.lanes {
		l.used, l.debt = l.used*kept/100, l.debt*kept/100
		p.used += l.used
		p.debt += l.debt
		if l.blocked = l.blocked && l.next.wake <= p.Now; l.blocked {
			p.blocked++
		}
		switch {
		case l.next.wake >= c.loadsUntil(l):
		case l.next.wake <= p.Now:
			backlogs++
			p.hasBacklog = p.hasBacklog || l.key.class.isPriority()
		default:
			coming++
		}
	}
	p.backlogShare = p.Credit / creditPools / max(backlogs, 1)
	p.comingShare = p.Credit / creditPools / max(coming, 1)
}

// reviewLane is ReviewLanes for one lane. Called with mu held.
func (f *FSM) reviewLane(l *lane) {
	c := &f.s.far
	isDue := f.leader.leads() && l != c.unindexed && l.loadTime(l.next) <= c.plan.Now
	switch {
	case !isDue:
		l.offerAt, l.offerEvery = 0, 0
	case l.key.class.isPriority():
		f.offerInTurn(l)
	case l.used == 0 && !c.plan.Full:
		l.forgetHead() // nothing orders these timers, so those that are stuck, as at a quota, hold up no others
	}
	c.queueIfHungry(l)
	if l.next.wake > c.plan.Now || l == c.unindexed {
		c.soonest = min(c.soonest, l.loadTime(l.next))
	}
	if l != c.unindexed && l.nextWeight == 0 || f.needsCount(l) {
		c.chores = append(c.chores, l)
	}
}

// offerInTurn offers a backlog to consumers if it is time for that. Called with mu held.
func (f *FSM) offerInTurn(l *lane) {
	p := &f.s.far.plan
	if p.epoch != f.leader.dispatchEpoch || l.offerAt > p.Now+lastOfferMillis { // a new leader, or the clock went back
		l.offerAt, l.offerEvery = 0, 0
	}
	if p.Now >= l.offerAt {
		l.offerEvery = min(max(2*l.offerEvery, firstOfferMillis), lastOfferMillis)
		l.offerAt = p.Now + l.offerEvery
		f.offer(l)
	}
}

func (f *FSM) offer(l *lane) {
	if f.o.Far.Offer != nil && f.leader.leads() {
		f.o.Far.Offer(l.key.public())
	}
}

// Demand says that a consumer has room for timers of a lane, and that its ready list has none. It reports whether any
// are due on disk. If so, the loader brings some whatever the lane's credit, and then calls FarOptions.Offer.
func (f *FSM) Demand(key Lane) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.s.far
	l := c.lanes[key.key()]
	if l == nil || f.poison != nil {
		return false
	}
	if l.next.wake > f.leader.nowIn(key.Namespace) {
		l.offerAt, l.offerEvery = 0, 0 // the consumer leaves, and the next backlog may begin before the next review
		return false
	}
	l.demanded = true
	c.queueIfHungry(l)
	return true
}

// LookAhead says that a consumer has room for timers of a lane, and that all in its ready list wait for their keys or routes.
// The lane gets more credit, up to a bound.
func (f *FSM) LookAhead(key Lane) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &f.s.far
	if l := c.lanes[key.key()]; l != nil && !l.blocked && l.next.wake <= f.leader.nowIn(key.Namespace) {
		l.blocked = true
		c.plan.blocked++
		c.queueIfHungry(l)
	}
}

// EachBacklog tells of the lanes with timers that are due and in no ready list. Only the leader counts them, a moment
// after they have fallen due. visit is called under the table's lock.
func (f *FSM) EachBacklog(visit func(Backlog)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c, now := &f.s.far, f.leader.nowIn(DefaultNamespace)
	for key, l := range c.lanes {
		if key.class.isPriority() && l.next.wake <= now {
			visit(Backlog{Lane: key.public(), Timers: max(l.overdue, 1) + int64(l.waiters.Len()), Due: l.next.wake})
		}
	}
}

// Load does one step of the work that the lanes have for the loader: as much as is worth one turn of the lock. It returns
// how many timers have been loaded since the call before, and whether there may be more work.
func (f *FSM) Load(progress Progress) (loaded int, more bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	more, err = f.loadOnce(progress.Step)
	loaded, f.loaded = f.loaded, 0
	return loaded, more, err
}

// loadOnce does one step, if there is work. It is called with mu held, and lets go of it while it reads and reports.
func (f *FSM) loadOnce(report func(step string)) (hadWork bool, err error) {
	step := f.nextLoadStep()
	if step == nil {
		return false, nil
	}
	f.mu.Unlock()
	err = step.read()
	step.store.Close()
	hasRead := err == nil && len(step.records) > 0
	if hasRead {
		report(StepLoadRead)
	}
	f.mu.Lock()
	if err != nil {
		return false, f.failFar(step.s, err)
	}
	f.loaded += f.finishLoadStep(step)
	if hasRead {
		f.mu.Unlock()
		report(StepLoadDone)
		f.mu.Lock()
	}
	return true, nil
}

// maxHelpSteps bounds helpLoader.
const maxHelpSteps = 8

// helpLoader does the loader's work before an entry that settles deliveries of far timers. A follower whose loader is behind
// would else find each of them by its ID, which costs ten times as much, and so leave the loader even less time. It is called
// as loadOnce is.
func (f *FSM) helpLoader() {
	for i := 0; i < maxHelpSteps && len(f.s.far.hungry) > 0; i++ {
		if hadWork, _ := f.loadOnce(func(string) {}); !hadWork { // an error has stopped the replica
			return
		}
	}
}

// loadStep is a stretch of one lane that is read without the lock.
type loadStep struct {
	s          *state
	lane       *lane
	store      farstore.View
	generation uint64
	// cursor is the lane's when the step began, and from where it reads.
	cursor, from position
	// counts is true if the step counts overdue timers, and moves no cursor.
	counts bool
	// It wants the records that wake before until and weigh room together; with getsOne at least the first.
	until, room int64
	getsOne     bool

	// entries are the keys that were read, and end is the position of the first that was not. records belong to the first
	// entries.
	entries []laneEntry
	end     position
	records []farRecord
}

// nextLoadStep takes the next work; nil if there is none. Hungry lanes come before chores. Called with mu held.
func (f *FSM) nextLoadStep() *loadStep {
	c := &f.s.far
	for f.poison == nil && c.store != nil && len(c.hungry)+len(c.chores) > 0 {
		l, step := (*lane)(nil), loadStep{s: f.s, generation: c.generation, until: firstPosition.wake}
		if len(c.hungry) > 0 {
			l, c.hungry = c.hungry[0].lane, c.hungry[1:]
			l.queued = false
			step.until, step.room, step.getsOne = c.loadsUntil(l), c.creditOf(l)-l.head, c.getsOne(l)
		} else {
			l, c.chores = c.chores[0], c.chores[1:]
			step.counts = l.nextWeight != 0 && f.needsCount(l)
		}
		if l.next == lastPosition {
			f.answerDemand(l)
			continue
		}
		step.lane, step.cursor, step.from, step.store = l, l.next, l.next, c.store.View()
		if step.counts && (l.next.before(l.counted) || c.strays) { // strays before the cursor are counted out when they go
			step.from = l.counted
		}
		return &step
	}
	return nil
}

// read reads the entries of the step, and the records that it wants.
func (st *loadStep) read() error {
	st.end = lastPosition
	if st.lane == st.s.far.unindexed { // it is set before the state is shared
		return st.readUnindexed()
	}
	wanted, weight, most := 0, int64(0), lookAhead
	if st.counts {
		most = countStep
	}
	err := scanLane(st.store, st.lane.key, st.from, func(e *laneEntry) bool {
		if len(st.entries) == wanted+most {
			st.end = e.at
			return false
		}
		if len(st.entries) == wanted && st.wants(e, wanted, weight) {
			wanted, weight = wanted+1, weight+e.weight
		}
		st.keep(*e)
		return true
	})
	st.records = make([]farRecord, wanted)
	for i := 0; i < wanted && err == nil; i++ {
		e := &st.entries[i]
		err = st.records[i].get(st.store, e.recordAt(), e.name())
	}
	return err
}

// readUnindexed is read for the lane whose keys are those of the records.
func (st *loadStep) readUnindexed() error {
	var weight int64
	var unreadable error
	err := st.store.Scan(appendRecordKey(nil, st.from, ""), prefixEnd(recordPrefix), func(key, value []byte) bool {
		var r farRecord
		if unreadable = r.readCopy(key, value); unreadable != nil {
			return false
		}
		e := r.laneEntry(laneKey{queueKey: r.queue()}, r.at)
		if !st.wants(&e, len(st.records), weight) {
			st.end = r.at
			return false
		}
		st.entries, st.records, weight = append(st.entries, e), append(st.records, r), weight+e.weight
		return true
	})
	return cmp.Or(unreadable, err)
}

// wants reports whether the step reads the record of an entry, after so many others of some weight.
func (st *loadStep) wants(e *laneEntry, others int, weight int64) bool {
	fits := weight+e.weight <= st.room || others == 0 && st.getsOne
	return fits && e.at.wake < st.until && others < moveStep && weight < loadStepBytes
}

// keep adds a copy of an entry of the step's lane.
func (st *loadStep) keep(e laneEntry) {
	e.lane, e.id = st.lane.key, strings.Clone(e.id)
	st.entries = append(st.entries, e)
}

// finishLoadStep takes over what a step has read, and returns how many timers it has brought in. Called with mu held.
func (f *FSM) finishLoadStep(st *loadStep) (loaded int) {
	if f.s != st.s {
		return 0
	}
	c, l := &f.s.far, st.lane
	switch {
	case c.generation != st.generation || l.next != st.cursor: // a spill or a call has come between
	case st.counts:
		c.countOverdue(st)
	default:
		loaded = f.addToHead(st)
	}
	f.push()
	if loaded > 0 || l.next.wake >= c.loadsUntil(l) {
		f.answerDemand(l)
	}
	c.queueIfHungry(l)
	if !l.queued && l != c.unindexed && l.next != lastPosition && (l.nextWeight == 0 || f.needsCount(l)) {
		c.chores = append(c.chores, l)
	}
	return loaded
}

// addToHead brings the records of a step into the table, and moves the cursor to the next visible one. It passes over
// the timers that a split has given away. Called with mu held.
func (f *FSM) addToHead(st *loadStep) (loaded int) {
	c, l := &f.s.far, st.lane
	for i := range st.entries {
		e := &st.entries[i]
		if c.hides(e) || c.strays && l.key.class != parkedClass && !f.s.part().Has(e.lane.namespace, e.id) {
			continue
		}
		f.moveOn(l, e.at)
		if i >= len(st.records) {
			l.nextWeight = e.weight
			return loaded
		}
		slot, _ := f.addToTable(&st.records[i])
		c.joinHead(l, slot, e)
		loaded++
	}
	f.moveOn(l, st.end)
	l.nextWeight = 0
	return loaded
}

// answerDemand tells the consumer that waits for a lane to look again. Called with mu held.
func (f *FSM) answerDemand(l *lane) {
	if l.demanded {
		l.demanded = false
		f.offer(l)
	}
}

// needsCount reports whether a lane may have overdue timers that are not counted. Called with mu held.
func (f *FSM) needsCount(l *lane) bool {
	c := &f.s.far
	hasBacklog := l.key.class.isPriority() && max(l.next.wake, l.uncounted) <= c.plan.Now
	return hasBacklog && f.leader.leads() && c.unindexed.next == lastPosition
}

// countOverdue counts the entries of a step that are due.
func (c *farTimers) countOverdue(st *loadStep) {
	l, end := st.lane, st.end
	for i := range st.entries {
		e := &st.entries[i]
		if e.at.wake > c.plan.Now {
			end = e.at
			break
		}
		if !c.hides(e) {
			l.overdue++
		}
	}
	l.uncounted = end.wake
	if end.wake > c.plan.Now {
		end = position{wake: c.plan.Now + 1}
	}
	if l.counted.before(end) {
		l.counted = end
	}
}
