// Package inflight holds the two containers in which a shard's leader remembers its deliveries: the flags of each slot,
// and the numbers of the delivery locks that are open. Neither is safe for concurrent use.
package inflight

import "math/bits"

// Flags has two flags about a slot's timer and, in the bits below them, the number of its delivery locks.
type Flags uint32

const (
	// InFlight is set if this revision was dispatched since the replica began to lead, or was taken over in flight from
	// the previous leader.
	InFlight Flags = 1 << 31
	// Dispatched is set if it was dispatched under this epoch, even if the replica has stopped leading since.
	Dispatched Flags = 1 << 30
	// LockCount masks the number of delivery locks.
	LockCount = Dispatched - 1
)

// cell has the flags of one slot; without flags the cell is free.
type cell struct {
	slot  uint32
	flags Flags
	// dispatchedAt is when the delivery in flight began, Unix milliseconds.
	dispatchedAt int64
}

// Table keeps the flags by slot, open addressed with linear probing: most pending timers have none, and those that
// have some come and go. The zero value is empty.
type Table struct {
	// cells are a power of two, or none.
	cells []cell
	used  int
}

// minCells is the least number of cells that are not none.
const minCells = 16

func (t *Table) home(slot uint32) int {
	return int(slot * 0x9E3779B9 >> (33 - bits.Len(uint(len(t.cells)))))
}

// find is the cell of a slot, or the free one where it would be. There must be cells.
func (t *Table) find(slot uint32) int {
	i := t.home(slot)
	for t.cells[i].flags != 0 && t.cells[i].slot != slot {
		i = (i + 1) & (len(t.cells) - 1)
	}
	return i
}

// At returns the flags of a slot.
func (t *Table) At(slot uint32) Flags {
	if t.used == 0 {
		return 0
	}
	return t.cells[t.find(slot)].flags
}

// Len counts the slots that have flags.
func (t *Table) Len() int { return t.used }

// SetDispatchedAt records when a slot, which must have flags, was dispatched.
func (t *Table) SetDispatchedAt(slot uint32, at int64) {
	t.cells[t.find(slot)].dispatchedAt = at
}

// DispatchedAt is when a slot, which must have flags, was dispatched.
func (t *Table) DispatchedAt(slot uint32) int64 { return t.cells[t.find(slot)].dispatchedAt }

// Set replaces the flags of a slot.
func (t *Table) Set(slot uint32, to Flags) {
	if t.used == 0 && to == 0 {
		return
	}
	if (t.used+1)*4 > len(t.cells)*3 {
		t.resize(max(minCells, 2*len(t.cells)))
	}
	i := t.find(slot)
	switch c := &t.cells[i]; {
	case to == 0 && c.flags != 0:
		t.remove(i)
	case to == 0:
	case c.flags == 0:
		*c = cell{slot: slot, flags: to}
		t.used++
	default:
		c.flags = to
	}
}

// remove frees a cell. The cells behind it move up.
func (t *Table) remove(i int) {
	mask := len(t.cells) - 1
	for j := (i + 1) & mask; t.cells[j].flags != 0; j = (j + 1) & mask {
		// The cell at j may fill the hole at i if its home is not between them.
		if (j-t.home(t.cells[j].slot))&mask >= (j-i)&mask {
			t.cells[i], i = t.cells[j], j
		}
	}
	t.cells[i] = cell{}
	t.used--
	if len(t.cells) > minCells && t.used*8 < len(t.cells) {
		t.resize(len(t.cells) / 2)
	}
}

func (t *Table) resize(cells int) {
	old := t.cells
	t.cells = make([]cell, cells)
	for i := range old {
		if old[i].flags != 0 {
			t.cells[t.find(old[i].slot)] = old[i]
		}
	}
}

// Each calls f for all slots that have flags; f must not change them.
func (t *Table) Each(f func(slot uint32, n Flags)) {
	for i := range t.cells {
		if c := &t.cells[i]; c.flags != 0 {
			f(c.slot, c.flags)
		}
	}
}
