package raftfsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// checkReadIndexes verifies what readers rely on against the records. Called with mu held.
func (f *FSM) checkReadIndexes() error {
	s := f.s
	for slot := range s.table.allSlots() {
		if r := s.table.at(slot); s.ownsAll() && s.table.profiles[r.profile].isTimer() && !f.s.owns(&r) {
			return fmt.Errorf("slot %d has a timer of another shard, and none is expected", slot)
		}
	}
	if s.ownsAll() && s.far.strays {
		return errors.New("the store may have timers of another shard, and none is expected")
	}
	return errors.Join(s.checkLabelIndex(), s.checkDueIndex(), s.checkFarCounters())
}

func (s *state) checkLabelIndex() error {
	labels := 0
	for slot := range s.table.allSlots() {
		r := s.table.at(slot)
		if !s.table.profiles[r.profile].isTimer() {
			continue
		}
		for _, pair := range wire.ReadPairs(s.table.body(&r).labels, nil) {
			labels++
			found := s.withLabel([]uint32{r.profile}, pair)
			if !slices.Contains(found.few, slot) && !(len(found.many) == 1 && found.many[0].Has(slot)) {
				return fmt.Errorf("label %v does not find slot %d", pair, slot)
			}
		}
	}
	if indexed := s.labels.Len(); indexed != labels {
		return fmt.Errorf("the timers have %d labels, the index has %d", labels, indexed)
	}
	return nil
}

func (s *state) checkDueIndex() error {
	x := s.due
	if x == nil {
		return nil
	}
	missing := 0
	for slot := range s.table.allSlots() {
		if r := s.table.at(slot); slot < x.covered && s.table.profiles[r.profile].isTimer() {
			missing++
		}
	}
	var before *dueEntry
	for n, leaf := range x.leaves {
		if len(leaf.entries) == 0 || len(leaf.entries) >= dueFan || leaf.last != leaf.entries[len(leaf.entries)-1] {
			return fmt.Errorf("leaf %d by due time has %d entries, or does not end with %+v", n, len(leaf.entries), leaf.last)
		}
		for i, e := range leaf.entries {
			r := s.table.at(e.slot)
			if r.where == 0 {
				return fmt.Errorf("slot %d is free, and in the index by due time", e.slot)
			}
			if key := s.table.dueKeyOf(&r); key.dueEntry != e || before != nil && x.compare(*before, &key) >= 0 {
				return fmt.Errorf("%+v is in the index by due time as %+v, behind %+v", key, e, before)
			}
			before = &leaf.entries[i]
			missing--
		}
	}
	if missing != 0 {
		return fmt.Errorf("%d timers are missing from the index by due time", missing)
	}
	return nil
}

// checkFarCounters counts the visible records of the store again, without any limit.
func (s *state) checkFarCounters() error {
	c := &s.far.counters
	want, minutes := map[queueKey]*queueCounters{}, map[queueKey]dueCounts{}
	recount := func(r *farRecord) bool {
		if s.far.hidden[r.name] > 0 {
			return true
		}
		key := r.queue().clone()
		if want[key] == nil {
			want[key], minutes[key] = newQueueCounters(), dueCounts{}
		}
		want[key].timers++
		if !r.profile.parked && decodeHeader(r.body.extra).leeway() == 0 {
			want[key].hours[r.record.nextDue/hourMillis]++
			if c.minutes != nil && r.record.nextDue < c.minutes.before {
				minutes[key][r.record.nextDue/60_000]++
			}
		}
		for _, pair := range wire.ReadPairs(r.body.labels, nil) {
			count := want[key].labels[string(labelOf(pair))]
			count.label = string(labelOf(pair))
			count.timers++
			count.paused += r.counts(1).paused
			want[key].labels[count.label] = count
		}
		return true
	}
	if s.far.store != nil {
		store := s.far.store.View()
		defer store.Close()
		if err := scanFar(store, []byte(recordPrefix), prefixEnd(recordPrefix), nil, recount); err != nil {
			return err
		}
	}
	size := 0
	for key, got := range c.queues {
		size += got.size()
		if err := got.check(want[key]); err != nil {
			return fmt.Errorf("counters of queue %v: %w", key, err)
		}
		if c.minutes != nil && c.minutes.complete && !maps.Equal(c.minutes.queues[key], minutes[key]) {
			return fmt.Errorf("queue %v has the minutes %v, counted %v", key, minutes[key], c.minutes.queues[key])
		}
	}
	if size != c.size || len(c.queues) != len(want) {
		return fmt.Errorf("%d queues of %d have counters of size %d, counted %d", len(c.queues), len(want), size, c.size)
	}
	return nil
}

func (q *queueCounters) check(want *queueCounters) error {
	if want == nil || q.timers != want.timers || !q.isGivenUp() && !maps.Equal(q.hours, want.hours) {
		return fmt.Errorf("they are %+v, want %+v", q, want)
	}
	values := map[string]int{}
	for l, got := range q.labels {
		if got != want.labels[l] {
			return fmt.Errorf("a label has %+v, want %+v", got, want.labels[l])
		}
		key, _ := label(l).split()
		values[key]++
	}
	for l := range want.labels {
		if _, counted := q.labels[l]; !counted && q.wouldCount(label(l)) {
			return fmt.Errorf("label %q has no counter, and that is not known", l)
		}
	}
	for key, n := range q.keys {
		if n != partialKey && n != values[key] {
			return fmt.Errorf("key %q has %d values, counted %d", key, values[key], n)
		}
	}
	return nil
}
