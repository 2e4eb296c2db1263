package raftfsm

import (
	"iter"
	"math/bits"
	"unsafe"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

const (
	pageBits = 10
	pageSize = 1 << pageBits
	pageMask = pageSize - 1
)

// noSlot is no number of a slot.
const noSlot = ^uint32(0)

// place is where a blob lies: the number of its slab, which is not 0, and the offset in it.
type place uint64

func placeOf(slab uint32, offset int) place { return place(slab)<<32 | place(uint32(offset)) }

func (p place) slab() uint32 { return uint32(p >> 32) }
func (p place) offset() int  { return int(uint32(p)) }

// page is the places of the blobs in so many slots; 0 is a free slot.
type page [pageSize]place

// view is what is needed to read timers: of the table, or of a snapshot, which has slices of its own.
type view struct {
	// pages holds the records by slot; nil is a page of free slots.
	pages []*page
	// slabs holds the blobs by the number of their slab.
	slabs [][]byte
	// profiles holds what timers share; an entry is not written while a snapshot may look at it.
	profiles []profile
}

// where is the place of the blob in a slot, 0 if that is free.
func (v *view) where(slot uint32) place {
	n := slot >> pageBits
	if int(n) >= len(v.pages) || v.pages[n] == nil {
		return 0
	}
	return v.pages[n][slot&pageMask]
}

// at returns the record in a slot; its where is 0 if that is free.
func (v *view) at(slot uint32) (r record) {
	r.where = v.where(slot)
	if r.where != 0 {
		r.read(v.inner(r.where))
	}
	return r
}

// key is the key of the timer in a slot, which is not free.
func (v *view) key(slot uint32) (namespace string, id []byte) {
	in := v.inner(v.where(slot))
	return v.profiles[blobProfile(in)].namespace, blobID(in)
}

// each calls f for all records.
func (v *view) each(f func(r *record)) {
	var r record
	for _, p := range v.pages {
		if p == nil {
			continue
		}
		for _, r.where = range p {
			if r.where != 0 {
				r.read(v.inner(r.where))
				f(&r)
			}
		}
	}
}

// allSlots yields the slots that are not free.
func (v *view) allSlots() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for slot := range uint32(len(v.pages) * pageSize) {
			if v.where(slot) != 0 && !yield(slot) {
				return
			}
		}
	}
}

// slotOf is the slot that the blob of a record names.
func (v *view) slotOf(r *record) uint32 { return blobSlot(v.slabs[r.where.slab()][r.where.offset():]) }

// inner is what a blob holds behind its size.
func (v *view) inner(p place) []byte { return blobInner(v.slabs[p.slab()][p.offset():]) }

func (v *view) body(r *record) body { return bodyOf(v.inner(r.where)) }

// id and namespace are the key of a record.
func (v *view) id(r *record) []byte        { return blobID(v.inner(r.where)) }
func (v *view) namespace(r *record) string { return v.profiles[r.profile].namespace }

// hasSameRecord reports whether a slot has a record of an earlier view, at the same revision. The revision alone does
// not tell: the timers that an entry below level 1 has made share one, and any of them may come back from the store
// into the slot.
func (v *view) hasSameRecord(slot uint32, earlier *view, was *record) bool {
	r := v.at(slot)
	return r.where != 0 && r.revision == was.revision &&
		wire.AsText(v.id(&r)) == wire.AsText(earlier.id(was)) && v.namespace(&r) == earlier.namespace(was)
}

// prefetch loads the beginning of a blob: the ID and the record most likely end in its second cache line.
func (v *view) prefetch(p place) uint64 {
	b := v.slabs[p.slab()][p.offset():]
	return uint64(b[0]) + uint64(b[min(63, len(b)-1)])
}

// prefetchAll loads the whole of a blob of the usual size, for a caller that will change or copy it.
func (v *view) prefetchAll(p place) uint64 {
	b := v.slabs[p.slab()][p.offset():]
	last := len(b) - 1
	return uint64(b[0]) + uint64(b[min(64, last)]) + uint64(b[min(128, last)]) + uint64(b[min(192, last)])
}

// prefetchSlots brings the timers of some slots into the caches, with prefetch or prefetchAll: many misses together
// cost little more than one.
func (v *view) prefetchSlots(slots []uint32, prefetch func(*view, place) uint64) (sum uint64) {
	for _, slot := range slots {
		sum += uint64(v.where(slot))
	}
	for _, slot := range slots {
		if where := v.where(slot); where != 0 {
			sum += prefetch(v, where)
		}
	}
	return sum
}

// table keeps the timers in dense slots. Pages are copied before they are written if a snapshot may look at them, slabs
// are only added to, so a snapshot copies pointers, and any number of them may be alive. Guarded by FSM.mu.
type table struct {
	view
	heap  slabHeap
	index profileIndex
	infos []pageInfo
	// open is a stack of the pages that have a free slot, each once. spare is an empty page that no snapshot has seen.
	open  []uint32
	spare *page
	// generation counts the snapshots taken.
	generation uint64
	// alive is the number of snapshots that are not released; at 0 no page is shared.
	alive int
	// length is the number of slots ever used at once, used that of the slots in use.
	length uint32
	used   int
	// copied counts pages copied for the sake of a snapshot.
	copied uint64
}

type pageInfo struct {
	// slots has a bit for each slot that is in use, used is their number.
	slots [pageSize / 64]uint64
	used  uint32
	// generation is that at which the page was made or last owned; one below the present is shared with a snapshot.
	generation uint64
	// lately is the slot of the page that was freed last.
	lately uint32
}

func (p *pageInfo) has(i uint32) bool { return p.slots[i>>6]>>(i&63)&1 != 0 }

// next is the free slot that was freed last, else the lowest. There must be one.
func (p *pageInfo) next() uint32 {
	if !p.has(p.lately) {
		return p.lately
	}
	k := 0
	for p.slots[k] == 1<<64-1 {
		k++
	}
	return uint32(k<<6 + bits.TrailingZeros64(^p.slots[k]))
}

// alloc takes a free slot of the page that had its first one freed last: the one freed last in it, else the lowest. Its
// record must be set next.
func (t *table) alloc() uint32 {
	if len(t.open) == 0 {
		if len(t.pages) == 1<<(32-pageBits) {
			panic("raftfsm: the table is full")
		}
		t.open = append(t.open, uint32(len(t.pages)))
		t.pages, t.infos = append(t.pages, nil), append(t.infos, pageInfo{})
	}
	n := t.open[len(t.open)-1]
	info := &t.infos[n]
	if t.pages[n] == nil {
		t.pages[n] = t.spare
		t.spare = nil
		info.generation = t.generation
		if t.pages[n] == nil {
			t.pages[n] = new(page)
		}
	}
	i := info.next()
	info.slots[i>>6] |= 1 << (i & 63)
	info.used++
	if info.used == pageSize {
		t.open = t.open[:len(t.open)-1]
	}
	slot := n<<pageBits | i
	t.length = max(t.length, slot+1)
	t.used++
	return slot
}

// free gives a slot back, and its page if that was the last in it.
func (t *table) free(slot uint32) {
	n := slot >> pageBits
	*t.writable(slot) = 0
	info := &t.infos[n]
	if info.used == pageSize {
		t.open = append(t.open, n)
	}
	info.lately = slot & pageMask
	info.slots[info.lately>>6] &^= 1 << (info.lately & 63)
	info.used--
	t.used--
	if info.used == 0 {
		t.spare, t.pages[n] = t.pages[n], nil
	}
}

// writable returns the place of a slot to write to.
func (t *table) writable(slot uint32) *place {
	n := slot >> pageBits
	if info := &t.infos[n]; info.generation < t.generation {
		if t.alive > 0 {
			clone := *t.pages[n]
			t.pages[n] = &clone
			t.copied++
		}
		info.generation = t.generation
	}
	return &t.pages[n][slot&pageMask]
}

// set writes a timer into a slot that was taken; what was there is the caller's to give up.
func (t *table) set(slot uint32, r *record, c *body) {
	inner := c.inner(r)
	into, where := t.reserve(blobSize(inner))
	c.put(into, slot, r, inner)
	r.where = where
	*t.writable(slot) = where
}

// share returns the view as it is now; it stays so until release.
func (t *table) share() view {
	t.generation++
	t.alive++
	return view{append([]*page(nil), t.pages...), append([][]byte(nil), t.slabs...), t.profiles[:len(t.profiles):len(t.profiles)]}
}

func (t *table) release() { t.alive-- }

// count is the number of timers.
func (t *table) count() int { return t.used }

const (
	// minSlab and maxSlab bound the slabs that hold many blobs; a blob above ownSlab has one alone.
	minSlab = 4 << 10
	maxSlab = 64 << 10
	ownSlab = 8 << 10
	// compactBase and compactFactor bound what one entry compacts: so many bytes, and so many for each byte that died
	// in it.
	compactBase   = 4 << 10
	compactFactor = 4
)

// slabHeap is the slabs of a table. Bytes are written once: a blob goes behind the last in the head, and when it is
// dead its place is not used again. Once a quarter of all bytes is dead, the slab with most of them is the victim: what
// lives in it is written again, some with each entry, and the slab is given back. So a snapshot may share all slabs.
// Guarded by FSM.mu.
type slabHeap struct {
	// gone is, by slab, how many bytes belong to blobs that no record points to; what is written is the length in
	// view.slabs.
	gone []int32
	free []uint32
	// head takes what is written, victim is being compacted up to cursor; 0 is none.
	head, victim uint32
	cursor       int
	// used is all bytes that were written to present slabs, dead those of dead blobs, died those that died since the
	// last compact.
	used, dead, died int64
	// moved counts the bytes that were moved by compaction.
	moved uint64
}

// reserve returns the bytes of a new blob and its place.
func (t *table) reserve(size int) ([]byte, place) {
	s := &t.heap
	n := s.head
	switch {
	case size > ownSlab:
		n = t.addSlab(size)
	case n == 0 || len(t.slabs[n])+size > cap(t.slabs[n]):
		s.head = t.addSlab(max(t.slabSize(), size))
		if n != 0 {
			t.dropDead(n)
		}
		n = s.head
	}
	at := len(t.slabs[n])
	t.slabs[n] = t.slabs[n][:at+size]
	s.used += int64(size)
	return t.slabs[n][at : at+size : at+size], placeOf(n, at)
}

// slabSize is about an eighth of what is there.
func (t *table) slabSize() int {
	return min(max(minSlab, 1<<bits.Len64(uint64(t.heap.used)/8)), maxSlab)
}

func (t *table) addSlab(size int) uint32 {
	s := &t.heap
	bytes := make([]byte, 0, size)
	if last := len(s.free) - 1; last >= 0 {
		n := s.free[last]
		s.free = s.free[:last]
		t.slabs[n] = bytes
		return n
	}
	if len(t.slabs) == 0 {
		t.slabs, s.gone = append(t.slabs, nil), append(s.gone, 0)
	}
	t.slabs, s.gone = append(t.slabs, bytes), append(s.gone, 0)
	return uint32(len(t.slabs) - 1)
}

// freeBlob gives a blob up.
func (t *table) freeBlob(p place) {
	s, n := &t.heap, p.slab()
	size := blobSize(len(t.inner(p)))
	s.dead += int64(size)
	s.died += int64(size)
	s.gone[n] += int32(size)
	t.dropDead(n)
}

// dropDead gives a slab back to the heap if nothing lives in it and nothing more is written there.
func (t *table) dropDead(n uint32) {
	s, size := &t.heap, len(t.slabs[n])
	if n == s.head || int(s.gone[n]) < size {
		return
	}
	if n == s.victim {
		s.victim = 0
	}
	s.used -= int64(size)
	s.dead -= int64(size)
	s.gone[n], t.slabs[n] = 0, nil
	s.free = append(s.free, n)
}

// compact moves some blobs together if too much is dead. No place that was read before is good afterwards.
func (t *table) compact() {
	s := &t.heap
	budget := compactBase + compactFactor*s.died
	s.died = 0
	for budget > 0 {
		if s.victim == 0 && !t.chooseVictim() {
			return
		}
		victim := s.victim
		from := placeOf(victim, s.cursor)
		size := blobSize(len(t.inner(from)))
		s.cursor += size
		budget -= int64(size)
		slot := blobSlot(t.slabs[victim][from.offset():])
		if t.where(slot) == from {
			into, to := t.reserve(size)
			copy(into, t.slabs[victim][from.offset():])
			before := t.copied
			*t.writable(slot) = to
			budget -= int64(t.copied-before) * int64(unsafe.Sizeof(page{}))
			t.freeBlob(from)
			s.died -= int64(size)
			s.moved += uint64(size)
		}
	}
}

// chooseVictim picks the slab to compact next. It returns false if too little is dead to be worth it.
func (t *table) chooseVictim() bool {
	s := &t.heap
	if s.dead*4 < s.used || s.dead < maxSlab {
		return false
	}
	most := float64(0)
	for n, gone := range s.gone {
		if part := float64(gone) / float64(len(t.slabs[n])); part > most && uint32(n) != s.head {
			most = part
			s.victim = uint32(n)
			s.cursor = 0
		}
	}
	return most > 0
}
