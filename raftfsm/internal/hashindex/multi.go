package hashindex

import (
	"iter"
	"maps"
	"math/bits"
)

// Multi keeps any number of slots under a hash. Keys come in two shapes. One that only a single timer has (order=123)
// takes a cell of an Index, about 13 bytes. An Index is slow for a key that millions share (plan=pro), so only the first
// few slots of a hash get cells. The others are bits in a set. The zero value is empty.
type Multi struct {
	few  Index
	many map[uint64]*SlotSet
}

// cellsPerHash is how many slots with the same hash get a cell.
const cellsPerHash = 4

// Add puts a slot under a hash.
func (x *Multi) Add(hash uint64, slot uint32) {
	set := x.many[hash]
	if set == nil && x.cells(hash) < cellsPerHash {
		x.few.Put(hash, slot)
		return
	}
	if set == nil {
		set = &SlotSet{words: map[uint32]uint64{}}
		if x.many == nil {
			x.many = map[uint64]*SlotSet{}
		}
		x.many[hash] = set
	}
	set.words[slot/64] |= 1 << (slot % 64)
	set.size++
}

// Remove takes a slot out that is under the hash.
func (x *Multi) Remove(hash uint64, slot uint32) {
	set := x.many[hash]
	if !set.Has(slot) {
		x.few.Remove(hash, slot)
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

func (x *Multi) cells(hash uint64) (n int) {
	for range x.Candidates(hash) {
		n++
	}
	return n
}

// Candidates yields the slots that have a cell. A cell has only a part of the hash, so some may be under another hash, or
// come twice.
func (x *Multi) Candidates(hash uint64) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for slot, at, ok := x.few.First(hash); ok && yield(slot); {
			slot, at, ok = x.few.Next(hash, at)
		}
	}
}

// Set returns the other slots of a hash; nil if there are none. It is good until the next change.
func (x *Multi) Set(hash uint64) *SlotSet { return x.many[hash] }

// Len counts the slots of all hashes.
func (x *Multi) Len() int {
	n := x.few.size
	for _, set := range x.many {
		n += set.size
	}
	return n
}

// SlotSet has a bit for each of its slots, in words of 64.
type SlotSet struct {
	words map[uint32]uint64
	size  int
}

// Has reports whether a slot is in the set, which may be nil.
func (s *SlotSet) Has(slot uint32) bool {
	return s != nil && s.words[slot/64]>>(slot%64)&1 != 0
}

// Len is the number of slots.
func (s *SlotSet) Len() int { return s.size }

// Clone returns a copy that later changes leave alone.
func (s *SlotSet) Clone() *SlotSet {
	return &SlotSet{words: maps.Clone(s.words), size: s.size}
}

// AppendTo appends the slots, in no order.
func (s *SlotSet) AppendTo(slots []uint32) []uint32 {
	for n, word := range s.words {
		for ; word != 0; word &= word - 1 {
			slots = append(slots, n*64+uint32(bits.TrailingZeros64(word)))
		}
	}
	return slots
}
