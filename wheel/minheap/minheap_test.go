package minheap

import (
	"container/heap"
	"math/rand/v2"
	"slices"
	"testing"
)

// item has few keys, so that many items are equal, and an ID that tells equal items apart.
type item struct{ key, id int }

func (a *item) Less(b *item) bool { return a.key < b.key }

// model is a heap of the standard library.
type model []*item

func (m model) Len() int           { return len(m) }
func (m model) Less(i, k int) bool { return m[i].Less(m[k]) }
func (m model) Swap(i, k int)      { m[i], m[k] = m[k], m[i] }
func (m *model) Push(x any)        { *m = append(*m, x.(*item)) }

func (m *model) Pop() any {
	last := (*m)[len(*m)-1]
	*m = (*m)[:len(*m)-1]
	return last
}

// After every operation the array equals that of container/heap. Replicas of two releases must agree on the order of
// equal items.
func TestAgainstContainerHeap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		indexes := map[*item]int{}
		got := Heap[*item]{OnMove: func(it *item, index int) { indexes[it] = index }}
		var want model
		for step := range 1000 {
			if !mutate(random, step, &got, &want) {
				t.Fatalf("seed %d, step %d: the wrong item came out", seed, step)
			}
			if got.Len() != len(want) || !slices.Equal(got.Items(), want) {
				t.Fatalf("seed %d, step %d: the array differs from the model's", seed, step)
			}
			for index, it := range want {
				if indexes[it] != index {
					t.Fatalf("seed %d, step %d: %v was reported at %d, want %d", seed, step, *it, indexes[it], index)
				}
			}
		}
	}
}

// mutate applies one random operation to both heaps, and reports whether they returned the same.
func mutate(random *rand.Rand, step int, got *Heap[*item], want *model) bool {
	const keys = 16
	switch choice := random.IntN(100); {
	case choice < 50 || want.Len() == 0:
		it := &item{key: random.IntN(keys), id: step}
		got.Push(it)
		heap.Push(want, it)
	case choice < 70:
		least := heap.Pop(want)
		return got.Min() == least && got.Pop() == least
	case choice < 80:
		index := random.IntN(want.Len())
		return got.Remove(index) == heap.Remove(want, index)
	case choice < 99:
		index := random.IntN(want.Len())
		(*want)[index].key = random.IntN(keys)
		got.Fix(index)
		heap.Fix(want, index)
	default:
		divisor := 1 + random.IntN(8)
		del := func(it *item) bool { return it.id%divisor == 0 }
		got.DeleteFunc(del)
		*want = slices.DeleteFunc(*want, del)
		heap.Init(want)
	}
	return true
}

type number int

func (a number) Less(b number) bool { return a < b }

func TestAnEmptyHeapReleasesALargeArray(t *testing.T) {
	t.Parallel()
	var h Heap[number]
	for n := range number(1000) {
		h.Push(-n)
	}
	for h.Len() > 0 {
		h.Pop()
	}
	if kept := cap(h.Items()); kept != 0 {
		t.Errorf("an empty heap keeps capacity for %d items", kept)
	}
}

func TestASmallHeapDoesNotAllocate(t *testing.T) {
	var h Heap[number]
	allocations := testing.AllocsPerRun(100, func() {
		h.Push(1000)
		h.Pop()
	})
	if allocations != 0 {
		t.Errorf("a push and a pop make %v allocations", allocations)
	}
}
