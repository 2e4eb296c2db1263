package pace

import (
	"context"
	"errors"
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
		if got := work(New(t.Context(), Config{}), slice*4/5); got != 0 {
			t.Errorf("work that is shorter than a slice has rested for %v", got)
		}
		if got, want := work(New(t.Context(), Config{}), 10*slice), 10*MinRest; got != want {
			t.Errorf("ten slices have rested for %v, want %v", got, want)
		}
	})
}

func TestWorkDoesNotRestWhileItIsBehind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		behind, asked := true, 0
		p := New(t.Context(), Config{IsBehind: func() bool {
			asked++
			return behind
		}})
		if got := work(p, 4*askEvery); got != 0 || asked != 4 {
			t.Errorf("behind: rested for %v and was asked %d times, want 0 and 4", got, asked)
		}
		behind = false
		work(p, askEvery)
		if got := work(p, slice); got != MinRest {
			t.Errorf("caught up: a slice has rested for %v, want %v", got, MinRest)
		}
		behind = true
		if got := work(p, time.Second); got > askEvery {
			t.Errorf("behind again: rested for %v, want at most %v", got, askEvery)
		}
	})
}

func TestEveryCarriesUnitsOverToTheNextRest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p, began := New(t.Context(), Config{Rule: Every(100, time.Second)}), time.Now()
		for _, step := range []struct {
			units int
			total time.Duration
		}{{99, 0}, {1, time.Second}, {250, 3 * time.Second}, {49, 3 * time.Second}, {1, 4 * time.Second}} {
			if !p.RestAfter(step.units) || time.Since(began) != step.total || p.Rested() != step.total {
				t.Errorf("%+v: slept for %v, and counted %v", step, time.Since(began), p.Rested())
			}
		}
	})
}

func TestProportionalRestsHaveALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := New(t.Context(), Config{Rule: Proportional(2, time.Minute)})
		if got, want := work(p, 10*slice), 20*slice; got != want {
			t.Errorf("short steps have rested for %v, want %v", got, want)
		}
		time.Sleep(time.Hour)
		began := time.Now()
		if p.Rest(); time.Since(began) != time.Minute {
			t.Errorf("a long step has rested for %v, want a minute", time.Since(began))
		}
	})
}

func TestTheContextEndsARestAndTheWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p, began := New(ctx, Config{Rule: Every(1, time.Hour)}), time.Now()
		finished := New(ctx, Config{})
		for range 2 {
			if p.Rest() || time.Since(began) != time.Second || !errors.Is(p.Err(), context.DeadlineExceeded) {
				t.Errorf("after %v: %v, want the deadline after a second", time.Since(began), p.Err())
			}
		}
		if err := finished.Err(); err != nil {
			t.Errorf("work that was never told to stop has the error %v", err)
		}
	})
}
