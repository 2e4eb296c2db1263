package recent

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// Items are pushed, and dropped at the front and in the middle. A map is the model. A shared copy must never change.
func TestAgainstAMap(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{1, 7, 3 * ChunkSize} {
		rng := rand.New(rand.NewPCG(1, uint64(limit)))
		list, want := NewList(limit), map[uint64]string{}
		list.Skip(1<<32 - 2000) // the lowest 32 bits wrap around
		var shared List
		var sharedItems map[uint64]string
		for step := range 8000 {
			item := strings.Repeat(strconv.Itoa(step), rng.IntN(4))
			seq := list.Push([]byte(item))
			want[seq] = item
			if got := list.Sequence(uint32(seq)); got != seq {
				t.Fatalf("limit %d: sequence %d comes back as %d", limit, seq, got)
			}
			if early := list.First() + rng.Uint64N(seq-list.First()+1); rng.IntN(2) == 0 && !list.IsGap(early) {
				list.Drop(early)
				delete(want, early)
			}
			for list.Over() {
				list.Drop(list.First())
			}
			delete(want, seq-uint64(limit))
			if step%100 > 0 {
				continue
			}
			if err := list.check(); err != nil || !maps.Equal(itemsOf(&list), want) {
				t.Fatalf("limit %d, step %d: %d items, want %d: %v", limit, step, list.Len(), len(want), err)
			}
			if step > 0 && !maps.Equal(itemsOf(&shared), sharedItems) {
				t.Fatalf("limit %d, step %d: the shared copy has changed", limit, step)
			}
			shared, sharedItems = list.Share(), maps.Clone(want)
		}
	}
}

func itemsOf(l *List) map[uint64]string {
	items := map[uint64]string{}
	_ = l.Each(func(seq uint64, item []byte) error {
		items[seq] = string(item)
		return nil
	})
	return items
}

func (l *List) check() error {
	live := 0
	for seq := l.first; seq <= l.last; seq++ {
		if !l.IsGap(seq) {
			live++
		}
	}
	switch want := int(l.last>>chunkBits-l.first>>chunkBits) + 1; {
	case live != l.live || l.Over():
		return fmt.Errorf("list %d..%d has %d items, counted %d, the limit is %d", l.first, l.last, live, l.live, l.limit)
	case live == 0 && (l.first != l.last+1 || len(l.chunks) != 0):
		return fmt.Errorf("list %d..%d is empty and has %d chunks", l.first, l.last, len(l.chunks))
	case live > 0 && (l.IsGap(l.first) || len(l.chunks) != want):
		return fmt.Errorf("list %d..%d begins with a gap, or has %d chunks", l.first, l.last, len(l.chunks))
	}
	return nil
}

// A list empties its first chunk when that is forgotten. A copy from before must still read it, at any number of chunks
// (the slice grows by doubling: it may have room left or not).
func TestSharedCopyKeepsForgottenChunks(t *testing.T) {
	t.Parallel()
	list := NewList(3 * ChunkSize)
	for seq := uint64(1); seq <= 12*ChunkSize; seq++ {
		list.Push(fmt.Append(nil, seq))
		if !list.Over() {
			continue
		}
		shared := list.Share()
		list.Drop(list.First())
		if list.First()&chunkMask != 0 {
			continue
		}
		items := itemsOf(&shared)
		for seq, item := range items {
			if item != fmt.Sprint(seq) {
				t.Fatalf("item %d of the copy is %q", seq, item)
			}
		}
		if len(items) != 3*ChunkSize+1 {
			t.Fatalf("the copy has %d items", len(items))
		}
	}
}
