package pace

import (
	"testing"
	"testing/synctest"
	"time"
)

// work works for so long in small steps, and returns how long it has rested.
func work(p *Pacer, duration time.Duration) (rested time.Duration) {
	const step = slice / 5
	began := time.Now()
	for range duration / step {
		time.Sleep(step)
		p.Rest()
	}
	return time.Since(began) - duration
}

func TestWorkRestsAfterEachSlice(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if got := work(New(nil), slice*4/5); got != 0 {
			t.Errorf("work that is shorter than a slice has rested for %v", got)
		}
		if got, want := work(New(nil), 10*slice), 10*rest; got != want {
			t.Errorf("ten slices have rested for %v, want %v", got, want)
		}
	})
}

func TestWorkDoesNotRestWhileItIsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		behind, asked := true, 0
		p := New(func() bool {
			asked++
			return behind
		})
		if got := work(p, 4*askEvery); got != 0 || asked != 4 {
			t.Errorf("behind: rested for %v and was asked %d times, want 0 and 4", got, asked)
		}
		behind = false
		work(p, askEvery)
		if got := work(p, slice); got != rest {
			t.Errorf("caught up: a slice has rested for %v, want %v", got, rest)
		}
		behind = true
		if got := work(p, time.Second); got > askEvery {
			t.Errorf("behind again: rested for %v, want at most %v", got, askEvery)
		}
	})
}
