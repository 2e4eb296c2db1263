package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Deleting a namespace dropped its pauses before its timers, so the whole backlog was delivered.
func TestDeletedNamespaceDeliversNothing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 4), t.Context()
		config := c.config("n1", 1)
		config.Webhooks.Allow = []string{"127.0.0.1"}
		n := c.start(config)
		c.waitReady()
		var posted atomic.Int64
		hook := c.serve(func(http.ResponseWriter, *http.Request) { posted.Add(1) })

		shop := c.tenant("shop", client.NamespaceSettings{})
		must(shop.PauseQueue(ctx, "q", 0))
		must(shop.PauseQueue(ctx, hook, 0))
		timers := timersIn(time.Millisecond, 1000)
		for i := range 100 {
			timers[i].Queue, timers[i].Webhook = "", hook
			timers[100+i].AtMostOnce = true
		}
		for _, result := range must(shop.ScheduleBatch(ctx, timers)) {
			must(0, result.Err)
		}
		worker := work(t, shop, "q")

		must(shop.DeleteNamespace(ctx, "shop"))
		if allowed, limited := n.limits.Allow("shop"); n.state().Tenancy.Namespaces["shop"].GetDeleting() && (allowed > 0 || !limited) {
			t.Error("queues that are not paused deliver during the deletion")
		}
		poller.Eventually(t, func() error {
			if left := n.state().Tenancy; len(left.Namespaces)+len(left.Queues) > 0 {
				return fmt.Errorf("left: %v", left.Stored)
			}
			return nil
		})
		worker.mu.Lock()
		defer worker.mu.Unlock()
		if len(worker.got) > 0 || posted.Load() > 0 {
			t.Errorf("%d timers reached the worker, and %d the webhook", len(worker.got), posted.Load())
		}
	})
}

// A deletion must go on until no dead letter is left, or a later namespace of the same name would inherit the rest.
func TestDeletionPurgesAllDeadLetters(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const letters = 1000 // several times what one purge removes
		c, ctx := newTestCluster(t, 1), t.Context()
		n := c.start(c.config("n1", 1))
		c.waitReady()
		shop := c.tenant("shop", client.NamespaceSettings{})
		countLetters := func() (count int) {
			for _, err := range shop.DeadLetters(ctx, client.DeadQuery{}) {
				must(0, err)
				count++
			}
			return count
		}

		timers := timersIn(time.Millisecond, letters)
		for i := range timers {
			timers[i].Retry.MaxAttempts = 1
		}
		must(shop.ScheduleBatch(ctx, timers))
		working, stopWorking := context.WithCancel(ctx)
		var worker sync.WaitGroup
		defer worker.Wait()
		defer stopWorking()
		worker.Go(func() {
			fail := func(context.Context, client.Delivery) error { return errors.New("failed") }
			_ = shop.Work(working, "q", fail, client.WorkOptions{})
		})
		poller.Eventually(t, func() error {
			if count := countLetters(); count != letters {
				return fmt.Errorf("%d of %d timers are dead", count, letters)
			}
			return nil
		})

		must(shop.DeleteNamespace(ctx, "shop"))
		poller.Eventually(t, func() error {
			if n.state().Tenancy.Namespaces["shop"] != nil {
				return errors.New("the deletion has not ended")
			}
			return nil
		})
		if left := countLetters(); left > 0 {
			t.Errorf("%d dead letters outlived their namespace", left)
		}
	})
}

// A backup that is made in the middle of a deletion must not bring the namespace's timers back to life.
func TestDeletionSurvivesRestore(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		from, to, ctx := newTestCluster(t, 1), newTestCluster(t, 1), t.Context()
		from.start(from.config("n1", 1))
		to.startAll(1)
		from.waitReady()
		must(from.tenant("shop", client.NamespaceSettings{}).ScheduleBatch(ctx, timersIn(time.Hour, 5)))
		must(from.client().ScheduleBatch(ctx, timersIn(time.Hour, 3)))

		n := from.nodes["n1"].Node
		must(n.metadata.UpdateTenancy(ctx, func(all *logv1.Tenancy) error {
			metadata.ByName(all.Namespaces, "shop").Deleting = true
			return nil
		}))
		var file bytes.Buffer
		must(0, n.backups.Backup(ctx, nil, func(c *carillonv1.BackupChunk) error {
			_, err := file.Write(c.Data)
			return err
		}))
		from.stopAll()

		target := to.nodes["n1"].Node
		restored := must(target.backups.Restore(ctx, &file, false))
		if left := target.state().Tenancy.Namespaces; restored.Timers != 3 || len(left) > 0 {
			t.Errorf("restored %d timers and the namespaces %v, want 3 and none", restored.Timers, left)
		}
	})
}
