package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The list of queues ended after one page without a word. Its cursor leads to each queue once, in order.
func TestQueueCursorReachesEveryQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const pageSize = 10_000
		c := newTestCluster(t, 2)
		c.startAll(1)
		cl, ctx := c.client(), t.Context()
		timers := make([]client.Timer, pageSize+50)
		for i := range timers {
			name := fmt.Sprintf("q%06d", i)
			timers[i] = client.Timer{ID: name, Queue: name, After: time.Hour}
		}
		for batch := range slices.Chunk(timers, 1000) {
			must(cl.ScheduleBatch(ctx, batch))
		}
		service := c.nodes["n1"].queues
		first := must(service.List(ctx, &carillonv1.ListQueuesRequest{}))
		if len(first.Queues) > pageSize || first.NextCursor == "" {
			t.Errorf("the first page has %d queues and the cursor %q", len(first.Queues), first.NextCursor)
		}
		all := must(cl.Queues(ctx))
		if !slices.EqualFunc(all, timers, func(q client.Queue, timer client.Timer) bool { return q.Name == timer.Queue }) {
			t.Errorf("%d queues are listed, want %d in the order of their names", len(all), len(timers))
		}
		if _, err := service.List(ctx, &carillonv1.ListQueuesRequest{Cursor: "no cursor"}); err == nil {
			t.Error("a cursor that no page gave is accepted")
		}
	})
}
