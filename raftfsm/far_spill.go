package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/internal/inflight"
)

// A spill has three steps, and Apply goes on beside all of them.
//
//  1. Plan: choose timers in a shared view of the table, and hide each behind a tombstone.
//  2. Write them to the store, and delete what older tombstones hide.
//  3. Finish: drop the tombstones. A timer that is still as it was written leaves the table; the tombstone of one that
//     has changed stays, so a timer that is cancelled beside a spill does not come back.
//
// The state is whole after each step, so a snapshot may be taken at any time. Its checkpoint is made a moment later, and
// must not have a write that was planned after the snapshot: the spill waits for such a checkpoint.

// moveStep is how many timers are hidden, taken out or brought in under the lock at a time.
const moveStep = 256

// Steps of a spill and of a load, as Progress.Step is told.
const (
	StepSpillPlanned = "spill-planned"
	StepSpillWritten = "spill-written"
	StepSpillDone    = "spill-done"
	StepIndexWritten = "index-written"
	StepLoadRead     = "load-read"
	StepLoadDone     = "load-done"
)

// Progress follows a spill or a load. It is called without the lock.
type Progress interface {
	Pace
	// Step is called when a step is done.
	Step(name string)
}

// SpillLimits bound a spill by the memory that it frees.
type SpillLimits struct {
	// A spill that would free less than Least is not worth its write. It moves timers of at most about Most.
	Least, Most int64
	// Trim also takes the tails of the lanes, so that timers of about Keep stay (far_trim.go). With OnlyBacklogs it
	// leaves the other lanes alone.
	Trim, OnlyBacklogs bool
	Keep               int64
}

// storeWrite is work beside Apply that writes to the store of a state.
type storeWrite struct {
	f        *FSM
	s        *state
	progress Progress
}

// spill is a call of Spill that is under way.
type spill struct {
	storeWrite
	// level and part are those of the state, and now the time, when the timers were chosen. busy has the slots that were
	// in flight.
	level uint32
	part  Part
	now   int64
	busy  map[uint32]bool
	// view is the table as it was when the timers were chosen.
	view   view
	timers []spilled
	// tombstones are all that the write is about, the planned ones too.
	tombstones []tombstone
}

// spilled is a timer that a spill has chosen, with its slot and its part of the state hash.
type spilled struct {
	farRecord
	slot uint32
	sum  uint64
	// trimmed is true if it was chosen for its rank.
	trimmed bool
}

// Spill moves spillable timers to the store, and deletes from it what has come back. It returns how many timers have
// left memory. After an error the state is as it was. Spill must not run beside itself.
func (f *FSM) Spill(ctx context.Context, limits SpillLimits, progress Progress) (int, error) {
	f.mu.Lock()
	s := f.s
	if f.poison != nil || s.level < farLevel || f.o.Far.Stores == nil {
		f.mu.Unlock()
		return 0, nil
	}
	p := &spill{storeWrite: storeWrite{f: f, s: s, progress: progress}, view: s.table.share(), busy: map[uint32]bool{}}
	p.level, p.part, p.now = s.level, s.part(), f.leader.nowIn(DefaultNamespace)
	limits.Trim = limits.Trim && s.level >= laneLevel
	if limits.Trim {
		f.leader.flags.Each(func(slot uint32, _ inflight.Flags) { p.busy[slot] = true })
	}
	estimate := s.far.spillableBytes
	f.mu.Unlock()
	defer f.locked(s.table.release)

	var spillable int64
	if s.horizon > 0 {
		spillable = p.choose(limits)
	}
	if !p.isWorthwhile(spillable-estimate, limits.Least) {
		return 0, nil
	}
	err := p.hide(ctx)
	if err == nil {
		progress.Step(StepSpillPlanned)
		err = p.write()
	}
	if err != nil {
		return 0, p.abandon(err)
	}
	progress.Step(StepSpillWritten)
	moved := p.finish()
	progress.Step(StepSpillDone)
	return moved, nil
}

// inSteps calls do for the numbers below n, moveStep of them under the lock at a time. It ends early if the state has
// been replaced.
func (p *storeWrite) inSteps(n int, do func(i int)) {
	for first := 0; first < n; first += moveStep {
		p.f.mu.Lock()
		if p.f.s != p.s {
			p.f.mu.Unlock()
			return
		}
		for i := first; i < min(n, first+moveStep); i++ {
			do(i)
		}
		p.s.table.heap.died = 0 // else the next entry would pay for compacting what has left
		p.f.push()
		p.f.mu.Unlock()
		p.progress.Rest()
	}
}

func (p *storeWrite) rest() { p.progress.Rest() }

// choose takes the timers that nothing needs soon, and then those of a trim, up to so much memory. It returns the memory
// of all timers that nothing needs soon.
func (p *spill) choose(limits SpillLimits) (spillable int64) {
	v := &p.view
	ranks := &ranking{now: p.now, lanes: map[laneKey]*rankedLane{}}
	var slots []uint32
	for slot := range uint32(len(v.pages) * pageSize) {
		if slot%pageSize == 0 {
			p.rest()
		}
		r := v.at(slot)
		if r.where == 0 {
			continue
		}
		isFar := p.s.isFar(v, &r, p.level, p.now)
		switch {
		case !isFar && (!limits.Trim || p.busy[slot]), !v.maySpill(&r, p.level), !p.part.contains(v, &r):
		case v.header(&r).leeway() > 0 && p.isKnownBetter(slot, &r): // it could not leave, and would take the place of another
		case !isFar:
			ranks.add(v, slot, &r, v.lanePlacesOf(&r))
		default:
			if spillable < limits.Most {
				slots = append(slots, slot)
			}
			spillable += v.memoryOf(&r)
		}
	}
	far := len(slots)
	p.readChosen(append(slots, p.trim(ranks, limits, limits.Most-spillable)...))
	for i := far; i < len(p.timers); i++ {
		p.timers[i].trimmed = true
	}
	return spillable
}

// isFar reports whether nothing needs a record in memory within the horizon from an instant. It needs no lock.
func (c *stateConfig) isFar(v *view, r *record, level uint32, now int64) bool {
	switch {
	case level >= laneLevel && v.profiles[r.profile].parked:
		return true
	case r.nextDue <= now+c.horizon:
		return false
	}
	return v.positionOf(r, level).wake > now+c.horizon && !v.lanePlacesOf(r).hasAlarmBy(now)
}

// readChosen reads the chosen timers. A spilled is larger than most timers, so their slice is not left to grow.
func (p *spill) readChosen(slots []uint32) {
	p.timers = make([]spilled, len(slots))
	var scratch []byte
	for i, slot := range slots {
		if i%moveStep == 0 {
			p.progress.Rest()
		}
		r, t := p.view.at(slot), &p.timers[i]
		t.farRecord, t.slot = p.view.farRecordOf(&r, p.view.positionOf(&r, p.level)), slot
		t.sum = t.farRecord.sum(&scratch)
	}
}

// isKnownBetter reports whether the leader knows something of a timer's due time that the store would lose.
func (p *spill) isKnownBetter(slot uint32, r *record) bool {
	c := p.view.body(r)
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	return p.f.leader.hasUnwrittenTouch(slot, r, &c) || p.level >= laneLevel && p.f.leader.hasOutdatedLocalTime(r, &c)
}

// isWorthwhile corrects the estimate of spillable bytes by what was found, and reports whether the spill is to go on. A
// store that has no timers, and gets none, is discarded.
func (p *spill) isWorthwhile(correction, least int64) bool {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	c := &p.s.far
	c.spillableBytes = max(0, c.spillableBytes+correction)
	trims := len(p.timers) > 0 && p.timers[len(p.timers)-1].trimmed
	worthwhile := trims || p.s.farStats().Reclaimable() >= least && len(p.timers)+len(c.tombstones) > 0
	if p.f.s == p.s && c.timers == 0 && c.pins == 0 && (!worthwhile || len(p.timers) == 0) {
		c.closeStore()
		p.f.closeLanes()
		p.f.push()
		c.tombstones = nil
		c.hidden = map[string]int32{}
		c.strays = false
		return false
	}
	return worthwhile
}

// hide gives each chosen timer a tombstone, and waits until no snapshot is without its checkpoint.
func (p *spill) hide(ctx context.Context) error {
	c := &p.s.far
	p.inSteps(len(p.timers), func(i int) {
		planned := p.timers[i].tombstone()
		planned.planned = true
		c.hide(planned)
	})
	return p.awaitCheckpoints(ctx, func() { p.tombstones = c.tombstones })
}

// awaitCheckpoints waits until no snapshot is without its checkpoint. It calls look under the lock each time that it looks.
func (p *storeWrite) awaitCheckpoints(ctx context.Context, look func()) error {
	for {
		p.f.mu.Lock()
		look()
		pins, unpinned := p.s.far.pins, p.s.far.unpinned
		p.f.mu.Unlock()
		if pins == 0 {
			return nil
		}
		select {
		case <-unpinned:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errReplaced = errors.New("the state was replaced")

// write writes to the store, which it makes if there is none.
func (p *spill) write() error {
	store, err := p.openStore()
	if err != nil {
		return err
	}
	changes := newStoreChanges(len(p.tombstones), p.level, p.rest) // each timer has a tombstone
	for i := range p.timers {
		changes.set(&p.timers[i].farRecord)
	}
	for i := range p.tombstones {
		if t := &p.tombstones[i]; !t.planned {
			changes.delete(t)
		}
	}
	return changes.writeTo(store)
}

func (p *spill) openStore() (farstore.Store, error) {
	var store farstore.Store
	p.f.locked(func() { store = p.s.far.store })
	if store != nil {
		return store, nil
	}
	store, err := p.f.o.Far.Stores.Create()
	if err != nil {
		return nil, err
	}
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	if p.f.s != p.s || p.f.closed {
		store.Close()
		return nil, errReplaced
	}
	p.s.far.store = store
	return store, nil
}

// abandon takes the planned tombstones back after nothing was written, and returns the error of the spill.
func (p *spill) abandon(cause error) error {
	c := &p.s.far
	p.inSteps(len(p.tombstones), func(int) {
		if t := c.dropFirstTombstone(); !t.planned {
			c.hide(t)
		}
	})
	return p.failure(cause)
}

// failure is the error for the caller of a write that has failed. Damage stops the replica.
func (p *storeWrite) failure(cause error) error {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	switch {
	case p.f.s != p.s || p.f.closed:
		return nil
	case errors.Is(cause, farstore.ErrDamaged):
		return p.f.failFar(p.s, cause)
	}
	return fmt.Errorf("shard %d: write far timers: %w", p.f.o.Shard, cause)
}

// finish takes the timers that were written out of the table, and returns their number.
func (p *spill) finish() (moved int) {
	f, c := p.f, &p.s.far
	f.locked(func() {
		c.generation++
		c.absent = recentNames{}
	})
	rest := p.timers // their tombstones come in the same order
	p.inSteps(len(p.tombstones), func(int) {
		dropped := c.dropFirstTombstone()
		if !dropped.planned {
			return
		}
		t := &rest[0]
		rest = rest[1:]
		unchanged := p.isUnchanged(t)
		if unchanged && !t.trimmed { // if it must stay, it is no reason for another spill
			c.spillableBytes = max(0, c.spillableBytes-p.view.memoryOf(&t.record))
		}
		if unchanged && p.mayLeave(t) {
			f.dropFromTable(t.slot, &t.farRecord, t.sum)
			c.enter(&dropped, p.level)
			c.noteMove(t.name)
			if dropped.recurs || t.lastFailure() > p.now+ClockBackMillis {
				c.rearmableSpilled++
			}
			c.spilledBytes += p.view.memoryOf(&t.record)
			moved++
			return
		}
		dropped.planned = false
		c.hide(dropped)
	})
	p.compact()
	return moved
}

// isUnchanged reports whether the table has a timer as it was written. Called with mu held.
func (p *spill) isUnchanged(t *spilled) bool {
	table := &p.s.table
	r := table.at(t.slot)
	return r.where != 0 && table.profiles[r.profile] == t.profile &&
		bytes.Equal(table.inner(r.where), p.view.inner(t.record.where))
}

// mayLeave reports whether a timer is still this shard's, and the leader remembers nothing about it. Below laneLevel it
// must also still be due far ahead. Called with mu held.
func (p *spill) mayLeave(t *spilled) bool {
	s, l := p.s, &p.f.leader
	r := s.table.at(t.slot)
	if !s.owns(&r) || l.flags.At(t.slot) != 0 || l.needsSlot(t.slot, &r, &t.body) {
		return false
	}
	if p.level < laneLevel {
		return t.at.wake > l.nowIn(t.profile.namespace)+s.horizon/2
	}
	return !l.hasOutdatedLocalTime(&r, &t.body)
}

// enter brings the cursors back to a timer that was written at a feature level, and has become visible.
func (c *farTimers) enter(t *tombstone, level uint32) {
	if level < laneLevel {
		c.moveBack(c.unindexed, t.at)
		return
	}
	namespace, _ := splitFarName(t.name)
	c.enterLanes(namespace, t.lanes, t.at.accepted)
}

// compact gives back the slabs that the spill has left nearly empty.
func (p *spill) compact() {
	for more := true; more; p.progress.Rest() {
		p.f.locked(func() {
			table := &p.s.table
			before := table.heap.used
			table.heap.died = maxSlab
			table.compact()
			more = table.heap.used < before
		})
	}
}

// dropFromTable is the reverse of addToTable, for a timer that the store has. The caller sees to the cursors. Called with mu held.
func (f *FSM) dropFromTable(slot uint32, c *farRecord, sum uint64) {
	s := f.s
	r := s.table.at(slot)
	s.indexRecord(&r, &c.body, -1)
	s.far.forgetSlot(slot)
	s.order.remove(slot)
	s.byKey.Remove(s.hash(c.profile.namespace, c.body.id), slot)
	s.table.free(slot)
	s.table.freeBlob(r.where)
	s.table.releaseProfile(r.profile)
	s.far.count(c, sum, 1)
	f.leader.timerRemoved(slot, c.key())
	f.disarm(slot)
}
