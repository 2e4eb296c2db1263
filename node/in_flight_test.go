package node

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/carillon-timers/carillon/client"
)

// The only server is restarted while a handler runs: nobody can be told what is in flight, so it tells itself. The
// handler's ack settles the last attempt, and no other is made.
func TestOnlyNodeRemembersWhatIsInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		config := c.config("n1", 1)
		config.ClientAddr = c.start(config).Addrs().Client // a restarted server has its old address
		c.waitReady()
		cl := c.client()
		var runs atomic.Int64
		begun, finish := make(chan bool, 8), make(chan bool)
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		work.Go(func() {
			err := cl.Work(ctx, "q", func(context.Context, client.Delivery) error {
				runs.Add(1)
				begun <- true
				<-finish
				return nil
			}, client.WorkOptions{})
			if err != nil {
				t.Error(err)
			}
		})
		_, err := cl.Schedule(t.Context(), client.Timer{
			ID:    "last-attempt",
			Queue: "q",
			Retry: client.RetryPolicy{MaxAttempts: 1},
		})
		if err != nil {
			t.Fatal(err)
		}
		<-begun
		c.stop("n1")
		c.start(config)
		c.waitReady()
		close(finish)
		c.awaitState(cl, "last-attempt", client.Fired)
		cancel()
		work.Wait()
		if n := runs.Load(); n != 1 {
			t.Errorf("the handler ran %d times, not once", n)
		}
	})
}
