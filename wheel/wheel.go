package wheel

import (
	"iter"
	"math"
	"math/bits"
	"slices"
)

// Tick is a Unix time in milliseconds.
type Tick int64

// MaxTick is the last tick that a Wheel tells apart (in the year 10889); later ones are taken for it.
const MaxTick Tick = 1<<(levels*levelBits) - 1

// Due is a timer that has come due.
type Due struct {
	When Tick
	ID   uint32
}

const (
	levels     = 6
	levelBits  = 8
	levelSlots = 1 << levelBits

	// chunkLen is how many elements lie together, in 4 KiB: the garbage collector has one thing to look at for all of them.
	chunkLen = 256
	chunkMin = 8
	// workMax is how many elements one Advance handles, more or less, which bounds how long it takes.
	workMax = 8192
	// staleMax is how many stale elements are put up with, besides as many as there are timers.
	staleMax = 1024
)

// element stands for a timer in a slot. It is stale if the timer has another stamp by now.
type element struct {
	when      Tick
	id, stamp uint32
}

// slot holds elements in the order in which they came: full chunks, then the one that is being filled.
type slot struct {
	full [][]element
	last []element
}

// Wheel holds timers by their due tick. Their IDs are the caller's, who counts them from 0: the wheel has four bytes for each up
// to the highest. The zero Wheel has time 0.
type Wheel struct {
	// now is the tick that time has come to: what was due before has left.
	now Tick
	// moving is the level of which the slot that holds now is still being moved to those below, 0 if none is.
	moving int
	slots  [levels][levelSlots]slot
	bits   [levels][levelSlots / 64]uint64

	// stamps has one for each timer. It is odd while the timer is armed, and grows with each change. It comes round after 2^32: by then
	// the sweep has long dropped what had the same.
	stamps []uint32
	// armed counts the timers, elements those in slots, stale ones too.
	armed, elements int
	// sweepSlot and sweepChunk are where the search for stale elements goes on.
	sweepSlot, sweepChunk int
}

// New makes an empty wheel at a tick. To have overdue timers in order, too, begin before them.
func New(now Tick) *Wheel { return &Wheel{now: min(max(now, 0), MaxTick)} }

// Now is the tick that time has come to.
func (w *Wheel) Now() Tick { return w.now }

// Len is the number of timers.
func (w *Wheel) Len() int { return w.armed }

// Armed reports whether the wheel holds a timer.
func (w *Wheel) Armed(id uint32) bool { return int(id) < len(w.stamps) && w.stamps[id]&1 == 1 }

// All gives all timers, by ID.
func (w *Wheel) All() iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for id, stamp := range w.stamps {
			if stamp&1 == 1 && !yield(uint32(id)) {
				return
			}
		}
	}
}

// Arm makes a timer due at a tick; one that is armed is moved there.
func (w *Wheel) Arm(id uint32, when Tick) {
	for int(id) >= len(w.stamps) {
		w.stamps = append(w.stamps, 0)
	}
	if w.stamps[id]&1 == 1 {
		w.stamps[id]++
	} else {
		w.armed++
	}
	w.stamps[id]++
	w.elements++
	w.place(element{min(when, MaxTick), id, w.stamps[id]})
	w.sweep()
}

// Disarm takes a timer out, if the wheel holds it.
func (w *Wheel) Disarm(id uint32) {
	if w.Armed(id) {
		w.stamps[id]++
		w.armed--
		w.sweep()
	}
}

// place puts an element where it belongs. Seen as numbers of levels digits, its tick and now differ in one digit first, counted
// from the highest: that is its level. So a slot holds what is in the same block of time, and all of a level comes before what is
// on those above. While a slot is being moved down, what belongs to its block goes there, too: it must not overtake the rest.
func (w *Wheel) place(el element) {
	when := max(el.when, w.now) // what is overdue is due now
	l := max((bits.Len64(uint64(when^w.now))-1)/levelBits, w.moving)
	pos := digit(when, l)
	s := &w.slots[l][pos]
	switch {
	case len(s.last) == chunkLen:
		s.full, s.last = append(s.full, s.last), make([]element, 0, chunkLen)
	case cap(s.last) == 0:
		s.last = make([]element, 0, chunkMin)
	}
	s.last = append(s.last, el)
	w.bits[l][pos/64] |= 1 << (pos % 64)
}

func digit(t Tick, level int) int { return int(t>>(levelBits*level)) & (levelSlots - 1) }

// Advance brings time to now and fills due with timers that are due, which leave the wheel. more says that there is more to do for
// this now: due was too short, or the work of one call was up (n may then be 0); do what else is urgent and call again.
func (w *Wheel) Advance(now Tick, due []Due) (n int, more bool) {
	now = max(w.now, min(now, MaxTick))
	for work := workMax; ; {
		if w.moving > 0 && !w.moveDown(&work) {
			return n, true
		}
		if !w.take(due, &n, &work) {
			return n, true
		}
		next, level := w.next()
		if next > now {
			w.now = now
			return n, false
		}
		w.now, w.moving = next, level
	}
}

// Next is the next tick at which Advance has work: that of the first timer or, while that is far, a tick before it. It is not ok if
// there is no timer.
func (w *Wheel) Next() (Tick, bool) {
	if w.moving > 0 || !w.slots[0][digit(w.now, 0)].empty() {
		return w.now, w.armed > 0
	}
	next, _ := w.next()
	return next, w.armed > 0
}

// next is the beginning of the first slot behind now, and its level.
func (w *Wheel) next() (Tick, int) {
	for l := range levels {
		pos := digit(w.now, l)
		word := w.bits[l][pos/64] &^ (2<<(pos%64) - 1)
		for k := pos / 64; ; word = w.bits[l][k] {
			if word != 0 {
				shift := levelBits * l
				return (w.now>>shift&^(levelSlots-1) | Tick(k*64+bits.TrailingZeros64(word))) << shift, l
			}
			if k++; k == len(w.bits[l]) {
				break
			}
		}
	}
	return math.MaxInt64, 0
}

// moveDown moves what is in the slot of the block that has begun to the levels below. It reports whether it is done.
func (w *Wheel) moveDown(work *int) bool {
	l := w.moving
	pos := digit(w.now, l)
	for s := &w.slots[l][pos]; !s.empty(); {
		if *work <= 0 {
			w.moving = l
			return false
		}
		w.moving = 0
		chunk := *s.first()
		for _, el := range chunk {
			if w.stale(el) {
				w.elements--
			} else {
				w.place(el)
			}
		}
		*work -= len(chunk)
		w.drop(l, pos, len(chunk))
	}
	w.moving = 0
	return true
}

// take gives out what is due now. It reports whether that was all.
func (w *Wheel) take(due []Due, n, work *int) bool {
	pos := digit(w.now, 0)
	for s := &w.slots[0][pos]; !s.empty(); {
		used := 0
		for _, el := range *s.first() {
			if !w.stale(el) {
				if *n == len(due) {
					break
				}
				due[*n] = Due{el.when, el.id}
				*n++
				w.stamps[el.id]++
				w.armed--
			}
			used++
		}
		w.elements -= used
		*work -= used
		w.drop(0, pos, used)
		if !s.empty() && (*n == len(due) || *work <= 0) {
			return false
		}
	}
	return true
}

func (w *Wheel) stale(el element) bool { return w.stamps[el.id] != el.stamp }

func (s *slot) empty() bool { return len(s.full) == 0 && len(s.last) == 0 }

// first is the chunk that is the first to leave.
func (s *slot) first() *[]element {
	if len(s.full) > 0 {
		return &s.full[0]
	}
	return &s.last
}

// drop takes elements out of the first chunk of a slot.
func (w *Wheel) drop(l, pos, n int) {
	s := &w.slots[l][pos]
	chunk := s.first()
	switch {
	case n < len(*chunk):
		*chunk = (*chunk)[n:]
	case len(s.full) > 0:
		s.full[0] = nil
		s.full = s.full[1:]
	default:
		s.last = s.last[:0]
	}
	w.emptied(l, pos)
}

// emptied notes that a slot may hold nothing any more. A small chunk is kept for what comes next.
func (w *Wheel) emptied(l, pos int) {
	s := &w.slots[l][pos]
	if !s.empty() {
		return
	}
	w.bits[l][pos/64] &^= 1 << (pos % 64)
	if s.full = nil; cap(s.last) > chunkMin {
		s.last = nil
	}
}

// sweep drops the stale elements of one more chunk while they outnumber the timers, so that what was moved or taken out long before
// it was due does not pile up.
func (w *Wheel) sweep() {
	for swept := 0; swept == 0 && w.elements > 2*w.armed+staleMax; {
		l, pos, k := w.sweepSlot/levelSlots, w.sweepSlot%levelSlots, w.sweepChunk
		s := &w.slots[l][pos]
		if s.empty() || k > len(s.full) {
			w.sweepSlot, w.sweepChunk = (w.sweepSlot+1)%(levels*levelSlots), 0
			continue
		}
		chunk, isLast := &s.last, k == len(s.full)
		if !isLast {
			chunk = &s.full[k]
		}
		swept = len(*chunk)
		*chunk = slices.DeleteFunc(*chunk, w.stale)
		w.elements -= swept - len(*chunk)
		switch {
		case isLast:
		case len(*chunk) == 0:
			s.full = slices.Delete(s.full, k, k+1)
			k--
		default:
			*chunk = slices.Clone(*chunk) // gives the rest of its memory back
		}
		w.sweepChunk = k + 1
		w.emptied(l, pos)
	}
}
