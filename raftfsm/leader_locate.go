package raftfsm

import (
	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Locate appends one Ref for each token to out: where the timer lies, if it is still at the delivery that the token is
// of. Else the Ref's Revision is 0.
func (f *FSM) Locate(tokens []Token, out []Ref) []Ref {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range tokens {
		k := &tokens[i]
		t := f.s.find(space(k.Namespace), k.ID)
		ref := Ref{}
		if t.pending && f.s.table.tokenRevision(&t.record) == k.Revision && t.record.attempt == k.Attempt {
			ref = Ref{Slot: t.slot, Revision: k.Revision, Accepted: t.record.accepted}
		}
		out = append(out, ref)
	}
	return out
}

// mayWait is FSM.MayWait.
func (l *leader) mayWait(lease int64, answers []*Command) bool {
	for _, answer := range answers {
		c := answer.GetComplete()
		if c == nil {
			return false
		}
		t := l.s.find(space(c.Namespace), c.Id)
		if t.pending && (l.s.table.profiles[t.record.profile].retry.Lease < lease || l.repeats(&t, c.Revision, c.Attempt)) {
			return false
		}
	}
	return true
}

// Key stands for the key of a timer; 0 is none.
type Key uint64

// KeyOf is that of a timer with the ID.
func KeyOf(id, key string) Key {
	switch {
	case key == "":
		return 0
	case key == hashTag(id):
		return Key(xxhash.Sum64String(key) | 3)
	}
	return Key(xxhash.Sum64String(key)&^1 | 2)
}

// IsTag says that the key is the timer's hash tag, so that no other shard has it.
func (k Key) IsTag() bool { return k&1 == 1 }

// Key is that of the timer in a slot.
func (f *FSM) Key(slot uint32) (key Key) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r := f.s.table.at(slot); r.where != 0 {
		c := f.s.table.body(&r)
		wire.EachField(c.extra, func(field, _ uint64, text []byte) {
			if field == 8 {
				key = KeyOf(c.id, wire.AsText(text))
			}
		})
	}
	return key
}
