package executor

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// What hurries must end the holder's rest whenever it comes: before the rest, while it is begun, or during it. Each producer
// waits until its push was seen, so the feed runs empty all the time, and a wake-up that is lost leaves the holder asleep.
func TestNoHurryIsLost(t *testing.T) {
	for _, procs := range []int{1, 2, 4} {
		t.Run(fmt.Sprint(procs), func(t *testing.T) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(procs))
			const producers = 3
			l := NewLoop(LoopOptions{Logger: quiet})
			var err error
			if l.baton.parker.alarm, err = l.o.Sleeper(); err != nil {
				t.Fatal(err)
			}
			defer l.baton.parker.alarm.close()
			l.running.Store(true)
			var published, seen [producers]atomic.Int64
			var all sync.WaitGroup
			var left atomic.Int32
			left.Store(producers)
			limit := time.Now().Add(time.Second)
			for p := range producers {
				all.Go(func() {
					for i := int64(1); time.Now().Before(limit); i++ {
						published[p].Store(i)
						l.pushed(0)
						for seen[p].Load() != i {
							runtime.Gosched()
						}
					}
					left.Add(-1)
					l.pushed(0)
				})
			}
			defer watch(t, "a push that hurries was lost", l.baton.parker.wake)()
			for left.Load() > 0 {
				l.baton.kicked.Store(0) // as a turn begins
				l.soonest.Store(never)
				for p := range producers {
					seen[p].Store(published[p].Load())
				}
				l.park(time.Hour)
			}
			all.Wait()
		})
	}
}
