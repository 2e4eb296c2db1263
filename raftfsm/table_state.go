package raftfsm

import (
	"cmp"
	"hash/maphash"
	"math"
	"math/bits"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/internal/hashindex"
	"github.com/carillon-timers/carillon/raftfsm/internal/recent"
	"github.com/carillon-timers/carillon/raftfsm/internal/spread"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
	"github.com/carillon-timers/carillon/wheel"
)

// state is what is replicated, with its indexes. Guarded by FSM.mu; one that is being restored belongs to Restore
// alone.
type state struct {
	stateConfig

	// index is that of the last entry; the epoch, its clock and the clock of the last entry are as in Stats.
	index, epoch      uint64
	clock, epochClock int64
	// level is the feature level. It never falls.
	level     uint32
	ownership Ownership
	// revision is the last revision that was given. It grows with each change of a timer and is never below the index
	// of the change's entry; at level 0 it is that index, which the changes of an entry share.
	revision uint64
	// testClock is that of the command that is being applied; 0 if it has none.
	testClock int64
	// accepted is the last place in the order of acceptance.
	accepted uint64
	// restored is when the shard opened after a restore; 0 if it has not. No deadline counts from before.
	restored int64
	// runLetters are the keys of the dead letters of each recurring timer, the oldest first.
	runLetters map[runSeries][]string
	// payloads is the sum of the payload bytes, sum that of the hashes of all records, finished timers and requests.
	payloads int64
	sum      uint64
	// paused and dead count the parked timers.
	paused, dead int
	usages       usages
	sideRecords  sideRecords
	// letters finds the dead letters of a timer ID (table_letters.go).
	letters hashindex.Lists
	// unhealthy has the queues with failing or missed timers, deadlines those of each namespace (table_health.go).
	unhealthy map[queueKey]QueueHealth
	deadlines map[string]*deadlineHeap
	// epochs are the last ones. The slice is replaced, never written: readers share it.
	epochs []EpochStart
	// load counts the armed timers by the second, so that the leader can fill a window evenly. It is nil until the first
	// timer with a window asks. Not replicated.
	load *spread.Load
	// labels and due find timers for readers; due is nil while none needs it. Not replicated.
	labels hashindex.Multi
	due    *dueIndex
	// cleanModulus is the last ownership.Modulus for which no timer of another shard was found. Not replicated.
	cleanModulus uint32

	table table
	// far is about the timers that are not in the table. The counts above include them, and the indexes do not.
	far farTimers
	// finished has the timers that finished lately (finishedItem), requests the writes with a request ID (requestItem).
	finished, requests recent.List

	// seed makes the places in the indexes unpredictable for clients; nothing that is replicated depends on it.
	seed       maphash.Seed
	byKey      hashindex.Index // slots
	byFinished hashindex.Index // sequences
	byRequest  hashindex.Index // sequences
	order      order

	// scratch is a buffer, attributes one of headers and labels.
	scratch, attributes []byte
}

// stateConfig is what a state knows of Options. It has no clock and no rules.
type stateConfig struct {
	shard                    uint32
	retention                int64
	maxFinished, maxRequests int
	// horizon is that of FarOptions; 0 if nothing is ever spilled.
	horizon int64
	lender  lender
	// wakeLoader is that of FarOptions.
	wakeLoader func()
}

func newState(config stateConfig) *state {
	s := &state{
		stateConfig: config,
		far:         newFarTimers(config.wakeLoader),
		finished:    recent.NewList(config.maxFinished),
		requests:    recent.NewList(config.maxRequests),
		seed:        maphash.MakeSeed(),
		sideRecords: sideRecords{of: map[string]*sideRecordHeap{}, jobs: map[string]map[string]bool{}},
		unhealthy:   map[queueKey]QueueHealth{},
		deadlines:   map[string]*deadlineHeap{},
	}
	s.order = newOrder(&s.table)
	return s
}

// liveState is the state that is in force, which a restore replaces, and the ops that keep the wheel in step with it.
// Machine, leader, reader and FSM share one. Guarded by FSM.mu.
type liveState struct {
	s *state
	// ops collects what one call pushes.
	ops []Op
	// onTestClock is true if namespaces have clocks of their own, so the wheel cannot know when a timer is due.
	onTestClock bool
	// prefetched keeps what is read ahead from being optimized away.
	prefetched uint64
}

// arm pushes what follows from a record that has come into a slot. One that is parked is not in the wheel; one that
// expires is looked at when it does.
func (live *liveState) arm(slot uint32, r *record) {
	op := Op{Kind: Arm, Slot: slot, When: wheel.Tick(r.nextDue)}
	switch p := &live.s.table.profiles[r.profile]; {
	case p.parked || live.s.ownership.Closed:
		op = Op{Kind: Disarm, Slot: slot}
	case live.onTestClock:
		op.When = 0 // Describe says when
	case p.extra:
		op.When = wheel.Tick(live.s.table.wakeOf(r))
	}
	live.ops = append(live.ops, op)
}

// disarm pushes that a slot is free.
func (live *liveState) disarm(slot uint32) { live.ops = append(live.ops, Op{Kind: Disarm, Slot: slot}) }

// armUnchanged arms the slot of a timer whose delivery lock has ended, if the timer has stayed as it was.
func (live *liveState) armUnchanged(t *target) {
	if live.s.unchanged(t) {
		r := live.s.table.at(t.slot) // as it is now: what was changed may lie where it lay before
		live.arm(t.slot, &r)
	}
}

// revise is the revision of one more change.
func (s *state) revise() uint64 {
	if s.level > 0 {
		s.revision++
	}
	return s.revision
}

// hash is the place of a timer in the indexes. Most are in the default namespace.
func (s *state) hash(namespace, id string) uint64 {
	h := maphash.String(s.seed, id)
	if namespace != DefaultNamespace {
		h ^= bits.RotateLeft64(maphash.String(s.seed, namespace), 32)
	}
	return h
}

type timerKey struct{ namespace, id string }

// clone is the key with texts of its own.
func (k timerKey) clone() timerKey {
	return timerKey{namespace: strings.Clone(k.namespace), id: strings.Clone(k.id)}
}

type queueKey struct{ namespace, queue string }

func (k queueKey) clone() queueKey {
	return queueKey{namespace: strings.Clone(k.namespace), queue: strings.Clone(k.queue)}
}

func (k queueKey) compare(other queueKey) int {
	return cmp.Or(cmp.Compare(k.namespace, other.namespace), cmp.Compare(k.queue, other.queue))
}

// target is a timer that a command names.
type target struct {
	namespace, id string
	hash          uint64
	slot          uint32
	// found is true if the table has such a record, of whatever kind or state; record is a copy of its record, as it
	// was when it was looked for.
	found  bool
	record record
}

func (t *target) key() timerKey { return timerKey{namespace: t.namespace, id: t.id} }

// find looks a timer up. A far timer comes into the table.
func (s *state) find(namespace, id string) target {
	return s.findHash(namespace, id, s.hash(namespace, id))
}

func (s *state) findHash(namespace, id string, hash uint64) target {
	t := target{namespace: namespace, id: id, hash: hash}
	s.lookUp(&t)
	return t
}

// findInTable is find that leaves a far timer where it is, and does not find it.
func (s *state) findInTable(namespace, id string) target {
	t := target{namespace: namespace, id: id, hash: s.hash(namespace, id)}
	s.lookUpInTable(&t)
	return t
}

// lookUp completes a target that has only a key and its hash. A far timer comes into the table.
func (s *state) lookUp(t *target) {
	s.lookUpInTable(t)
	if t.found || s.far.store == nil {
		return
	}
	if s.lender.faultIn(t.namespace, t.id) { // passing t to an interface would move every target to the heap
		s.lookUpInTable(t)
	}
}

func (s *state) lookUpInTable(t *target) {
	namespace, id := t.namespace, t.id
	for slot, at, ok := s.byKey.First(t.hash); ok; slot, at, ok = s.byKey.Next(t.hash, at) {
		where := s.table.where(slot)
		in := s.table.inner(where)
		if string(blobID(in)) == id && s.table.profiles[blobProfile(in)].namespace == namespace {
			t.slot, t.found = slot, true
			t.record.read(in)
			t.record.where = where
			return
		}
	}
}

// unchanged reports whether the target is pending as it was when it was looked for.
func (s *state) unchanged(t *target) bool {
	return t.found && s.table.where(t.slot) == t.record.where
}

// insert puts the target, which is not there, into a slot.
func (s *state) insert(t *target, r *record, c *body) {
	t.slot = s.table.alloc()
	s.write(t.slot, r, c)
	s.byKey.Put(t.hash, t.slot)
	s.order.put(t.slot)
}

// replace puts a changed timer in the place of the target's.
func (s *state) replace(t *target, r *record, c *body) {
	s.discard(t.record.where)
	s.write(t.slot, r, c)
}

// remove frees the target's slot.
func (s *state) remove(t *target) {
	s.order.remove(t.slot)
	s.byKey.Remove(t.hash, t.slot)
	s.table.free(t.slot)
	s.discard(t.record.where)
}

// write puts a timer into its slot, and into all counts but that of its profile.
func (s *state) write(slot uint32, r *record, c *body) {
	s.table.set(slot, r, c)
	s.countIn(r, c)
}

// countIn adds a timer to all counts.
func (s *state) countIn(r *record, c *body) {
	s.sum += s.recordSum(r, c)
	s.payloads += int64(len(c.payload))
	s.usages.add(s.table.namespace(r), 1, c)
	s.count(r, c, 1)
	s.indexRecord(r, c, 1)
	s.countSpillable(r, 1)
}

// count counts a record of the table by its state. There is nothing to do for most.
func (s *state) count(r *record, c *body, n int) {
	switch p := &s.table.profiles[r.profile]; {
	case !p.extra && r.attempt == 0:
	case !p.parked:
		s.countHealth(p.queueKey(), healthOf(r, c, int64(n)))
	case p.isSideRecord():
		s.countSideRecord(p.namespace, c, n)
	default:
		s.countParked(p.namespace, n)
	}
}

func (s *state) countParked(namespace string, n int) {
	if kindOf(namespace) == deadLetterRecord {
		s.dead += n
	} else {
		s.paused += n
	}
}

// indexRecord puts a record that comes into the table into the indexes, or takes one out. Most are in none.
func (s *state) indexRecord(r *record, c *body, n int) {
	p := &s.table.profiles[r.profile]
	if s.load != nil && !p.parked {
		s.load.Add(r.nextDue, n)
	}
	if len(c.labels) > 0 {
		s.indexLabels(r, c, n)
	}
	if s.due != nil {
		s.indexDue(r, n)
	}
	if !p.extra {
		return
	}
	s.indexDeadline(TenantOf(p.namespace), r, n)
	switch {
	case p.isDeadLetter():
		s.indexLetter(r, n)
	case p.isSideRecord():
		s.indexSideRecord(p.namespace, r, n)
	}
}

// countLoad counts the armed timers by the second.
func (s *state) countLoad() *spread.Load {
	counts := spread.NewLoad()
	s.table.each(func(r *record) {
		if !s.table.profiles[r.profile].parked {
			counts.Add(r.nextDue, 1)
		}
	})
	return counts
}

// discard takes the timer at a place that is in no slot any more out of all counts.
func (s *state) discard(where place) {
	r := record{where: where}
	r.read(s.table.inner(where))
	c := s.table.body(&r)
	s.count(&r, &c, -1)
	s.indexRecord(&r, &c, -1)
	s.far.useSlot(s.table.slotOf(&r))
	s.countSpillable(&r, -1)
	s.sum -= s.recordSum(&r, &c)
	s.payloads -= int64(len(c.payload))
	s.usages.add(s.table.namespace(&r), -1, &c)
	s.table.freeBlob(where)
	s.table.releaseProfile(r.profile)
}

// isOverRetention reports whether what happened at the time is over its retention by the last clock.
func (s *state) isOverRetention(at int64) bool { return s.clock-at > s.retention }

// expireBase and expirePerCommand bound what one entry drops: more than one entry can add, so the windows shrink to
// what is retained, and a quiet hour does not end in a long stall. What is over its retention and still there is not
// seen.
const (
	expireBase       = 256
	expirePerCommand = 4
)

// part is the timers that the shard owns.
func (s *state) part() Part { return Part{Shard: s.shard, Modulus: s.ownership.Modulus} }

// owns reports whether a record has not gone to another shard.
func (s *state) owns(r *record) bool { return s.part().contains(&s.table.view, r) }

// ownsAll reports whether table and store are known to have no strays: timers that a split has given to another shard.
func (s *state) ownsAll() bool { return s.ownership.Modulus == s.cleanModulus }

func (p Part) contains(v *view, r *record) bool {
	if p.Modulus == 0 {
		return true
	}
	id := wire.AsText(v.id(r))
	if v.profiles[r.profile].isDeadLetter() {
		id = v.timerOfLetter(r)
	}
	return p.Has(TenantOf(v.namespace(r)), id)
}

// The state hash is the wrapped sum of XXH64 over each record, finished timer and remembered write in a canonical form,
// mixed with the counters. So it follows each change at the cost of that change, does not depend on slots, and is equal
// on replicas at one index.

// recordSum is timerSum for a timer of the table.
func (s *state) recordSum(r *record, c *body) uint64 {
	return timerSum(&s.scratch, &s.table.profiles[r.profile], r, c)
}

// timerSum is the timer's part of the state hash. In its canonical form pairs are as they lie in a blob, and none are
// a zero. That of a plain timer is as it was before there were others.
func timerSum(scratch *[]byte, p *profile, r *record, c *body) uint64 {
	b := append((*scratch)[:0], 1)
	if len(c.extra) > 0 || p.retry.MaxAttempts > 0 {
		b[0] = 4
		b = wire.AppendNumbers(wire.AppendText(b, wire.AsText(c.extra)), uint64(p.retry.MaxAttempts))
	}
	b = wire.AppendText(wire.AppendText(wire.AppendText(wire.AppendText(b, p.namespace), c.id), p.queue), p.contentType)
	b = wire.AppendText(b, c.lastError)
	for _, pairs := range [2][]byte{c.headers, c.labels} {
		if len(pairs) == 0 {
			b = append(b, 0)
		}
		b = append(b, pairs...)
	}
	b = wire.AppendNumbers(b, uint64(p.retry.Lease), uint64(p.retry.InitialBackoff), uint64(p.retry.MaxBackoff),
		math.Float64bits(p.retry.Multiplier), uint64(c.due), uint64(r.nextDue),
		r.accepted, r.revision, uint64(r.attempt), uint64(c.created))
	b = append(b, c.payload...)
	*scratch = b
	return xxhash.Sum64(b)
}

func (s *state) epochSum(r *EpochStart) uint64 {
	b := append(s.scratch[:0], 6)
	b = wire.AppendNumbers(b, r.Epoch, uint64(r.Begun))
	b = append(b, r.Node...)
	s.scratch = b
	return xxhash.Sum64(b)
}

// digest is the hash of the whole state. At level 0 it is that of versions without levels.
func (s *state) digest() uint64 {
	var buffer [104]byte
	b := wire.AppendNumbers(buffer[:0], s.sum, s.index, s.epoch, uint64(s.clock), uint64(s.epochClock), s.accepted,
		s.finished.Last(), s.requests.Last(), uint64(s.records()), uint64(s.finished.Len()))
	if s.level > 0 {
		b = wire.AppendNumbers(b, uint64(s.level), s.revision)
	}
	if s.restored != 0 {
		b = wire.AppendNumbers(b, uint64(s.restored))
	}
	if m := s.ownership.message(); m != nil {
		owns, _ := m.MarshalVT() // numbers cannot fail
		b = append(b, owns...)
	}
	return xxhash.Sum64(b)
}
