package raftfsm

import (
	"math"
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// Every replica loads its far timers well before they are due, so the wheel, the executor and a failover need not know
// of the store. The loader can be behind all the same: after a long outage, after a clock has jumped, or while memory is
// short. Timers that are in memory and come later than a far one of their queue then wait for it, so that deliveries
// stay in order.

// loadStepBytes bounds what one call of Load reads, beside moveStep.
const loadStepBytes = 1 << 20

// Load brings the first far timers that wake before an instant into the table: as many as are worth one turn of the
// lock. It returns their number, and whether there may be more. It must not run beside itself.
func (f *FSM) Load(until int64, progress Progress) (loaded int, more bool, err error) {
	f.mu.Lock()
	s, c := f.s, &f.s.far
	if f.o.TestClock != nil { // its time is not the caller's
		until = math.MaxInt64
	}
	if c.timers == 0 {
		f.moveNext(lastPosition)
		f.push()
	}
	if f.poison != nil || c.next.wake >= until {
		f.mu.Unlock()
		return 0, false, nil
	}
	store := c.store.View()
	generation := c.generation
	from := c.next
	f.mu.Unlock()
	timers, next, err := readForLoad(store, from, until)
	store.Close()
	if err != nil {
		f.locked(func() { err = f.failFar(s, err) })
		return 0, false, err
	}
	progress.Step(StepLoadRead)
	f.locked(func() {
		if f.s != s || c.generation != generation || c.next != from {
			more = true // a spill or a restore has come between
			return
		}
		for i := range timers {
			if t := &timers[i]; c.hidden[t.name] == 0 {
				f.moveNext(t.at)
				f.addToTable(t)
				loaded++
			}
		}
		f.moveNext(next)
		f.push()
		more = next.wake < until
	})
	progress.Step(StepLoadDone)
	return loaded, more, nil
}

// readForLoad reads records from a position on, and the position of the first that it leaves.
func readForLoad(store farstore.View, from position, until int64) (timers []farRecord, next position, err error) {
	next = lastPosition
	size := 0
	var unreadable error
	err = store.Scan(appendRecordKey(nil, from, ""), prefixEnd(recordPrefix), func(key, value []byte) bool {
		var t farRecord
		unreadable = t.readCopy(key, value)
		if t.at.wake >= until || len(timers) == moveStep || size >= loadStepBytes {
			next = t.at
			return false
		}
		timers, size = append(timers, t), size+len(value)
		return unreadable == nil
	})
	if unreadable != nil {
		err = unreadable
	}
	return slices.Clip(timers), next, err
}

// moveNext notes that no far timer is before a position, and arms the slots that have waited for that. Called with mu
// held.
func (f *FSM) moveNext(to position) {
	c := &f.s.far
	c.next = to
	for c.waitingSlots.Len() > 0 && c.waitingSlots.Min().at.before(to) {
		slot := c.waitingSlots.Pop().item
		if r := f.s.table.at(slot); r.where != 0 {
			f.arm(slot, &r)
		}
	}
}
