package raftfsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// order is the pending timers by (namespace, ID): leaves of slots, and a sorted list of the keys at which they begin.
// Keys are the namespace, a zero byte and the ID, which sorts as the two do, since neither holds a zero byte.
//
// It is written far more often than it is read. So a timer is put behind the last in its leaf and leaves a hole when it
// goes, and a leaf is sorted when it is read. To find a leaf is a dozen cache misses if other work was done since the
// last time: so timers that come wait until there are many, or until somebody reads. One that goes while it waits was
// never in a leaf. Guarded by FSM.mu.
type order struct {
	table *table
	// keys[i] is not above the keys in leaf order[i], and above those in the leaf before; the first is empty. All
	// others begin with prefix, and heads are the bytes behind it.
	keys   []string
	order  []uint32
	prefix string
	heads  []uint64
	// leaves are by their number, which is not 0; free are the numbers without one.
	leaves []*orderLeaf
	free   []uint32
	// places are, by slot, the leaf of a timer and its place there, or orderWaits.
	places []*[pageSize]uint32
	// young are the slots of timers that came. Some are free again, or here twice.
	young []uint32
	// late is how many slots, from 0 on, may hold timers that wait besides: those of a snapshot enter in steps.
	late uint32
	// key and other are buffers.
	key, other []byte
	// prefetched keeps what is loaded together from being optimized away.
	prefetched uint64
}

// orderLeaf has some slots, and noSlot in place of those that went. Guarded by FSM.mu.
type orderLeaf struct {
	n, live uint16
	sorted  bool
	slots   [orderFan]uint32
}

const (
	// orderFan makes a leaf 2 KiB; a place in it has orderBits.
	orderFan  = 510
	orderBits = 9
	// A leaf with orderThin timers, or fewer, is joined with a neighbour if both together have at most orderJoin.
	orderThin = 128
	orderJoin = orderFan * 3 / 4
	// orderWaits is the place of a timer that waits, maxYoung how many wait at most, orderGroup how many are loaded
	// together.
	orderWaits = 1
	maxYoung   = 1024
	orderGroup = 64
)

func newOrder(t *table) order {
	return order{table: t, keys: []string{""}, order: []uint32{1}, heads: []uint64{0}, leaves: []*orderLeaf{nil, {}}}
}

// slotKey writes the key of a slot over b.
func (o *order) slotKey(b []byte, slot uint32) []byte {
	namespace, id := o.table.key(slot)
	return append(append(append(b[:0], namespace...), 0), id...)
}

// keyOf is the key of a slot, good until the next call.
func (o *order) keyOf(slot uint32) []byte {
	o.other = o.slotKey(o.other, slot)
	return o.other
}

func (o *order) place(slot uint32) *uint32 {
	n := int(slot >> pageBits)
	for n >= len(o.places) {
		o.places = append(o.places, nil)
	}
	if o.places[n] == nil {
		o.places[n] = new([pageSize]uint32)
	}
	return &o.places[n][slot&pageMask]
}

// put adds a timer that is not there; its record lies in the slot.
func (o *order) put(slot uint32) {
	*o.place(slot) = orderWaits
	o.young = append(o.young, slot)
	if len(o.young) >= maxYoung {
		o.step()
	}
}

// await has all timers in the slots below end wait, as far as they are not there.
func (o *order) await(end uint32) {
	for ; o.late < end; o.late++ {
		*o.place(o.late) = orderWaits
	}
}

// step lets those enter that came lately, and some of a snapshot. It reports whether more wait.
func (o *order) step() bool {
	for end := o.late - min(o.late, maxYoung); o.late > end; {
		o.late--
		if *o.place(o.late) == orderWaits {
			o.young = append(o.young, o.late)
		}
	}
	o.enterYoung()
	return o.late > 0
}

// remove takes a timer out.
func (o *order) remove(slot uint32) {
	at := o.place(slot)
	place := *at
	*at = 0
	if place == orderWaits {
		return
	}
	l := o.leaves[place>>orderBits]
	l.slots[place&(1<<orderBits-1)] = noSlot
	l.live--
	if l.live <= orderThin && l.live%(orderThin/4) == 0 {
		o.thin(place >> orderBits)
	}
}

// enter puts all timers that wait into their leaves.
func (o *order) enter() {
	for o.step() {
	}
}

func (o *order) enterYoung() {
	for group := range slices.Chunk(o.young, orderGroup) {
		o.prefetched = o.table.prefetchSlots(group, (*view).prefetch)
		var leaves [orderGroup]uint32
		count, sum := len(o.order), uint64(0)
		for i, slot := range group {
			if *o.place(slot) == orderWaits {
				leaves[i] = o.order[o.find(o.keyOf(slot))]
			}
		}
		for _, leaf := range leaves {
			if l := o.leaves[leaf]; l != nil {
				sum += uint64(l.slots[min(l.n, orderFan-1)])
			}
		}
		o.prefetched = sum
		for i, slot := range group {
			switch {
			case *o.place(slot) != orderWaits:
			case o.leaves[leaves[i]].n < orderFan && len(o.order) == count:
				o.push(leaves[i], slot)
			default:
				o.add(slot)
			}
		}
	}
	o.young = o.young[:0]
}

// find is where the leaf of a key is in the order.
func (o *order) find(k []byte) int {
	rest, ok := strings.CutPrefix(wire.AsText(k), o.prefix)
	if !ok {
		i, _ := slices.BinarySearch(o.keys, wire.AsText(k)) // it is in none of them
		return i - 1
	}
	head := orderHead(rest)
	low := 1
	high := len(o.keys)
	for low < high {
		if mid := (low + high) / 2; o.heads[mid] < head || o.heads[mid] == head && o.keys[mid] <= string(k) {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low - 1
}

// orderHead is the first bytes of a text.
func orderHead[T string | []byte](text T) uint64 {
	var b [8]byte
	copy(b[:], text)
	return binary.BigEndian.Uint64(b[:])
}

// add puts a timer into its leaf, which may be full.
func (o *order) add(slot uint32) {
	o.key = o.slotKey(o.key, slot)
	i := o.find(o.key)
	if o.leaves[o.order[i]].n == orderFan {
		o.makeSpace(i, o.key)
		i = o.find(o.key)
	}
	o.push(o.order[i], slot)
}

// push puts a timer behind the last of a leaf that has room.
func (o *order) push(leaf, slot uint32) {
	l := o.leaves[leaf]
	l.slots[l.n] = slot
	*o.place(slot) = leaf<<orderBits | uint32(l.n)
	l.n++
	l.live++
	l.sorted = false
}

// makeSpace closes the holes of a leaf, or splits it if there are few, for a key to come.
func (o *order) makeSpace(i int, k []byte) {
	leaf := o.order[i]
	l := o.leaves[leaf]
	o.closeHoles(leaf)
	if l.live <= orderFan*7/8 {
		return
	}
	all := l.slots
	slots := all[:l.n]
	isAbove := func(slot uint32) bool { return bytes.Compare(o.keyOf(slot), k) > 0 }
	if slices.ContainsFunc(slots, isAbove) {
		k = o.middle(slots)
	} // else what comes at the end is most likely followed by more: leave the left leaf full
	right := o.insert(i+1, string(k))
	l.n, l.live = 0, 0
	o.prefetched = o.table.prefetchSlots(slots, (*view).prefetch)
	for _, slot := range slots {
		if bytes.Compare(o.keyOf(slot), k) < 0 {
			o.push(leaf, slot)
		} else {
			o.push(right, slot)
		}
	}
}

// middle is about the median of the keys of slots, and not the least.
func (o *order) middle(slots []uint32) []byte {
	var some [][]byte
	for i := 0; i < len(slots); i += orderFan / 16 {
		some = append(some, o.slotKey(nil, slots[i]))
	}
	slices.SortFunc(some, bytes.Compare)
	return some[len(some)/2]
}

// insert puts an empty leaf into the order.
func (o *order) insert(i int, key string) uint32 {
	leaf := uint32(len(o.leaves))
	if last := len(o.free) - 1; last >= 0 {
		leaf, o.free = o.free[last], o.free[:last]
	} else {
		o.leaves = append(o.leaves, nil)
	}
	o.leaves[leaf] = &orderLeaf{}
	o.keys = slices.Insert(o.keys, i, key)
	o.order = slices.Insert(o.order, i, leaf)
	o.heads = slices.Insert(o.heads, i, 0)
	if len(o.keys) == 2 {
		o.prefix = key
	}
	if length := shared(o.prefix, key); length < len(o.prefix) {
		o.prefix = key[:length]
		for i, key := range o.keys[1:] {
			o.heads[i+1] = orderHead(key[length:])
		}
	}
	o.heads[i] = orderHead(key[len(o.prefix):])
	return leaf
}

func shared[T string | []byte](a, b T) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// move puts timers of another leaf into one.
func (o *order) move(to uint32, slots []uint32) {
	for _, slot := range slots {
		if slot != noSlot {
			o.push(to, slot)
		}
	}
}

func (o *order) closeHoles(leaf uint32) {
	l := o.leaves[leaf]
	slots, sorted := l.slots[:l.n], l.sorted
	l.n, l.live = 0, 0
	o.move(leaf, slots)
	l.sorted = sorted
}

// thin joins a leaf that has few timers with a neighbour.
func (o *order) thin(leaf uint32) {
	at := slices.Index(o.order, leaf)
	for left := max(0, at-1); left <= at && left+1 < len(o.order); left++ {
		a, b := o.leaves[o.order[left]], o.leaves[o.order[left+1]]
		if a.live+b.live <= orderJoin || a.live == 0 || b.live == 0 {
			o.closeHoles(o.order[left])
			o.move(o.order[left], b.slots[:b.n])
			gone := o.order[left+1]
			o.leaves[gone], o.free = nil, append(o.free, gone)
			o.keys = slices.Delete(o.keys, left+1, left+2)
			o.order = slices.Delete(o.order, left+1, left+2)
			o.heads = slices.Delete(o.heads, left+1, left+2)
			break
		}
	}
	for n := range o.places {
		if o.table.pages[n] == nil {
			o.places[n] = nil
		}
	}
}

// sort orders a leaf by its keys, without holes. Most keys differ in the bytes behind those that all share.
func (o *order) sort(leaf uint32) []uint32 {
	l := o.leaves[leaf]
	if l.live < l.n {
		o.closeHoles(leaf)
	}
	slots := l.slots[:l.n]
	if l.sorted || l.n == 0 {
		return slots
	}
	o.prefetched = o.table.prefetchSlots(slots, (*view).prefetch)
	type headed struct {
		head uint64
		slot uint32
	}
	var heads [orderFan]headed
	first := o.slotKey(nil, slots[0])
	length := len(first)
	for _, slot := range slots {
		length = min(length, shared(first, o.keyOf(slot)))
	}
	for i, slot := range slots {
		heads[i] = headed{orderHead(o.keyOf(slot)[length:]), slot}
	}
	slices.SortFunc(heads[:l.n], func(a, b headed) int {
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		return o.compare(a.slot, b.slot)
	})
	for i := range slots {
		slots[i] = heads[i].slot
		*o.place(slots[i]) = leaf<<orderBits | uint32(i)
	}
	l.sorted = true
	return slots
}

// compare compares the keys of two slots.
func (o *order) compare(a, b uint32) int {
	x, xID := o.table.key(a)
	y, yID := o.table.key(b)
	return cmp.Or(strings.Compare(x, y), bytes.Compare(xID, yID))
}

// from calls f for the slots from (namespace, id) on, in order, until it returns false. f changes nothing.
func (o *order) from(namespace, id string, f func(slot uint32) bool) {
	o.enter()
	k := []byte(namespace + "\x00" + id)
	for i, first := o.find(k), true; i < len(o.order); i, first = i+1, false {
		slots := o.sort(o.order[i])
		if first {
			at, _ := slices.BinarySearchFunc(slots, k, func(slot uint32, k []byte) int {
				return bytes.Compare(o.keyOf(slot), k)
			})
			slots = slots[at:]
		}
		for group := range slices.Chunk(slots, orderGroup) {
			o.prefetched = o.table.prefetchSlots(group, (*view).prefetchAll)
			for _, slot := range group {
				if !f(slot) {
					return
				}
			}
		}
	}
}
