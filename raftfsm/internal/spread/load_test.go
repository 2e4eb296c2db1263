package spread

import (
	"math/rand/v2"
	"testing"
)

// The second with the fewest timers is found as by looking at each.
func TestLeastLoadedSecond(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(6, 1))
	l := NewLoad()
	var due []int64
	for range 20_000 {
		if len(due) > 1200 {
			i := rng.IntN(len(due))
			l.Add(due[i], -1)
			due[i] = due[len(due)-1]
			due = due[:len(due)-1]
		} else {
			due = append(due, rng.Int64N(500_000)-100_000)
			l.Add(due[len(due)-1], 1)
		}
		first := rng.Int64N(300) - 100
		last := first + rng.Int64N(300)
		start := first + rng.Int64N(last-first+1)
		want, count := start, l.seconds[start]
		for _, span := range [2][2]int64{{start, last}, {first, start - 1}} {
			for at := span[0]; at <= span[1]; at++ {
				if l.seconds[at] < count {
					want, count = at, l.seconds[at]
				}
			}
		}
		if got := l.least(first, last, start); got != want {
			t.Fatalf("from %d to %d, beginning at %d: got %d with %d, want %d with %d", first, last, start, got, l.seconds[got], want, count)
		}
	}
}
