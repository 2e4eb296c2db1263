package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/raftfsm"
)

// Nothing was refused when memory ran out, and the kernel killed the nodes again and again. While a follower's memory is
// low, new and larger timers are refused by name; the others are replaced, cancelled and fired; afterwards all is well.
func TestMemoryThatIsNearlyFull(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const limit = 1 << 40
		c, ctx := newTestCluster(t, 1), t.Context()
		var full atomic.Value
		for _, id := range []string{"n1", "n2", "n3"} {
			config := c.config(id, 3)
			config.MemoryLimit = limit
			c.startWith(config, Deps{MemoryInUse: func() int64 {
				if full.Load() == id {
					return limit / 100 * 72
				}
				return 0
			}})
		}
		c.waitReady()
		cl, follower := c.client(), c.nodes["n1"].state().ReplicasOf(0)[2]
		schedule := func(id string, payload int) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			timer := client.Timer{ID: id, After: time.Hour, Queue: "q", Payload: make([]byte, payload), IfExists: client.Replace}
			_, err := cl.Schedule(ctx, timer)
			return err
		}
		refused := func(err error) bool {
			refusal, ok := errors.AsType[*client.OverloadedError](err)
			return ok && strings.Contains(refusal.Limit, "memory of node "+follower)
		}
		poller.Eventually(t, func() error { return errors.Join(schedule("fires", 100), schedule("goes", 100)) })
		full.Store(follower)
		count := 0
		poller.Eventually(t, func() error {
			count++
			if err := schedule(fmt.Sprint(count), 1); !refused(err) {
				return fmt.Errorf("a new timer: %v", err)
			}
			return nil
		})
		if status, err := cl.Status(ctx); !strings.Contains(fmt.Sprint(status.Troubles), "memory is nearly full") {
			t.Errorf("problems %v, %v", status.Troubles, err)
		}
		poller.Eventually(t, func() error {
			if err := schedule("goes", 1000); !refused(err) {
				return fmt.Errorf("a larger timer: %v", err)
			}
			return nil
		})
		poller.Eventually(t, func() error { return schedule("fires", 100) })
		_, cancelErr := cl.Cancel(ctx, "goes")
		_, fireErr := cl.FireNow(ctx, "fires", client.Change{})
		if err := errors.Join(cancelErr, fireErr); err != nil {
			t.Fatal(err)
		}
		work(t, cl, "q")
		poller.Eventually(t, func() error {
			if got, err := cl.Get(ctx, "fires"); got.State.String() != "fired" {
				return fmt.Errorf("%v, %v", got.State, err)
			}
			return nil
		})
		full.Store("")
		poller.Eventually(t, func() error { return schedule("new", 1) })
	})
}

// Timers on disk were rescheduled into memory, and a split copied into it, whatever was left of it.
func TestTimersOnDiskStayThereWhileMemoryIsFull(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const limit, timers = 1 << 40, 4
		c := newTestCluster(t, 1)
		config := c.farConfig()
		config.MemoryLimit, config.TimerMemory = limit, 1
		var used atomic.Int64
		cl := c.run(config, Deps{MemoryInUse: used.Load})
		c.scheduleFar(cl, 0, timers)
		c.awaitStorage(cl, 0, timers)
		used.Store(limit / 100 * 80)
		poller.Eventually(t, func() error {
			guard := c.nodes["n1"].resources
			if guard.ForShard(0).CheckCapacity(raftfsm.LoadedTimers) == nil || guard.CheckSplit() == nil {
				return errors.New("the node has not noticed the shortage")
			}
			return nil
		})

		if _, err := cl.Split(t.Context(), 2); !strings.Contains(fmt.Sprint(err), "node n1 has too little free memory for a split") {
			t.Errorf("split: got %v, want a refusal that names the node", err)
		}
		must(cl.FireNow(t.Context(), farID(0), client.Change{}))
		must(cl.Cancel(t.Context(), farID(1)))
		must(cl.Pause(t.Context(), farID(2), client.Pause{}))
		for range 2 { // the second would be answered without an entry, and keep the timer in memory
			must(cl.Touch(t.Context(), client.Timer{ID: farID(3), After: 24 * time.Hour, Queue: "q"}, client.Touch{KeepFirst: true}))
		}
		c.awaitStorage(cl, 0, timers-1) // the fired one too, since it has no worker
	})
}

// A tenant that wrote faster than the disk took its timers had the writes of all others refused.
func TestLowMemoryRefusesOnlyTheQueueThatWritesMuch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const limit = 1 << 40
		c := newTestCluster(t, 1)
		config := c.farConfig()
		config.MemoryLimit = limit
		var used atomic.Int64
		cl := c.run(config, Deps{MemoryInUse: used.Load})
		c.scheduleFar(cl, 0, 1)
		c.awaitStorage(cl, 0, 1)
		resources := c.nodes["n1"].resources.ForShard(0)
		scheduled := 0
		isRefused := func(queue string, bytes int) bool {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			scheduled++
			_, err := cl.Schedule(ctx, client.Timer{ID: fmt.Sprint("{one}", scheduled), Queue: queue, Payload: make([]byte, bytes)})
			_, refused := errors.AsType[*client.OverloadedError](err)
			return refused
		}

		used.Store(limit / 100 * 72)
		poller.Until(t, "memory is low", func() bool {
			return resources.CheckCapacity(raftfsm.NewTimers) != nil && resources.SpillsWillHelp()
		})
		if isRefused("healthy", 100) {
			t.Error("a small timer is refused")
		}
		for !isRefused("flood", 60<<10) {
			if scheduled > 10 {
				t.Fatal("a flood is not refused")
			}
		}

		used.Store(limit / 100 * 80)
		poller.Until(t, "memory is critical", func() bool { return !resources.SpillsWillHelp() })
		if !isRefused("healthy", 100) {
			t.Error("a timer is taken while memory is critical")
		}
	})
}
