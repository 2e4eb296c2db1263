package node

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// The concurrency of a queue is that of the cluster: it is reached, wherever the timers lie, and never exceeded.
func TestQueueConcurrency(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 6)
		c.startAll(3)
		cl := c.client()
		for queue, limit := range map[string]int{"one": 1, "seven": 7, "{tagged}": 7} {
			ctx, stop := context.WithCancel(t.Context())
			must(cl.SetQueue(ctx, queue, client.QueueSettings{Concurrency: &limit}))
			timers := timersIn(0, 30)
			for i := range timers {
				timers[i].ID, timers[i].Queue = fmt.Sprint(queue, i), queue
			}
			var running atomic.Int64
			var worker sync.WaitGroup
			goOn := make(chan struct{})
			worker.Go(func() {
				_ = cl.Work(ctx, queue, func(context.Context, client.Delivery) error {
					if n := running.Add(1); int(n) > limit {
						t.Errorf("%s: %d at once", queue, n)
					}
					<-goOn
					running.Add(-1)
					return nil
				}, client.WorkOptions{Concurrency: 64})
			})
			must(cl.ScheduleBatch(ctx, timers))
			depth := func(ready, out int) {
				poller.Eventually(t, func() error {
					all := must(cl.Queues(ctx))
					q := all[slices.IndexFunc(all, func(q client.Queue) bool { return q.Name == queue })]
					if int(q.Ready) != ready || int(q.InFlight) != out || q.Consumers != 1 {
						return fmt.Errorf("%+v", q)
					}
					return nil
				})
			}
			depth(len(timers)-limit, limit)
			close(goOn)
			depth(0, 0)
			stop()
			worker.Wait()
		}
	})
}

// Deliveries that were in flight when a queue got its first limit did not count against it.
func TestANewLimitCountsWhatIsInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 6)
		c.startAll(3)
		cl := c.client()
		ctx, stop := context.WithCancel(t.Context())
		var worker sync.WaitGroup
		defer worker.Wait()
		defer stop()
		const limit = 4
		timers := timersIn(0, 3*limit)
		var running atomic.Int64
		began, finish := make(chan string, len(timers)), make(chan struct{})
		worker.Go(func() {
			_ = cl.Work(ctx, timers[0].Queue, func(_ context.Context, d client.Delivery) error {
				if n := running.Add(1); n > limit {
					t.Errorf("%d at once", n)
				}
				began <- d.ID
				select {
				case <-finish:
				case <-ctx.Done():
				}
				running.Add(-1)
				return nil
			}, client.WorkOptions{Concurrency: 64})
		})
		must(cl.ScheduleBatch(ctx, timers[:limit]))
		for range limit {
			<-began
		}

		must(cl.SetQueue(ctx, timers[0].Queue, client.QueueSettings{Concurrency: new(limit)}))
		poller.Eventually(t, func() error {
			for id, n := range c.nodes {
				if len(n.state().Tenancy.Queues) == 0 {
					return fmt.Errorf("%s does not know the limit", id)
				}
			}
			return nil
		})
		must(cl.ScheduleBatch(ctx, timers[limit:]))
		for range timers[limit:] {
			finish <- struct{}{}
			<-began // the answer has made room for one
		}
	})
}

// A restored timer once fired on holidays, and out of a paused queue; and a node that had just started refused what needs a feature level.
func TestBackupHasSettings(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		from, to, ctx := newTestCluster(t, 1), newTestCluster(t, 2), t.Context()
		from.startAll(1)
		to.startAll(1)
		must(from.client().PutCalendar(ctx, client.Calendar{Name: "off", Days: []string{"2030-05-01"}}))
		must(from.client().PauseQueue(ctx, "q", 0))
		must(from.client().CreateNamespace(ctx, "shop", client.NamespaceSettings{MaxTimers: new(int64(7))}))
		must(from.client().CreateNamespace(ctx, "both", client.NamespaceSettings{MaxTimers: new(int64(8))}))
		must(to.client().CreateNamespace(ctx, "both", client.NamespaceSettings{MaxTimers: new(int64(9))}))
		var file bytes.Buffer
		n := from.nodes["n1"].Node
		must(0, n.backups.Backup(ctx, nil, func(c *carillonv1.BackupChunk) error { _, err := file.Write(c.Data); return err }))
		n = to.nodes["n1"].Node
		must(n.backups.Restore(ctx, &file, false))
		days, paused := must(to.client().Calendars(ctx))[0].Days, must(to.client().Queues(ctx))[0].Paused
		if got := fmt.Sprint(days, paused); got != "[2030-05-01] true" {
			t.Error(got)
		}
		if got := n.state().Tenancy.Namespaces; got["shop"].GetMaxTimers() != 7 || got["both"].GetMaxTimers() != 9 {
			t.Errorf("namespaces: %v", got)
		}
		to.stopAll()
		n.metadata = metadatatest.NewStore(new(peerrpctest.Network).Node("n1")) // as after a start: no metadata yet
		if n.clusterView().Level() != raftfsm.NewestLevel || n.dataDir.Record().RulesVersion == 0 {
			t.Error("the data directory has not kept the feature level, or that there are rules to wait for")
		}
	})
}
