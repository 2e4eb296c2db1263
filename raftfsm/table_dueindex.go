package raftfsm

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// dueIndex is the timers of the table in groups, and within each group by due time and ID. A forecast, a list by due time
// and a count of a range of time or of failing timers then look at little more than they answer.
//
// It takes about 20 bytes for each timer and slows each write, and most replicas are never asked such questions. So the
// first read that needs it builds it, and it is dropped once no read has needed it for dueIndexKeptMillis. In between
// it is exact. Guarded by FSM.mu.
type dueIndex struct {
	table *table
	// leaves are in order, and none is empty.
	leaves []dueLeaf
	// covered is how many slots, from 0 on, are in the index; noSlot once it is complete.
	covered uint32
	// keepUntil is by the clock of the entries.
	keepUntil int64
}

const (
	dueIndexKeptMillis = 3600 * 1000
	// dueFan bounds the entries of a leaf. Neighbours that together have no more than dueJoin are joined.
	dueFan  = 256
	dueJoin = dueFan / 2
)

type dueLeaf struct {
	entries []dueEntry
	// last is a copy of the last entry, so that a search need not load the leaves that it passes.
	last dueEntry
}

// dueEntry is a timer. due is its position in a list by time; in a shifting group the earliest that this can be.
type dueEntry struct {
	due   int64
	group dueGroup
	slot  uint32
}

// dueGroup is the number of a profile, and below it the marks that a filter can ask for without a look at the timer.
type dueGroup uint32

const (
	groupRecurs dueGroup = 1 << iota
	groupFailing
	groupMissed
	// groupShifting has the timers whose true due time only the leader knows (read.go).
	groupShifting
	groupFrozen
	groupMarkBits = iota
)

func (g dueGroup) is(marks dueGroup) bool { return g&marks != 0 }

// dueKey is a place in the index. Without an ID it is before all timers of its instant.
type dueKey struct {
	dueEntry
	id string
}

// at is the place before the timers of the group that are due from an instant on.
func (g dueGroup) at(due int64) dueKey {
	return dueKey{dueEntry: dueEntry{due: due, group: g, slot: noSlot}}
}

// begin and end are before and behind all timers of the group.
func (g dueGroup) begin() dueKey { return g.at(math.MinInt64) }
func (g dueGroup) end() dueKey   { return g.at(math.MaxInt64) }

// dueKeyOf is the place of a timer. It depends on the blob alone.
func (v *view) dueKeyOf(r *record) dueKey {
	p := &v.profiles[r.profile]
	key := dueKey{id: wire.AsText(v.id(r))}
	key.due = r.nextDue
	key.group = dueGroup(r.profile) << groupMarkBits
	key.slot = v.slotOf(r)
	h := v.reportingOf(r)
	if h.recurs {
		key.group |= groupRecurs
	}
	if !p.parked && h.failing(r) {
		key.group |= groupFailing
	}
	if !p.parked && h.missed {
		key.group |= groupMissed
	}
	if p.parked {
		c := v.body(r)
		if x := c.decodedExtra(); x.GetFrozen() {
			key.due, key.group = frozenPosition(x), key.group|groupFrozen
			return key
		}
	}
	if leeway := v.header(r).leeway(); leeway > 0 {
		key.due, key.group = key.due-leeway, key.group|groupShifting
	}
	return key
}

func (x *dueIndex) compare(e dueEntry, key *dueKey) int {
	switch {
	case e.group != key.group:
		return cmp.Compare(e.group, key.group)
	case e.due != key.due:
		return cmp.Compare(e.due, key.due)
	case key.id == "":
		return 1
	case e.slot == key.slot:
		return 0 // the slot of a timer that is being removed may be free already
	}
	return strings.Compare(x.idOf(e), key.id)
}

func (x *dueIndex) idOf(e dueEntry) string {
	_, id := x.table.key(e.slot)
	return wire.AsText(id)
}

// dueCursor is at an entry, or behind the last leaf. It is good while the index does not change.
type dueCursor struct {
	x        *dueIndex
	leaf, at int
}

// seek finds the first entry that is not before a key.
func (x *dueIndex) seek(key dueKey) dueCursor {
	c := dueCursor{x: x}
	for high := len(x.leaves); c.leaf < high; {
		middle := (c.leaf + high) / 2
		if x.compare(x.leaves[middle].last, &key) < 0 {
			c.leaf = middle + 1
		} else {
			high = middle
		}
	}
	c.skipTo(key)
	return c
}

// skipTo moves forward to the first entry that is not before a key, and returns how many it has passed.
func (c *dueCursor) skipTo(key dueKey) (passed int64) {
	x := c.x
	for ; c.leaf < len(x.leaves) && x.compare(x.leaves[c.leaf].last, &key) < 0; c.leaf++ {
		passed += int64(len(x.leaves[c.leaf].entries) - c.at)
		c.at = 0
	}
	if c.leaf == len(x.leaves) {
		return passed
	}
	from, entries := c.at, x.leaves[c.leaf].entries
	for high := len(entries); c.at < high; {
		middle := (c.at + high) / 2
		if x.compare(entries[middle], &key) < 0 {
			c.at = middle + 1
		} else {
			high = middle
		}
	}
	return passed + int64(c.at-from)
}

func (c *dueCursor) entry() (e dueEntry, ok bool) {
	if c.leaf == len(c.x.leaves) {
		return dueEntry{}, false
	}
	return c.x.leaves[c.leaf].entries[c.at], true
}

// between yields the entries of a key's group from the key on, as long as they are due before an instant.
func (x *dueIndex) between(from dueKey, before int64) iter.Seq[dueEntry] {
	return func(yield func(dueEntry) bool) {
		c := x.seek(from)
		for _, leaf := range x.leaves[c.leaf:] {
			for _, e := range leaf.entries[c.at:] {
				if e.group != from.group || e.due >= before || !yield(e) {
					return
				}
			}
			c.at = 0
		}
	}
}

// count is how many entries between yields.
func (x *dueIndex) count(from dueKey, before int64) int64 {
	c := x.seek(from)
	return c.skipTo(from.group.at(before))
}

// groupsOf lists the groups of a profile that have timers.
func (x *dueIndex) groupsOf(profile uint32) (groups []dueGroup) {
	for next := dueGroup(profile) << groupMarkBits; ; {
		c := x.seek(next.begin())
		e, ok := c.entry()
		if !ok || uint32(e.group>>groupMarkBits) != profile {
			return groups
		}
		groups, next = append(groups, e.group), e.group+1
	}
}

func (x *dueIndex) add(key dueKey) {
	if len(x.leaves) == 0 {
		x.leaves = []dueLeaf{{entries: []dueEntry{key.dueEntry}, last: key.dueEntry}}
		return
	}
	c := x.seek(key)
	if c.leaf == len(x.leaves) {
		c.leaf--
		c.at = len(x.leaves[c.leaf].entries)
	}
	leaf := &x.leaves[c.leaf]
	leaf.set(slices.Insert(leaf.entries, c.at, key.dueEntry))
	if len(leaf.entries) < dueFan {
		return
	}
	// Due times often come in rising order, so the lower half is given no spare room.
	var lower dueLeaf
	lower.set(slices.Clone(leaf.entries[:dueFan/2]))
	leaf.set(slices.Delete(leaf.entries, 0, dueFan/2))
	x.leaves = slices.Insert(x.leaves, c.leaf, lower)
}

func (l *dueLeaf) set(entries []dueEntry) { l.entries, l.last = entries, entries[len(entries)-1] }

func (x *dueIndex) remove(key dueKey) {
	c := x.seek(key)
	if e, _ := c.entry(); e != key.dueEntry {
		panic("raftfsm: a timer is missing from the index by due time")
	}
	rest := slices.Delete(x.leaves[c.leaf].entries, c.at, c.at+1)
	if next := c.leaf + 1; next < len(x.leaves) && len(rest)+len(x.leaves[next].entries) <= dueJoin {
		rest = append(rest, x.leaves[next].entries...)
		x.leaves = slices.Delete(x.leaves, next, next+1)
	}
	if len(rest) == 0 {
		x.leaves = slices.Delete(x.leaves, c.leaf, c.leaf+1)
	} else {
		x.leaves[c.leaf].set(rest)
	}
}

// indexDue counts a timer into the index, which exists, or out of it if n is -1.
func (s *state) indexDue(r *record, n int) {
	switch x := s.due; {
	case s.clock > x.keepUntil:
		s.due = nil
	case !s.table.profiles[r.profile].isTimer() || s.table.slotOf(r) >= x.covered:
	case n > 0:
		x.add(s.table.dueKeyOf(r))
	default:
		x.remove(s.table.dueKeyOf(r))
	}
}

// hasDueIndex reports whether the index is complete.
func (s *state) hasDueIndex() bool { return s.due != nil && s.due.covered == noSlot }
