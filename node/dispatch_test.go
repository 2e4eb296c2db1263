package node

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// puller takes the timers of queue "q" from one node with Receive.
type puller struct {
	t *testing.T
	carillonv1.DeliveriesClient
}

func (c *testCluster) puller(id string) puller {
	return puller{c.t, carillonv1.NewDeliveriesClient(c.conn(id))}
}

func (p puller) receive(ctx context.Context, most int, wait time.Duration) []*carillonv1.Delivery {
	return must(p.Receive(ctx, &carillonv1.ReceiveRequest{Queue: "q", Max: int32(most), Wait: durationpb.New(wait)})).Deliveries
}

// exactly receives so many, and fails if one more is there.
func (p puller) exactly(count int) (all []*carillonv1.Delivery) {
	p.t.Helper()
	for len(all) < count {
		got := p.receive(p.t.Context(), count-len(all), 20*time.Second)
		if len(got) == 0 {
			p.t.Fatalf("%d of %d timers came", len(all), count)
		}
		all = append(all, got...)
	}
	if more := p.receive(p.t.Context(), 100, 200*time.Millisecond); len(more) > 0 {
		p.t.Fatalf("%d timers came too many, the first is %s", len(more), more[0].Id)
	}
	return all
}

func (p puller) ack(deliveries []*carillonv1.Delivery) {
	for _, d := range deliveries {
		settled := must(p.Ack(p.t.Context(), &carillonv1.AckRequest{Tokens: [][]byte{d.Token}})).Settled
		if settled[0].Outcome != carillonv1.SettleOutcome_SETTLE_OUTCOME_DONE {
			p.t.Errorf("ack of %s: %v", d.Id, settled[0].Outcome)
		}
	}
}

// keyedTimers are two due timers for each of so many keys, which are their hash tags.
func keyedTimers(keys int) (timers []client.Timer) {
	for i := range 2 * keys {
		key := fmt.Sprint("k", i%keys)
		timers = append(timers, client.Timer{
			ID:    fmt.Sprintf("{%s}/%d", key, i),
			Key:   key,
			Queue: "q",
			Retry: client.RetryPolicy{Lease: time.Hour},
		})
	}
	return timers
}

// addUnsent gives a node an at-most-once timer whose consumer has left during the commit.
func addUnsent(n *Node) {
	n.limits.Unsent().Add([]executor.Delivery{{
		Record: &raftfsm.Record{Namespace: "default", ID: "left", Queue: "q", Extra: &logv1.Extra{AtMostOnce: true}},
		Token:  raftfsm.Token{Namespace: "default", ID: "left"},
	}})
}

// One Receive of one timer completed a timer on each shard, and a restart lost all but one. A timer whose consumer has left during
// the commit is kept over the restart, too.
func TestAtMostOnceTimersOutliveARestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		config := c.config("n1", 1)
		n := c.start(config)
		c.waitReady()
		var timers []client.Timer
		for i := range 40 {
			timers = append(timers, client.Timer{ID: fmt.Sprint("once", i), Queue: "q", AtMostOnce: true})
		}
		must(c.client().ScheduleBatch(t.Context(), timers))
		if got := c.puller("n1").receive(t.Context(), 1, 20*time.Second); len(got) != 1 {
			t.Fatalf("got %v", got)
		}
		addUnsent(n.Node)
		c.stop("n1")
		c.start(config)
		c.waitReady()
		c.puller("n1").exactly(len(timers))
	})
}

// A split delivered again what was in flight, so keys ran twice at once, and the parent kept the permits after the acks. A node that
// stops gives away its deliveries in flight, too, and its unsent at-most-once timers.
func TestKeyConcurrencyAcrossSplitAndStop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const keys = 16
		c, ctx := newTestCluster(t, 2), t.Context()
		c.startAll(3)
		cl, p := c.client(), c.puller("n1")
		must(cl.SetQueue(ctx, "q", client.QueueSettings{PerKeyConcurrency: new(1)}))
		poller.Eventually(t, func() error {
			for id, n := range c.nodes {
				if len(n.state().Tenancy.Queues) == 0 {
					return fmt.Errorf("%s does not know the limit", id)
				}
			}
			return nil
		})
		must(cl.ScheduleBatch(ctx, keyedTimers(keys)))
		first := p.exactly(keys)
		c.await(cl.Split(ctx, 4))
		p.exactly(0)
		addUnsent(c.nodes["n2"].Node)
		c.stop("n2")
		if got := p.exactly(1); got[0].Id != "left" {
			t.Errorf("%s came while its key was in use", got[0].Id)
		}
		for _, d := range first {
			extend := &carillonv1.ExtendLeaseRequest{Items: []*carillonv1.Extend{{Token: d.Token}}}
			if must(p.ExtendLease(ctx, extend)).Results[0].LeaseEnd == nil {
				t.Errorf("the lease of %s cannot be extended", d.Id)
			}
		}
		p.ack(first)
		p.exactly(keys)
	})
}

// At 1/10m each new leader let another delivery through.
func TestSlowKeyRateAcrossSplitAndRestart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const keys = 8
		c, ctx := newTestCluster(t, 1), t.Context()
		config := c.config("n1", 1)
		c.start(config)
		c.waitReady()
		cl, p := c.client(), c.puller("n1")
		must(cl.SetQueue(ctx, "q", client.QueueSettings{PerKeyRate: new("1/10m")}))
		must(cl.ScheduleBatch(ctx, keyedTimers(keys)))
		p.ack(p.exactly(keys))
		c.await(cl.Split(ctx, 2))
		c.stop("n1")
		c.start(config)
		c.waitReady()
		must(c.client().Schedule(ctx, client.Timer{ID: "without-key", Queue: "q"}))
		if got := c.puller("n1").exactly(1); got[0].Id != "without-key" {
			t.Errorf("%s has passed its rate", got[0].Id)
		}
	})
}
