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
)

// The disk of a follower is nearly full: new timers are refused by name, what was accepted is changed, fired and acked,
// and with disk space all is well.
func TestADiskThatIsNearlyFull(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		var full atomic.Value
		for _, id := range []string{"n1", "n2", "n3"} {
			c.startWith(c.config(id, 3), Deps{DiskSpace: func(string) (int64, int64, error) {
				if full.Load() == id {
					return 900 << 20, 1 << 40, nil
				}
				return 1 << 39, 1 << 40, nil
			}})
		}
		c.waitReady()
		cl, follower := c.client(), c.nodes["n1"].state().ReplicasOf(0)[2]
		if _, err := cl.Schedule(ctx, client.Timer{ID: "old", After: time.Hour, Queue: "q"}); err != nil {
			t.Fatal(err)
		}
		count := 0
		schedule := func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			count++
			_, err := cl.Schedule(ctx, client.Timer{ID: fmt.Sprint(count), After: time.Hour, Queue: "q"})
			return err
		}
		full.Store(follower)
		poller.Eventually(t, func() error {
			err := schedule()
			if limit, ok := errors.AsType[*client.OverloadedError](err); !ok || !strings.Contains(limit.Limit, "disk of node "+follower) {
				return fmt.Errorf("a new timer: %v", err)
			}
			if status, err := cl.Status(ctx); !strings.Contains(fmt.Sprint(status.Troubles), "900 MiB free, less than --min-free 1024") {
				return fmt.Errorf("problems %v, %v", status.Troubles, err)
			}
			return nil
		})
		if _, err := cl.FireNow(ctx, "old", client.Change{}); err != nil {
			t.Fatal(err)
		}
		work(t, cl, "q")
		poller.Eventually(t, func() error {
			if got, err := cl.Get(ctx, "old"); got.State.String() != "fired" {
				return fmt.Errorf("%v, %v", got.State, err)
			}
			return nil
		})
		full.Store("")
		poller.Eventually(t, schedule)
	})
}
