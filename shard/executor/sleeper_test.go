package executor

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// hung is how long a test in real time waits for what takes microseconds. What it looks for would wait for an hour.
const hung = time.Minute

// watch fails a test that hangs, and then has it go on. It watches until stop is called.
func watch(t *testing.T, problem string, goOn func()) (stop func() bool) {
	return time.AfterFunc(hung, func() {
		t.Error(problem)
		goOn()
	}).Stop
}

func sleepers(t *testing.T) map[string]*parker {
	beds := map[string]*parker{}
	for name, s := range map[string]Sleeper{"native": defaultSleeper, "timer": NewTimerSleeper()} {
		a, err := s()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := a.close(); err != nil {
				t.Error(err)
			}
		})
		beds[name] = &parker{alarm: a}
	}
	return beds
}

// Producers publish a number and wake; the sleeper, whose own time is an hour away, must see each of them. A wake-up that
// is lost leaves both waiting.
func TestNoWakeUpIsLost(t *testing.T) {
	for name, s := range sleepers(t) {
		for _, procs := range []int{1, 2} {
			t.Run(fmt.Sprintf("%s/procs=%d", name, procs), func(t *testing.T) {
				defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(procs))
				pingPong(t, s, 20_000)
			})
		}
	}
}

func pingPong(t *testing.T, s *parker, rounds int64) {
	const producers = 3
	var published, seen [producers]atomic.Int64
	var all sync.WaitGroup
	limit := time.Now().Add(time.Second / 2)
	var stop atomic.Bool
	defer watch(t, "a wake-up was lost", func() { stop.Store(true); s.wake() })()
	for p := range producers {
		all.Go(func() {
			defer func() { stop.Store(true); s.wake() }()
			for i := int64(1); i <= rounds && !stop.Load() && time.Now().Before(limit); i++ {
				published[p].Store(i)
				s.wake()
				for seen[p].Load() != i && !stop.Load() {
					runtime.Gosched()
				}
			}
		})
	}
	for !stop.Load() {
		s.sleep(time.Hour)
		for p := range producers {
			seen[p].Store(published[p].Load())
		}
	}
	all.Wait()
}

// The sleeper's own deadlines race with wake-ups; neither may make a later sleep longer than it is.
func TestSleepEnds(t *testing.T) {
	for name, s := range sleepers(t) {
		t.Run(name, func(t *testing.T) {
			stop := make(chan struct{})
			var waker sync.WaitGroup
			waker.Go(func() {
				for {
					select {
					case <-stop:
						return
					case <-time.After(50 * time.Microsecond):
						s.wake()
					}
				}
			})
			for begin := time.Now(); time.Since(begin) < 300*time.Millisecond; {
				s.sleep(60 * time.Microsecond)
			}
			close(stop)
			waker.Wait()
			s.sleep(time.Millisecond) // takes a wake-up that is left
			begin := time.Now()
			s.sleep(3 * time.Millisecond)
			if d := time.Since(begin); d < 3*time.Millisecond {
				t.Fatalf("slept %v of 3ms", d)
			}
			s.wake()
			s.wake()
			defer watch(t, "it sleeps though it was woken before", s.wake)()
			s.sleep(time.Hour)
		})
	}
}
