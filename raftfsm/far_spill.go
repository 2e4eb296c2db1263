package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// A spill has three steps, and Apply goes on beside all of them.
//
//  1. Plan: choose spillable timers in a shared view of the table, and hide each behind a tombstone.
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
}

// spill is a call of Spill that is under way.
type spill struct {
	f        *FSM
	s        *state
	progress Progress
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
	p := &spill{f: f, s: s, progress: progress, view: s.table.share()}
	beyond := f.leader.nowIn(DefaultNamespace) + s.horizon
	part := f.s.part()
	estimate := s.far.spillableBytes
	f.mu.Unlock()
	defer f.locked(s.table.release)

	var spillable int64
	if s.horizon > 0 {
		spillable = p.choose(beyond, part, limits.Most)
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
func (p *spill) inSteps(n int, do func(i int)) {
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

// choose takes timers that wake beyond an instant, up to so much memory. It returns the memory of all such timers.
func (p *spill) choose(beyond int64, part Part, most int64) (spillable int64) {
	v := &p.view
	var slots []uint32
	for slot := range uint32(len(v.pages) * pageSize) {
		if slot%pageSize == 0 {
			p.progress.Rest()
		}
		r := v.at(slot)
		if r.where == 0 || r.nextDue <= beyond || !v.maySpill(&r) || v.positionOf(&r).wake <= beyond || !part.contains(v, &r) {
			continue
		}
		if v.header(&r).slack > 0 && p.hasUnwrittenTouch(slot, &r) {
			continue // it could not leave, and would take the place of another in each spill
		}
		if spillable < most {
			slots = append(slots, slot)
		}
		spillable += v.memoryOf(&r)
	}
	p.readChosen(slots)
	return spillable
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
		t.farRecord, t.slot = p.view.farRecordOf(&r), slot
		t.sum = t.farRecord.sum(&scratch)
	}
}

func (p *spill) hasUnwrittenTouch(slot uint32, r *record) bool {
	c := p.view.body(r)
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	return p.f.leader.hasUnwrittenTouch(slot, r, &c)
}

// isWorthwhile corrects the estimate of spillable bytes by what was found, and reports whether the spill is to go on. A
// store that has no timers, and gets none, is discarded.
func (p *spill) isWorthwhile(correction, least int64) bool {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	c := &p.s.far
	c.spillableBytes = max(0, c.spillableBytes+correction)
	worthwhile := p.s.farStats().Reclaimable() >= least && len(p.timers)+len(c.tombstones) > 0
	if c.timers == 0 && c.pins == 0 && (!worthwhile || len(p.timers) == 0) {
		c.closeStore()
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
		t := &p.timers[i]
		c.hide(tombstone{name: t.name, at: t.at, recurs: t.recurs(), tags: t.tags(), planned: true})
	})
	for {
		p.f.mu.Lock()
		p.tombstones = c.tombstones
		pins, unpinned := c.pins, c.unpinned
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
	records := make([]farstore.Change, 0, len(p.tombstones)) // each timer has one
	summaries := make([]farstore.Change, 0, len(p.tombstones))
	var tagged, recurring []farstore.Change
	var buffer farstore.Buffer
	for i := range p.timers {
		t := &p.timers[i]
		key := buffer.Add(func(b []byte) []byte { return appendRecordKey(b, t.at, t.name) })
		records = append(records, farstore.Change{Key: key, Value: buffer.Add(t.appendValue)})
		summary := buffer.Add(t.appendSummary)
		summaries = append(summaries, farstore.Change{Key: buffer.Key(summaryPrefix, t.name), Value: summary})
		if t.recurs() {
			recurring = append(recurring, farstore.Change{Key: buffer.Key(recurringPrefix, t.name), Value: summary})
		}
		if i%moveStep == 0 {
			p.progress.Rest()
		}
	}
	for i, t := range p.tombstones {
		if i%moveStep == 0 && (!t.planned || len(tagged) > 0) {
			p.progress.Rest()
		}
		tagged = appendTagChanges(tagged, &t, &buffer)
		if t.planned {
			continue
		}
		key := buffer.Add(func(b []byte) []byte { return appendRecordKey(b, t.at, t.name) })
		records = append(records, farstore.Change{Key: key})
		summaries = append(summaries, farstore.Change{Key: buffer.Key(summaryPrefix, t.name)})
		if t.recurs {
			recurring = append(recurring, farstore.Change{Key: buffer.Key(recurringPrefix, t.name)})
		}
	}
	rest := func() { p.progress.Rest() }
	runs := [][]farstore.Change{records, summaries, tagged, recurring}
	for i, run := range runs {
		runs[i] = farstore.Sort(run, rest)
	}
	return store.Write(rest, runs...)
}

// appendTagChanges sets the keys of a tombstone's tags if it is planned, and else deletes them.
func appendTagChanges(changes []farstore.Change, t *tombstone, buffer *farstore.Buffer) []farstore.Change {
	for tag := range t.tags.each() {
		change := farstore.Change{Key: buffer.Add(func(b []byte) []byte { return appendTagKey(b, tag, t.name) })}
		if t.planned {
			change.Value = tagValue
		}
		changes = append(changes, change)
	}
	return changes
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
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	switch {
	case p.f.s != p.s || p.f.closed:
		return nil
	case errors.Is(cause, farstore.ErrDamaged):
		return p.f.failFar(p.s, cause)
	}
	return fmt.Errorf("shard %d: spill far timers: %w", p.f.o.Shard, cause)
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
		if unchanged { // if it must stay, it is no reason for another spill
			c.spillableBytes = max(0, c.spillableBytes-p.view.memoryOf(&t.record))
		}
		if unchanged && f.mayLeave(t) {
			f.dropFromTable(t.slot, &t.farRecord, t.sum)
			c.noteMove(t.name)
			if t.recurs() {
				c.recurringSpilled++
			}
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

// mayLeave reports whether a timer is still due far ahead and this shard's, and the leader remembers nothing about its
// slot. Called with mu held.
func (f *FSM) mayLeave(t *spilled) bool {
	r := f.s.table.at(t.slot)
	near := t.at.wake <= f.leader.nowIn(t.profile.namespace)+f.s.horizon/2
	return !near && f.s.owns(&r) && f.leader.flags.At(t.slot) == 0 && !f.leader.needsSlot(t.slot, &r, &t.body)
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

// dropFromTable is the reverse of addToTable, for a timer that the store has. Called with mu held.
func (f *FSM) dropFromTable(slot uint32, c *farRecord, sum uint64) {
	s := f.s
	r := s.table.at(slot)
	s.count(&r, &c.body, -1)
	s.order.remove(slot)
	s.byKey.Remove(s.hash(c.profile.namespace, c.body.id), slot)
	s.table.free(slot)
	s.table.freeBlob(r.where)
	s.table.releaseProfile(r.profile)
	s.far.count(c, sum, 1)
	if c.at.before(s.far.next) {
		s.far.next = c.at
	}
	f.leader.timerRemoved(slot, c.key())
	f.disarm(slot)
}
