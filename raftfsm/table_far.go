package raftfsm

import (
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// Most timers are due far in the future, or wait behind many others, and need not be in memory until their turn. A spill
// (far_spill.go) moves such a timer to a store on disk, where it is a far timer. It comes back when its turn is near
// (far_load.go) or when a call changes it (far_fetch.go). The same goes for dead letters and undo copies. Where a timer lies
// is a replica's own business, like its slot: no result, count or hash depends on it, and moving it needs no log entry.
//
// The state is the table, over tombstones, over the store. A tombstone hides whatever the store has under a timer's
// name, so a timer comes back without a write. Only a spill writes to the store, and it also deletes what is hidden.
//
// Invariants:
//
//  1. If a timer is in the table, the store has nothing under its name, or a tombstone hides that.
//  2. A write to the store changes hidden keys only. So the state is the same before and after the write.
//  3. No visible record of the shard lies before the cursor of its lane, and no timer of that lane is dispatched from there
//     on (table_far_lanes.go).
//  4. A read of the store that fails stops the replica. It is never taken for "not found".

// farLevel is the feature level from which a snapshot may have far timers.
const farLevel = 4

// farTimers is the part of the state that is about the store. Guarded by FSM.mu.
type farTimers struct {
	// store is nil until the first spill.
	store farstore.Store
	// generation counts the writes to the store. What was read without the lock is good while it stays the same.
	generation uint64

	// timers and sum are about the visible records, and so are namespaces, queues and counters. copies are the undo copies
	// among them.
	timers, copies int
	sum            uint64
	namespaces     map[string]*int
	queues         map[queueKey]*farCounts
	counters       farCounters
	// strays is true if some visible records may belong to another shard since a split.
	strays bool

	// lanes may have some without a visible record, until the loader has looked. unindexed is set before sharing.
	lanes     map[laneKey]*lane
	unindexed *lane
	// heads and waiters have the slots that belong to the head of a lane, and those that wait for one.
	heads   map[uint32]headTimer
	waiters map[uint32]*waiter
	// The loader goes by plan. It serves the hungry lanes in turn, and then looks at the cursors or counts of chores.
	plan       loadPlan
	hungry     []hungryLane
	chores     []*lane
	wakeLoader func()
	// soonest is when the first timer must be in memory of a lane that has no backlog.
	soonest int64

	// tombstones are appended to and cut at the front, so views share them. giveBack drops only those that no view has
	// seen. hidden counts them by name.
	tombstones []tombstone
	hidden     map[string]int32
	// absent has names that the store is known not to have.
	absent recentNames
	// firstLetter is where the next search for the first dead letters begins.
	firstLetter letterCursor
	// key is a buffer.
	key []byte

	// spillableBytes estimates the memory of the timers that could be spilled; each spill corrects it.
	spillableBytes int64
	// spilledBytes is that of FarStats.
	spilledBytes int64
	// rearmableSpilled counts the spilled timers that a pass for outdated ones must not miss.
	rearmableSpilled uint64
	// pins counts the snapshots that wait for their checkpoint; unpinned is closed when the last has it.
	pins     int
	unpinned chan struct{}
	// moveLogs are those of the snapshots that note which timers move between table and store.
	moveLogs []*moveLog
}

func newFarTimers(wakeLoader func()) farTimers {
	return farTimers{
		lanes:      map[laneKey]*lane{},
		unindexed:  newLane(laneKey{}, lastPosition),
		heads:      map[uint32]headTimer{},
		waiters:    map[uint32]*waiter{},
		wakeLoader: wakeLoader,
		soonest:    lastPosition.wake,
		namespaces: map[string]*int{},
		queues:     map[queueKey]*farCounts{},
		hidden:     map[string]int32{},
	}
}

func (c *farTimers) closeStore() {
	if c.store != nil {
		c.store.Close()
		c.store = nil
		c.generation++
	}
}

// farCounts are about the far timers of one queue. paused counts all parked records.
type farCounts struct {
	timers, paused, frozen, recurring, payloadBytes, attributeBytes int64
	health                                                          QueueHealth
	// cancelled counts the undo copies of cancelled timers.
	cancelled int64
	// shifting and untagged count the timers that shift, and those with too many labels (table_far_tags.go).
	shifting, untagged int64
	// lead and lastFailure are the largest of farRecord since the queue last had no far timer.
	lead, lastFailure int64
}

// counts is what a timer adds to the counts of its queue or, with a sign of -1, takes away.
func (c *farRecord) counts(sign int64) farCounts {
	counts := farCounts{
		timers:         sign,
		payloadBytes:   sign * int64(len(c.body.payload)),
		attributeBytes: sign * c.body.attributeBytes(),
		lead:           c.lead(),
	}
	if c.profile.parked {
		counts.paused = sign
	} else {
		counts.health, counts.lastFailure = healthOf(&c.record, &c.body, sign), c.lastFailure()
	}
	if c.isFrozen() {
		counts.frozen = sign
	}
	if c.profile.isSideRecord() && c.body.isCopyOfCancelled() {
		counts.cancelled = sign
	}
	if c.recurs() {
		counts.recurring = sign
	}
	if c.shifts() {
		counts.shifting = sign
	}
	if c.hasTooManyLabels() {
		counts.untagged = sign
	}
	return counts
}

func (c *farCounts) add(more farCounts) {
	c.timers += more.timers
	c.paused += more.paused
	c.frozen += more.frozen
	c.recurring += more.recurring
	c.health = c.health.plus(more.health)
	c.cancelled += more.cancelled
	c.shifting += more.shifting
	c.untagged += more.untagged
	c.payloadBytes += more.payloadBytes
	c.attributeBytes += more.attributeBytes
	c.lead = max(c.lead, more.lead)
	c.lastFailure = max(c.lastFailure, more.lastFailure)
}

// tombstone hides a name, and says which keys the store may have for it.
type tombstone struct {
	name   string
	at     position
	tags   tagList
	recurs bool
	lanes  lanePlaces
	// planned is true if the keys are those which the spill under way is about to write.
	planned bool
	// revision and sum are those of the hidden timer, if it was brought in. They tell whether it has changed since.
	revision, sum uint64
}

// tombstone is the tombstone of a record. It keeps the record's name and queue, which must not belong to the store.
func (c *farRecord) tombstone() tombstone {
	return tombstone{name: c.name, at: c.at, tags: c.tags(), recurs: c.recurs(), lanes: c.lanePlaces()}
}

// hides reports whether the record of a lane's entry is hidden.
func (c *farTimers) hides(e *laneEntry) bool {
	c.key = append(append(append(c.key[:0], e.lane.namespace...), 0), e.id...)
	return c.hidden[string(c.key)] > 0
}

func (c *farTimers) hide(t tombstone) {
	c.tombstones = append(c.tombstones, t)
	c.hidden[t.name]++
}

// reveal counts a tombstone that is dropped out of hidden.
func (c *farTimers) reveal(name string) {
	if n := c.hidden[name]; n > 1 {
		c.hidden[name] = n - 1
	} else {
		delete(c.hidden, name)
	}
}

// dropFirstTombstone takes the oldest tombstone away.
func (c *farTimers) dropFirstTombstone() tombstone {
	t := c.tombstones[0]
	c.tombstones = c.tombstones[1:]
	c.reveal(t.name)
	if len(c.tombstones) == 0 { // give the memory of a large spill back
		c.tombstones, c.hidden = nil, map[string]int32{}
	}
	return t
}

// count counts a timer into the store or, with a sign of -1, out of it.
func (c *farTimers) count(r *farRecord, sum uint64, sign int64) {
	c.add(r.queue(), r.counts(sign))
	c.counters.count(r, sign)
	c.countInLanes(r, sign)
	if sign > 0 && r.profile.isDeadLetter() && r.body.id < c.firstLetter.key {
		c.firstLetter.key = strings.Clone(r.body.id)
	}
	c.sum += uint64(sign) * sum
}

// add adds to the counts of a queue.
func (c *farTimers) add(key queueKey, more farCounts) {
	counts := c.queues[key]
	if counts == nil {
		key, counts = key.clone(), new(farCounts)
		c.queues[key] = counts
		if c.namespaces[key.namespace] == nil {
			c.namespaces[key.namespace] = new(int)
		}
		*c.namespaces[key.namespace]++
	}
	counts.add(more)
	c.timers += int(more.timers)
	if kindOf(key.namespace) == undoCopyRecord {
		c.copies += int(more.timers)
	}
	if counts.timers != 0 {
		return
	}
	delete(c.queues, key)
	queues := c.namespaces[key.namespace]
	*queues--
	if *queues == 0 {
		delete(c.namespaces, key.namespace)
	}
}

// moveLog has the names of the timers that have moved between table and store since a snapshot was taken.
type moveLog struct{ names []string }

// noteMove adds a timer to the move logs.
func (c *farTimers) noteMove(name string) {
	for _, log := range c.moveLogs {
		log.names = append(log.names, strings.Clone(name))
	}
}

// forgetMove takes back the last move of a timer, which was noted since the lock was taken.
func (c *farTimers) forgetMove(name string) {
	for _, log := range c.moveLogs {
		for i, moved := range slices.Backward(log.names) {
			if moved == name {
				log.names = slices.Delete(log.names, i, i+1)
				break
			}
		}
	}
}

// records counts the records of table and store.
func (s *state) records() int { return s.table.count() + s.far.timers }

// maySpill reports whether the store of a feature level can take a record. The side records that stay are small, and have
// limits of their own. Below laneLevel, the store takes only timers to which nothing has happened yet.
func (v *view) maySpill(r *record, level uint32) bool {
	p := &v.profiles[r.profile]
	switch {
	case level >= laneLevel:
		return !p.isSideRecord() || p.kind() == undoCopyRecord
	case r.attempt > 0 || !p.isTimer():
		return false
	case !p.extra:
		return true
	}
	c := v.body(r)
	h := c.reporting()
	return !h.failing(r) && !h.missed && h.succeedWithin == 0 && !c.hasField(extraWindowField, extraFollowsField, extraFrozenField)
}

// memoryOf is about what a record takes of memory.
func (v *view) memoryOf(r *record) int64 { return int64(len(v.inner(r.where))) + timerOverhead }

// countSpillable keeps the estimate of what could be spilled without trimming. It drifts upwards, since a spillable timer
// that comes near is not counted out.
func (s *state) countSpillable(r *record, sign int64) {
	isFar := r.nextDue-s.clock > s.horizon || s.level >= laneLevel && s.table.profiles[r.profile].parked
	if c := &s.far; s.horizon > 0 && isFar && s.table.maySpill(r, s.level) {
		c.spillableBytes = max(0, c.spillableBytes+sign*s.table.memoryOf(r))
	}
}

func (s *state) needsIndex() bool {
	return s.level >= laneLevel && s.far.timers > 0 && s.far.unindexed.next != lastPosition
}

func (s *state) farStats() FarStats {
	c := &s.far
	stats := FarStats{
		Timers:         c.timers - c.copies,
		UndoCopies:     c.copies,
		SpillableBytes: c.spillableBytes,
		Tombstones:     len(c.tombstones),
		TableBytes:     s.table.heap.used - s.table.heap.dead,
		SpilledBytes:   c.spilledBytes,
		HeldBytes:      s.heldBytes(),
		NextWake:       c.nextWake(),
		HasBacklog:     c.plan.hasBacklog,
		NeedsIndex:     s.needsIndex(),
		Stalled:        c.plan.stalled,
	}
	if c.store != nil {
		stats.DiskBytes = c.store.DiskBytes()
	}
	return stats
}

// heldBytes is FarStats.HeldBytes.
func (s *state) heldBytes() int64 {
	if s.level < laneLevel || s.horizon == 0 {
		return 0
	}
	table := s.table.heap.used - s.table.heap.dead + int64(s.table.count())*(timerOverhead+heldOverhead)
	return max(0, table-s.sideRecords.pinnedBytes) + int64(len(s.far.tombstones))*tombstoneBytes
}

// recentNames is a set that forgets: it has at least the last recentNamesKept names, and at most twice as many.
type recentNames struct{ young, old map[string]struct{} }

const recentNamesKept = 2 * MaxEntryCommands

func (r *recentNames) has(name string) bool {
	_, young := r.young[name]
	_, old := r.old[name]
	return young || old
}

func (r *recentNames) add(name string) {
	if len(r.young) >= recentNamesKept {
		r.young, r.old = r.old, r.young
		clear(r.young)
	}
	if r.young == nil {
		r.young = map[string]struct{}{}
	}
	r.young[name] = struct{}{}
}

// mayHave reports whether only the store can tell whether a timer that is not in the table exists.
func (c *farTimers) mayHave(namespace, id string) bool {
	if c.namespaces[namespace] == nil || c.store == nil {
		return false
	}
	c.key = append(append(append(append(c.key[:0], summaryPrefix...), namespace...), 0), id...)
	name := nameInKey(c.key)
	return c.store.MayHave(c.key) && !c.absent.has(name) && c.hidden[name] == 0
}

// loan stands for the timers that are brought in from some point on, while the lock is held without a break. Each has
// a tombstone, so it is the number of tombstones at that point.
type loan int

// lender brings far timers into the table for as long as a call needs them, and takes them back. The FSM does that
// (far_fetch.go).
type lender interface {
	// faultIn looks for a timer in the store. It reports whether the table may have the timer now.
	faultIn(namespace, id string) bool
	// giveBack ends a loan.
	giveBack(since loan)
	// scanLocked visits the summaries that the visible keys with a prefix stand for, from an ID on, until visit returns false.
	scanLocked(prefix, from string, visit func(*farRecord) bool)
	// firstOfLane moves the cursor of a lane to its first visible record, and returns the ID; false if there is none.
	firstOfLane(l *lane) (id string, ok bool)
}

// borrow begins a loan.
func (s *state) borrow() loan { return loan(len(s.far.tombstones)) }

// giveBack ends a loan. No target of a timer that was lent and has not changed is good afterwards.
func (s *state) giveBack(since loan) {
	if int(since) < len(s.far.tombstones) {
		s.lender.giveBack(since)
	}
}
