package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// The rate of a queue is that of the cluster, wherever its timers lie. A slow one outlives all leaders.
func TestQueueRate(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 6), t.Context()
		c.startAll(3)
		const gap, count = 40 * time.Millisecond, 20
		fill := func(queue, rate string) []client.Timer {
			settings := &carillonv1.QueueSettings{Rate: &rate}
			must(c.nodes["n1"].queues.Set(ctx, &carillonv1.SetQueueRequest{Queue: queue, Settings: settings}))
			timers := timersIn(0, count)
			for i := range timers {
				timers[i].ID, timers[i].Queue = fmt.Sprint(queue, i), queue
			}
			must(c.client().ScheduleBatch(ctx, timers))
			return timers
		}
		receive := func(queue string, wait time.Duration) []*carillonv1.Delivery {
			deliveries := carillonv1.NewDeliveriesClient(c.conn("n1"))
			request := &carillonv1.ReceiveRequest{Queue: queue, Max: 100, Ack: true, Wait: durationpb.New(wait)}
			return must(deliveries.Receive(ctx, request)).Deliveries
		}

		fill("fast", "25/s")
		var starts []time.Time
		for len(starts) < count {
			for _, d := range receive("fast", time.Minute) {
				starts = append(starts, d.HandedOut.AsTime())
			}
		}
		slices.SortFunc(starts, time.Time.Compare)
		if took := starts[count-1].Sub(starts[0]); took < (count-3)*gap { // the first may have been late by more than a gap
			t.Errorf("%d deliveries took %v", count, took)
		}

		timers := fill("slow", "1/h")
		if got := receive("slow", time.Minute); len(got) != 1 {
			t.Fatalf("%d deliveries, want 1", len(got))
		}
		poller.Eventually(t, func() error {
			receive("slow", 0)
			for _, timer := range timers {
				story, err := c.client().Explain(ctx, timer.ID)
				if err == nil && strings.Contains(fmt.Sprint(story.Events), `queue "slow" is at its rate of 1/h`) {
					return nil
				}
			}
			return fmt.Errorf("no timer says that it waits for the rate")
		})
		c.stopAll()
		c.startAll(3)
		if got := receive("slow", time.Second); len(got) != 0 {
			t.Errorf("%d deliveries after a restart, want none", len(got))
		}
	})
}
