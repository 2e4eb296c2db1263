package raftfsm

import (
	"hash/maphash"
	"iter"
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/internal/hashindex"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The table finds timers by label, beside their key.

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

// state.labels finds and counts the timers in the table that have a label. It follows from the table, so no snapshot
// has it, and a timer without labels costs it nothing. The hash includes the timer's profile, so a count tells queues
// and paused timers apart.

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
			s.labels.Add(s.labelHash(r.profile, l), slot)
		} else {
			s.labels.Remove(s.labelHash(r.profile, l), slot)
		}
	}
}

// labelled is the timers that have one label. It is good while the table does not change.
type labelled struct {
	few   []uint32
	many  []*hashindex.SlotSet
	count int
}

// withLabel finds the timers of some profiles that have a label.
func (s *state) withLabel(profiles []uint32, pair *Pair) (found labelled) {
	l, wanted := labelOf(pair), []*Pair{pair}
	for _, profile := range profiles {
		hash := s.labelHash(profile, l)
		set := s.labels.Set(hash)
		if set != nil {
			found.many = append(found.many, set)
			found.count += set.Len()
		}
		first := len(found.few)
		for slot := range s.labels.Candidates(hash) {
			r := s.table.at(slot)
			seen := set.Has(slot) || slices.Contains(found.few[first:], slot)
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
	sets := make([]*hashindex.SlotSet, len(l.many))
	for i, set := range l.many {
		sets[i] = set.Clone()
	}
	return labelled{few: l.few, many: sets, count: l.count}
}

// slots lists the timers, in no order.
func (l labelled) slots() []uint32 {
	slots := append(make([]uint32, 0, l.count), l.few...)
	for _, set := range l.many {
		slots = set.AppendTo(slots)
	}
	return slots
}
