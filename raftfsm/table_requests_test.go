package raftfsm

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/carillon-timers/carillon/raftfsm/internal/recent"
)

// A remembered write is packed: whatever its numbers are, and wherever in a chunk the window begins
// (after a restore), it must be read as it was written, also by a view of before that still reads while others follow.
func TestRequestsArePackedWithoutLoss(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(3, 4))
	odd := []int64{0, 1, -1, 1_700_000_000_000, math.MaxInt64, math.MinInt64, math.MaxInt64 - 1}
	number := func() int64 {
		if rng.IntN(3) == 0 {
			return odd[rng.IntN(len(odd))]
		}
		return rng.Int64N(1 << rng.IntN(63))
	}
	for _, begin := range []uint64{0, 100, recent.ChunkSize - 1} {
		w := recent.NewList(3 * recent.ChunkSize)
		w.Skip(begin + 1)
		want := map[uint64]requestItem{}
		var before recent.List
		for n := range 5000 {
			it := requestItem{
				key: requestKey{rng.Uint64(), rng.Uint64()}, revision: uint64(number()), due: number(), at: number(),
				answer: []uint32{0, 1, math.MaxUint32}[rng.IntN(3)],
			}
			want[w.Push(it.append(nil))] = it
			if n == 1300 {
				before = w.Share()
			}
			for w.Over() {
				w.Drop(w.First())
			}
		}
		after := w.Share()
		for _, v := range []recent.List{before, after} {
			count := uint64(0)
			_ = v.Each(func(seq uint64, item []byte) error {
				it := requestOf(item)
				if count++; it != want[seq] || seq != v.First()+count-1 {
					t.Errorf("write %d is %+v, was %+v", seq, it, want[seq])
				}
				return nil
			})
			if count != v.Last()+1-v.First() {
				t.Errorf("%d writes in %d..%d", count, v.First(), v.Last())
			}
		}
	}
}
