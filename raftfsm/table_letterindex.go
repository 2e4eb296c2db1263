package raftfsm

import (
	"cmp"
	"strings"
)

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
	return c.more().GetDead().GetId()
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
