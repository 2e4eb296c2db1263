// Package recent keeps the last so many items of a numbered series, as bytes. A shard remembers its finished timers and
// the answers to writes in such lists. A list is not safe for concurrent use, but a copy from Share may be read beside it.
package recent

import "slices"

// List keeps items by their sequence, oldest first, without pointers in what grows. An item that is dropped before its
// turn leaves a gap, which counts towards the limit: so the list is that of the last limit items, on every replica.
type List struct {
	chunks []chunk
	// first and last are the sequences of the oldest that is live and of the last ever; first is last+1 if there is
	// none.
	first, last uint64
	live        int
	limit       uint64
}

// ChunkSize is how many items are allocated together: so many that the collector has few chunks to look at.
const (
	chunkBits = 9
	ChunkSize = 1 << chunkBits
	chunkMask = ChunkSize - 1
)

// chunk holds ChunkSize sequences. What is written in ends and items is never changed, so a snapshot shares it;
// gaps, which change, are copied with the chunk.
type chunk struct {
	// ends says where each item ends; it begins where the one before ends.
	ends  *[ChunkSize]uint32
	items []byte
	gaps  [ChunkSize / 64]uint64
}

// NewList returns an empty list whose first sequence is 1.
func NewList(limit int) List { return List{first: 1, limit: uint64(limit)} }

// Len counts the items that are not dropped.
func (l *List) Len() int { return l.live }

// First is the sequence of the oldest item; Last()+1 if there is none.
func (l *List) First() uint64 { return l.first }

// Last is the last sequence that was given.
func (l *List) Last() uint64 { return l.last }

// Limit is how many sequences, gaps included, the list is to keep.
func (l *List) Limit() uint64 { return l.limit }

func (l *List) chunkOf(seq uint64) (*chunk, uint64) {
	return &l.chunks[seq>>chunkBits-l.first>>chunkBits], seq & chunkMask
}

// IsGap reports whether the item of a sequence from First to Last was dropped.
func (l *List) IsGap(seq uint64) bool {
	c, i := l.chunkOf(seq)
	return c.gaps[i>>6]>>(i&63)&1 != 0
}

// At is the item of a sequence from First to Last. Its bytes never change.
func (l *List) At(seq uint64) []byte {
	c, i := l.chunkOf(seq)
	if i == 0 {
		return c.items[:c.ends[0]]
	}
	return c.items[c.ends[i-1]:c.ends[i]]
}

// Sequence is the sequence of an item, of which an index has kept the lowest 32 bits.
func (l *List) Sequence(ref uint32) uint64 { return l.first + uint64(ref-uint32(l.first)) }

// Push gives the next sequence to an item.
func (l *List) Push(item []byte) uint64 {
	l.last++
	if l.live == 0 {
		l.chunks, l.first = nil, l.last
	}
	if int(l.last>>chunkBits-l.first>>chunkBits) == len(l.chunks) {
		capacity := 0
		if n := len(l.chunks); n > 0 {
			capacity = len(l.chunks[n-1].items) * 17 / 16 // about what this one will need
		}
		l.chunks = append(l.chunks, chunk{ends: new([ChunkSize]uint32), items: make([]byte, 0, capacity)})
	}
	c, i := l.chunkOf(l.last)
	c.items = append(c.items, item...)
	c.ends[i] = uint32(len(c.items))
	l.live++
	return l.last
}

// Skip marks the sequences up to and without seq as gaps (while a snapshot is read).
func (l *List) Skip(seq uint64) {
	if l.live == 0 {
		l.chunks = nil
		l.first = seq
		l.last = seq - 1
	}
	for l.last+1 < seq {
		l.Drop(l.Push(nil))
	}
}

// Drop makes a gap of a live sequence, and moves first over gaps.
func (l *List) Drop(seq uint64) {
	c, i := l.chunkOf(seq)
	c.gaps[i>>6] |= 1 << (i & 63)
	l.live--
	if l.live == 0 {
		l.chunks, l.first = nil, l.last+1
		return
	}
	for l.IsGap(l.first) {
		l.first++
		if l.first&chunkMask == 0 {
			l.chunks[0] = chunk{}
			l.chunks = l.chunks[1:]
		}
	}
}

// Over reports whether the oldest is beyond the limit.
func (l *List) Over() bool { return l.live > 0 && l.first+l.limit <= l.last }

// Share returns the list as it is now, for a reader that takes no lock.
func (l *List) Share() List {
	shared := *l
	shared.chunks = slices.Clone(l.chunks)
	return shared
}

// Each calls f for all live items in order.
func (l *List) Each(f func(seq uint64, item []byte) error) error {
	for seq := l.first; seq <= l.last; seq++ {
		if !l.IsGap(seq) {
			if err := f(seq, l.At(seq)); err != nil {
				return err
			}
		}
	}
	return nil
}
