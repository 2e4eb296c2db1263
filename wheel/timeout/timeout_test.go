package timeout

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Timers are made, stopped and reset at random. Each runs once, on time, or is stopped, or is given back.
func TestModel(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	synctest.Test(t, func(t *testing.T) {
		r, w := rand.New(rand.NewPCG(seed, 0)), New(Config{})
		var mu sync.Mutex
		var timers []Timer
		due := map[Timer]time.Time{}
		for range 20_000 {
			mu.Lock()
			d := time.Duration(r.Int64N(1 << (10 + r.IntN(28))))
			if i := len(timers) - 1 - r.IntN(50); i < 0 || r.IntN(2) == 0 {
				var timer Timer
				timer, _ = w.AfterFunc(d, func() {
					mu.Lock()
					defer mu.Unlock()
					if late := time.Since(due[timer]); late < 0 || late > 2*time.Millisecond {
						t.Errorf("%v late", late)
					}
					delete(due, timer)
				})
				timers, due[timer] = append(timers, timer), time.Now().Add(d)
			} else if _, pending := due[timers[i]]; r.IntN(2) == 0 {
				if delete(due, timers[i]); timers[i].Stop() != pending {
					t.Errorf("Stop of one that is pending: %v", pending)
				}
			} else if timers[i].Reset(d) != pending {
				t.Errorf("Reset of one that is pending: %v", pending)
			} else if pending {
				due[timers[i]] = time.Now().Add(d)
			}
			mu.Unlock()
			if r.IntN(20) == 0 {
				time.Sleep(d / 100)
				synctest.Wait()
			}
		}
		if w.Pending() != len(due) {
			t.Errorf("%d pending, want %d", w.Pending(), len(due))
		}
		for _, task := range w.Stop() {
			if time.Since(due[task.Timer]) > 2*time.Millisecond || task.Timer.Stop() {
				t.Errorf("one that was due at %v is given back, or lives on", due[task.Timer])
			}
			delete(due, task.Timer)
		}
		if _, err := w.AfterFunc(0, nil); len(due) > 0 || err != ErrStopped || w.Pending() != 0 {
			t.Errorf("%d were not given back; then %v", len(due), err)
		}
	})
}

func TestNoTaskStopsAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var panics, ran atomic.Int32
		w, over := New(Config{MaxPending: 4001, OnPanic: func(any) { panics.Add(1) }}), make(chan struct{})
		defer close(over)
		for range 1000 {
			for _, f := range []func(){func() { <-over }, func() { panic("on purpose") }, runtime.Goexit, func() { ran.Add(1) }} {
				if _, err := w.AfterFunc(time.Second, f); err != nil {
					t.Fatal(err)
				}
			}
		}
		_, _ = w.AfterFunc(math.MaxInt64, func() { t.Error("the farthest came first") })
		if _, err := w.AfterFunc(0, nil); err != ErrFull {
			t.Errorf("beyond the cap: %v", err)
		}
		time.Sleep(time.Second + 30*time.Millisecond)
		if synctest.Wait(); panics.Load() != 1000 || ran.Load() != 1000 || w.Pending() != 1001 || len(w.Stop()) != 1 {
			t.Errorf("%d panicked, %d ran, %d are pending", panics.Load(), ran.Load(), w.Pending())
		}
	})
}

func Example() {
	w, done := New(Config{MaxPending: 1_000_000}), make(chan string)
	idle, _ := w.AfterFunc(time.Minute, func() { done <- "the connection was idle" })
	request, _ := w.AfterFunc(time.Minute, func() { done <- "the request took too long" })
	_, _ = w.AfterFunc(time.Hour, func() { done <- "the session is over" })

	request.Stop()
	idle.Reset(10 * time.Millisecond)
	fmt.Println(<-done)
	fmt.Println(len(w.Stop()), "has not fired")
	// Output:
	// the connection was idle
	// 1 has not fired
}
