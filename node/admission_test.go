package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// A full namespace: twelve callers reached 163 of 100, the SDK tried again until its deadline and then called the outcome
// unknown, and nodes without a timer's replica refused to replace it.
func TestFullNamespace(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const limit = 100
		c, ctx := newTestCluster(t, 3), t.Context()
		for i := range 3 {
			config := c.config(fmt.Sprint("n", i+1), 3)
			config.Copies = 1
			c.start(config)
		}
		c.waitReady()
		shop := c.tenant("shop", client.NamespaceSettings{MaxTimers: new(int64(limit))})
		schedule := func(node int, id string) error {
			due := time.Now().Add(time.Hour).UnixMilli()
			s := &logv1.Schedule{Namespace: "shop", Id: id, Queue: "q", DueMs: due, IfExists: uint32(carillonv1.IfExists_IF_EXISTS_REPLACE)}
			n := c.nodes[fmt.Sprint("n", 1+node%3)]
			return n.limits.Apply(ctx, []*logv1.Command{{Kind: &logv1.Command_Schedule{Schedule: s}}})[0].Err
		}
		must(0, schedule(0, "first"))

		var callers sync.WaitGroup
		var next atomic.Int64
		for caller := range 12 {
			callers.Go(func() {
				for full := false; !full && next.Load() < 10*limit; {
					_, full = errors.AsType[*apierr.QuotaError](schedule(caller, fmt.Sprint(next.Add(1))))
				}
			})
		}
		callers.Wait()
		if count := must(shop.Count(ctx, client.CountQuery{})); count != limit {
			t.Errorf("%d timers, the quota is %d", count, limit)
		}

		for node := range 3 {
			poller.Eventually(t, func() error { return schedule(node, "first") })
		}

		_, err := shop.Schedule(ctx, client.Timer{ID: "more", After: time.Hour, Queue: "q"})
		full, _ := errors.AsType[*client.OverloadedError](err)
		if full == nil || full.Quota != "max_timers" || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("one more: %v", err)
		}
		must(shop.Cancel(ctx, "first"))
		if _, err := shop.Schedule(ctx, client.Timer{ID: "more", After: time.Hour, Queue: "q"}); err != nil {
			t.Errorf("right after a cancel: %v", err)
		}
	})
}
