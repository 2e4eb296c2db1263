package raftfsm

import (
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/hashindex"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The table finds records by more than their key: timers by label, and dead letters by their timer.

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

// A dead letter is stored under a key of its own, because one timer ID can have many letters. Get must still find it by
// that ID, and a Get of an unknown ID must not scan all letters. state.letters therefore links the letters of each ID
// into a list. It follows from the table, so no snapshot has it.

// indexLetter counts a dead letter into the index or, if n is -1, out of it.
func (s *state) indexLetter(r *record, n int) {
	hash := s.hash(s.table.namespace(r), s.table.timerOfLetter(r))
	slot := s.table.slotOf(r)
	if n > 0 {
		s.letters.Add(hash, slot)
	} else {
		s.letters.Remove(hash, slot)
	}
}

// timerOfLetter is the ID of the timer that a dead letter comes from.
func (v *view) timerOfLetter(r *record) string {
	c := v.body(r)
	return c.decodedExtra().GetDead().GetId()
}

// newestLetter is the dead letter of a timer ID that died last; nil if there is none. It looks only at the letters of
// that ID.
func (s *state) newestLetter(namespace, id string) *Record {
	namespace = deadLetterNamespace(namespace)
	var newest record
	for slot := range s.letters.All(s.hash(namespace, id)) {
		r := s.table.at(slot)
		newer := cmp.Or(cmp.Compare(r.revision, newest.revision), cmp.Compare(r.accepted, newest.accepted)) > 0
		if newer && s.table.namespace(&r) == namespace && s.table.timerOfLetter(&r) == id {
			newest = r
		}
	}
	if newest.where == 0 {
		return nil
	}
	return s.table.build(&newest)
}

// hasLetter reports whether one of the dead letters of a timer matches.
func (s *state) hasLetter(namespace, id string, match func(*body, *logv1.Dead) bool) bool {
	if s.dead == 0 {
		return false
	}
	namespace = deadLetterNamespace(namespace)
	for slot := range s.letters.All(s.hash(namespace, id)) {
		r := s.table.at(slot)
		letter := s.table.body(&r)
		dead := letter.decodedExtra().GetDead()
		if s.table.namespace(&r) == namespace && dead.GetId() == id && match(&letter, dead) {
			return true
		}
	}
	return false
}

// runSeries names the dead letters of one recurring timer: by their namespace, and the ID of the timer or, if its runs
// are timers of their own, what their IDs begin with.
type runSeries struct {
	namespace, id string
	children      bool
}

// seriesOf is the series to which a dead letter may belong.
func seriesOf(namespace string, dead *logv1.Dead) (runSeries, bool) {
	if dead.GetChild() {
		return runSeries{namespace: namespace, id: dead.Id}, true
	}
	at := strings.LastIndexByte(dead.GetId(), '@')
	if at < 0 || strings.Trim(dead.Id[at+1:], "0123456789") != "" {
		return runSeries{}, false
	}
	return runSeries{namespace: namespace, id: dead.Id[:at], children: true}, true
}

// countRunLetter counts a dead letter in, or out. The series follow from the table, so no snapshot has them.
func (s *state) countRunLetter(namespace string, r *record, n int) {
	c := s.table.body(r)
	series, ok := seriesOf(namespace, c.decodedExtra().GetDead())
	if !ok {
		return
	}
	series.id = strings.Clone(series.id)
	keys := s.runLetters[series]
	at, found := slices.BinarySearch(keys, c.id)
	switch {
	case n > 0:
		keys = slices.Insert(keys, at, strings.Clone(c.id))
	case found && at == 0:
		keys = keys[1:]
	case found:
		keys = slices.Delete(keys, at, at+1)
	}
	if s.runLetters == nil {
		s.runLetters = map[runSeries][]string{}
	}
	s.runLetters[series] = keys
	if len(keys) == 0 {
		delete(s.runLetters, series)
	}
}
