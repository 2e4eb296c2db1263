package hashindex

import "iter"

// Lists keeps a list of slots under each hash. It holds no pointers, and costs about 50 bytes for each slot. A slot is
// in one list at most. The zero value is empty.
type Lists struct {
	// first is the slot at the head of each list.
	first map[uint64]uint32
	// links are the neighbours of each slot.
	links map[uint32]neighbours
}

// endOfList is the neighbour of the first and the last slot of a list.
const endOfList = ^uint32(0)

type neighbours struct{ previous, next uint32 }

// Add puts a slot at the head of a list.
func (x *Lists) Add(hash uint64, slot uint32) {
	if x.first == nil {
		x.first, x.links = map[uint64]uint32{}, map[uint32]neighbours{}
	}
	next := x.head(hash)
	if next != endOfList {
		x.links[next] = neighbours{previous: slot, next: x.links[next].next}
	}
	x.first[hash] = slot
	x.links[slot] = neighbours{previous: endOfList, next: next}
}

// Remove takes a slot out of the list that has it.
func (x *Lists) Remove(hash uint64, slot uint32) {
	gone := x.links[slot]
	delete(x.links, slot)
	if gone.next != endOfList {
		x.links[gone.next] = neighbours{previous: gone.previous, next: x.links[gone.next].next}
	}
	switch {
	case gone.previous != endOfList:
		x.links[gone.previous] = neighbours{previous: x.links[gone.previous].previous, next: gone.next}
	case gone.next != endOfList:
		x.first[hash] = gone.next
	default:
		delete(x.first, hash)
	}
	if len(x.links) == 0 {
		*x = Lists{} // maps do not shrink
	}
}

// All yields the slots of a list, the last that was added first.
func (x *Lists) All(hash uint64) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for slot := x.head(hash); slot != endOfList && yield(slot); {
			slot = x.links[slot].next
		}
	}
}

// Len counts the slots of all lists.
func (x *Lists) Len() int { return len(x.links) }

func (x *Lists) head(hash uint64) uint32 {
	if slot, ok := x.first[hash]; ok {
		return slot
	}
	return endOfList
}
