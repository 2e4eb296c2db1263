package executor

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// countedSource has so many timers of each priority ready.
type countedSource struct {
	shard uint32
	ready [10]int
}

func (s *countedSource) Shard() uint32 { return s.shard }

func (s *countedSource) Take(q Queue, most int) Taken {
	n := min(most, s.ready[q.Priority])
	s.ready[q.Priority] -= n
	return Taken{Deliveries: make([]Delivery, n)}
}

// A higher priority goes first, whatever shard it is on; but no list that has something waits for more deliveries than
// its share allows, however much there is of higher ones.
func TestTurnsByPriority(t *testing.T) {
	t.Parallel()
	r := seeded(t)
	for range scaled(200) {
		var mu sync.Mutex
		var turns Turns
		sources := make([]*countedSource, 1+r.IntN(4))
		for i := range sources {
			sources[i] = &countedSource{shard: uint32(i)}
		}
		levels := r.Perm(10)[:2+r.IntN(8)]
		waited := map[[2]int]int{} // of each list that has something: the deliveries since it gave one
		taken, passed := 0, 0
		mu.Lock()
		for range 2000 {
			for i, s := range sources {
				for _, p := range levels {
					if r.IntN(3) == 0 {
						s.ready[p] += r.IntN(40)
					}
					if s.ready[p] > 0 {
						turns.Ready(s, Queue{Priority: uint8(p)})
					} else {
						delete(waited, [2]int{i, p})
					}
				}
			}
			if !turns.Waiting() {
				continue
			}
			top := 0
			before := make([][10]int, len(sources))
			for i, s := range sources {
				before[i] = s.ready
				for p, n := range s.ready {
					if n > 0 {
						top = max(top, p)
					}
				}
			}
			got := len(turns.Take(&mu, 1+r.IntN(64)).Deliveries)
			taken += got
			for i, s := range sources {
				for p := range s.ready {
					switch key := [2]int{i, p}; {
					case s.ready[p] < before[i][p]:
						delete(waited, key)
						if p < top {
							passed += got
						}
					case s.ready[p] > 0:
						if waited[key] += got; waited[key] > 64*(1+len(sources))+(passShare+64)*len(sources)*len(levels) {
							t.Fatalf("shard %d, priority %d of %v: it waits since %d deliveries", i, p, levels, waited[key])
						}
					}
				}
			}
		}
		if passed > taken/passShare+1 {
			t.Fatalf("%d of %d deliveries went before others of a higher priority", passed, taken)
		}
	}
}

// What is ready when a consumer comes goes out by priority, in order, as long as the others have no share yet.
func TestHighestPriorityFirst(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var turns Turns
	s := &countedSource{ready: [10]int{0: 3, 4: 5, 9: 6}}
	for _, p := range []uint8{0, 9, 4} {
		turns.Ready(s, Queue{Priority: p})
	}
	mu.Lock()
	var left [][10]int
	for turns.Waiting() {
		if len(turns.Take(&mu, 2).Deliveries) > 0 {
			left = append(left, s.ready)
		}
	}
	order := func(a, b [10]int) int { return slices.Compare([]int{b[9], b[4], b[0]}, []int{a[9], a[4], a[0]}) }
	if len(left) != 8 || !slices.IsSortedFunc(left, order) || left[2] != [10]int{0: 3, 4: 5} || left[5] != [10]int{0: 3} {
		t.Errorf("what was left, step by step: %v", left)
	}
}

// Who is passed over has one delivery in 16, however many are taken at a time.
func TestShareOfLowerPriorities(t *testing.T) {
	t.Parallel()
	for _, most := range []int{1, 7, 64} {
		var mu sync.Mutex
		var turns Turns
		s := &countedSource{ready: [10]int{0: 100_000, 9: 100_000}}
		turns.Ready(s, Queue{Priority: 0})
		turns.Ready(s, Queue{Priority: 9})
		mu.Lock()
		taken := 0
		for taken < 16_000 {
			taken += len(turns.Take(&mu, most).Deliveries)
		}
		if low := 100_000 - s.ready[0]; low < taken/16-most || low > taken/16 {
			t.Errorf("%d at a time: %d of %d went to the lower priority", most, low, taken)
		}
	}
}

// busySource takes a while for each Take, as a shard does that others keep busy.
type busySource struct {
	whileBusy func()
	low, high atomic.Int64
}

func (s *busySource) Shard() uint32 { return 0 }

func (s *busySource) Take(q Queue, most int) Taken {
	s.whileBusy()
	left := &s.low
	if q.Priority > 0 {
		left = &s.high
	}
	n := min(int64(most), left.Load())
	left.Add(-n) // there is one taker at a time
	return Taken{Deliveries: make([]Delivery, n)}
}

// While one consumer asked the list of the highest priority, the others took from those below: with eight, half of all
// deliveries passed it.
func TestPriorityAmongManyTakers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var turns Turns
		s := &busySource{whileBusy: func() { time.Sleep(50 * time.Microsecond) }}
		s.low.Store(10_000)
		s.high.Store(10_000)
		turns.Ready(s, Queue{Priority: 0})
		turns.Ready(s, Queue{Priority: 9})
		var takers sync.WaitGroup
		for range 8 {
			takers.Go(func() {
				for s.high.Load() > 0 {
					mu.Lock()
					if turns.Waiting() {
						turns.Take(&mu, 10)
					}
					mu.Unlock()
					time.Sleep(100 * time.Microsecond)
				}
			})
		}
		takers.Wait()
		if passed := 10_000 - s.low.Load(); passed > 10_000/(passShare-1)+8*10 {
			t.Errorf("%d deliveries went before the last of 10,000 of a higher priority", passed)
		}
	})
}
