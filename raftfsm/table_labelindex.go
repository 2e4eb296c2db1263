package raftfsm

import (
	"hash/maphash"
	"iter"
	"maps"
	"math/bits"
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// label is a key and its value as they lie in a blob: each behind its length.
type label []byte

func labelOf(p *Pair) label { return wire.AppendText(wire.AppendText(nil, p.Key), p.Value) }

func (l label) split() (key, value string) {
	key, rest := wire.CutText(l)
	value, _ = wire.CutText(rest)
	return key, value
}

// eachLabel yields the labels of a timer.
func (c *body) eachLabel() iter.Seq[label] {
	return func(yield func(label) bool) {
		if len(c.labels) == 0 {
			return
		}
		for _, b := wire.CutUvarint(c.labels); len(b) > 0; {
			_, rest := wire.CutText(b)
			_, rest = wire.CutText(rest)
			if !yield(b[:len(b)-len(rest)]) {
				return
			}
			b = rest
		}
	}
}

// labelIndex finds and counts the timers in the table that have a label. It follows from the table, so no snapshot has it,
// and a timer without labels costs it nothing.
//
// Labels come in two shapes. A value that only one timer has (order=123) takes a cell of a hash index, about 13 bytes. Such
// an index is slow for a value that millions share (plan=pro), so only the first few timers of a value get cells. The
// others are bits in a set. The hash includes the timer's profile, so a count tells queues and paused timers apart.
type labelIndex struct {
	few  index
	many map[uint64]*slotSet
}

// cellsPerLabel is how many timers with the same label and profile get a cell.
const cellsPerLabel = 4

// slotSet has a bit for each of its slots, in words of 64.
type slotSet struct {
	words map[uint32]uint64
	size  int
}

func (s *slotSet) has(slot uint32) bool { return s != nil && s.words[slot/64]>>(slot%64)&1 != 0 }

func (x *labelIndex) add(hash uint64, slot uint32) {
	set := x.many[hash]
	if set == nil && x.cells(hash) < cellsPerLabel {
		x.few.put(hash, slot)
		return
	}
	if set == nil {
		set = &slotSet{words: map[uint32]uint64{}}
		if x.many == nil {
			x.many = map[uint64]*slotSet{}
		}
		x.many[hash] = set
	}
	set.words[slot/64] |= 1 << (slot % 64)
	set.size++
}

func (x *labelIndex) cells(hash uint64) (n int) {
	for _, at, ok := x.few.first(hash); ok; _, at, ok = x.few.next(hash, at) {
		n++
	}
	return n
}

func (x *labelIndex) remove(hash uint64, slot uint32) {
	set := x.many[hash]
	if !set.has(slot) {
		x.few.remove(hash, slot)
		return
	}
	set.size--
	word := set.words[slot/64] &^ (1 << (slot % 64))
	switch {
	case set.size == 0:
		delete(x.many, hash)
	case word == 0:
		delete(set.words, slot/64)
	default:
		set.words[slot/64] = word
	}
	if len(x.many) == 0 {
		x.many = nil // maps do not shrink
	}
}

// labelHash is the place of a label in the index. A set relies on all 64 bits to tell labels apart; clients cannot know the
// seed.
func (s *state) labelHash(profile uint32, l label) uint64 {
	const scatter = 0x9E3779B97F4A7C15
	return maphash.Bytes(s.seed, l) ^ uint64(profile)*scatter
}

// indexLabels counts a timer into the index or, if n is -1, out of it.
func (s *state) indexLabels(r *record, c *body, n int) {
	if !s.table.profiles[r.profile].isTimer() {
		return
	}
	slot := s.table.slotOf(r)
	for l := range c.eachLabel() {
		if n > 0 {
			s.labels.add(s.labelHash(r.profile, l), slot)
		} else {
			s.labels.remove(s.labelHash(r.profile, l), slot)
		}
	}
}

// labelled is the timers that have one label. It is good while the table does not change.
type labelled struct {
	few   []uint32
	many  []*slotSet
	count int
}

// withLabel finds the timers of some profiles that have a label.
func (s *state) withLabel(profiles []uint32, pair *Pair) (found labelled) {
	l, wanted, cells := labelOf(pair), []*Pair{pair}, &s.labels.few
	for _, profile := range profiles {
		hash := s.labelHash(profile, l)
		set := s.labels.many[hash]
		if set != nil {
			found.many = append(found.many, set)
			found.count += set.size
		}
		first := len(found.few)
		for slot, at, ok := cells.first(hash); ok; slot, at, ok = cells.next(hash, at) {
			r := s.table.at(slot) // a cell has only a part of the hash, so it may be of another label
			seen := set.has(slot) || slices.Contains(found.few[first:], slot)
			if !seen && r.profile == profile && wire.HasPairs(s.table.body(&r).labels, wanted) {
				found.few = append(found.few, slot)
			}
		}
	}
	found.count += len(found.few)
	return found
}

// withRarestLabel is withLabel for the one of several labels that the fewest timers have.
func (s *state) withRarestLabel(profiles []uint32, pairs []*Pair) (rarest labelled) {
	for i, pair := range pairs {
		if found := s.withLabel(profiles, pair); i == 0 || found.count < rarest.count {
			rarest = found
		}
	}
	return rarest
}

// clone is a copy that stays good. It takes a word for up to 64 timers.
func (l labelled) clone() labelled {
	sets := make([]*slotSet, len(l.many))
	for i, set := range l.many {
		sets[i] = &slotSet{words: maps.Clone(set.words), size: set.size}
	}
	return labelled{few: l.few, many: sets, count: l.count}
}

// slots lists the timers, in no order.
func (l labelled) slots() []uint32 {
	slots := append(make([]uint32, 0, l.count), l.few...)
	for _, set := range l.many {
		for n, word := range set.words {
			for ; word != 0; word &= word - 1 {
				slots = append(slots, n*64+uint32(bits.TrailingZeros64(word)))
			}
		}
	}
	return slots
}
