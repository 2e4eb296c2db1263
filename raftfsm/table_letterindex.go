package raftfsm

import (
	"cmp"
	"strings"
)

// A dead letter is stored under a key of its own, because one timer ID can have many letters. Get must still find it by
// that ID, and a Get of an unknown ID must not scan all letters. letterIndex therefore links the letters of each ID
// into a list. It follows from the table, so no snapshot has it, and it holds no pointers. It costs about 50 bytes for
// each letter.
type letterIndex struct {
	// first is the slot at the head of a list, by the hash of the letters' namespace and timer ID.
	first map[uint64]uint32
	// links are the neighbours of each letter, by its slot; noSlot ends a list.
	links map[uint32]letterLinks
}

type letterLinks struct{ previous, next uint32 }

func (x *letterIndex) add(hash uint64, slot uint32) {
	if x.first == nil {
		x.first, x.links = map[uint64]uint32{}, map[uint32]letterLinks{}
	}
	next := x.head(hash)
	if next != noSlot {
		x.links[next] = letterLinks{previous: slot, next: x.links[next].next}
	}
	x.first[hash] = slot
	x.links[slot] = letterLinks{previous: noSlot, next: next}
}

func (x *letterIndex) remove(hash uint64, slot uint32) {
	gone := x.links[slot]
	delete(x.links, slot)
	if gone.next != noSlot {
		x.links[gone.next] = letterLinks{previous: gone.previous, next: x.links[gone.next].next}
	}
	switch {
	case gone.previous != noSlot:
		x.links[gone.previous] = letterLinks{previous: x.links[gone.previous].previous, next: gone.next}
	case gone.next != noSlot:
		x.first[hash] = gone.next
	default:
		delete(x.first, hash)
	}
	if len(x.links) == 0 {
		*x = letterIndex{} // maps do not shrink
	}
}

func (x *letterIndex) head(hash uint64) uint32 {
	if slot, ok := x.first[hash]; ok {
		return slot
	}
	return noSlot
}

// indexLetter counts a dead letter into the index or, if n is -1, out of it.
func (s *state) indexLetter(r *record, n int) {
	hash := s.hash(s.table.namespace(r), s.table.timerOfLetter(r))
	slot := s.table.slotOf(r)
	if n > 0 {
		s.letters.add(hash, slot)
	} else {
		s.letters.remove(hash, slot)
	}
}

// timerOfLetter is the ID of the timer that a dead letter comes from.
func (v *view) timerOfLetter(r *record) string {
	c := v.body(r)
	return c.more().GetDead().GetId()
}

// newestLetter is the dead letter of a timer ID that died last; nil if there is none. It looks only at the letters of
// that ID.
func (s *state) newestLetter(namespace, id string) *Record {
	namespace = deadLetterNamespace(namespace)
	var newest record
	for slot := s.letters.head(s.hash(namespace, id)); slot != noSlot; slot = s.letters.links[slot].next {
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

// deadStatus is what Get answers for a timer of which only a dead letter is left. It has the same form as the answer
// within the retention.
func (rd *reader) deadStatus(namespace, id string) (Status, bool) {
	r := rd.s.newestLetter(namespace, id)
	if r == nil {
		return Status{}, false
	}
	r.Namespace, r.ID = strings.Clone(namespace), strings.Clone(id)
	r.Payload, r.ContentType, r.Headers, r.Labels = nil, "", nil, nil
	status := Status{Record: r, State: Dead, FinishedAt: r.Extra.Dead.AtMs, Epochs: rd.s.epochs}
	if failures := r.Extra.Failures; len(failures) > 0 {
		last := failures[len(failures)-1]
		status.DispatchedAt, status.DispatchEpoch = last.HandedMs, last.Epoch
	}
	return status, true
}
