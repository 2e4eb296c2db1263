package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// tenant is a client of a namespace, which is created with the settings.
func (c *testCluster) tenant(namespace string, s client.NamespaceSettings) *client.Client {
	cl := c.dial(client.Config{Addrs: []string{c.nodes["n1"].Addrs().Client}, Namespace: namespace})
	must(cl.CreateNamespace(c.t.Context(), namespace, s))
	return cl
}

func timersIn(after time.Duration, count int) (timers []client.Timer) {
	for i := range count {
		timers = append(timers, client.Timer{ID: fmt.Sprint(i), After: after, Queue: "q"})
	}
	return timers
}

func TestNamespaces(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 4)
		c.startAll(3)
		testQuotas(t, c)
		testUndoKeepsTheQuota(t, c)
		testUndoBooksNothingTwice(t, c)
		testRates(t, c)
		testDelete(t, c)
	})
}

func testQuotas(t *testing.T, c *testCluster) {
	ctx := t.Context()
	shop := c.tenant("shop", client.NamespaceSettings{MaxTimers: new(int64(10)), MaxBytes: new(int64(100)), Lease: new(2 * time.Minute)})
	expect := func(namespace string, i, bytes int, want string) { // at one node after the other
		t.Helper()
		body := fmt.Sprintf(
			`{"timer":{"namespace":%q,"id":"%d","delay":"1h","queue":"q","text":%q},"requestId":"r"}`,
			namespace,
			i,
			strings.Repeat("x", bytes),
		)
		poller.Eventually(t, func() error {
			url := "http://" + c.nodes[fmt.Sprint("n", 1+i%3)].Addrs().HTTP + "/v1/timers/schedule"
			if answer := c.overHTTP(nil, url, body); answer != want {
				return fmt.Errorf("timer %d: %s", i, answer)
			}
			return nil
		})
	}
	for i := range 10 {
		expect("shop", i, 5, "200")
	}
	spread := func(timers int64) { // so that no answer hangs on how quick the other nodes are
		poller.Eventually(t, func() error {
			for id, n := range c.nodes {
				has := int64(0)
				for _, s := range must(peerrpc.Usage.Call(ctx, n.peers, id, &logv1.UsageQuery{Namespace: "shop"})).Shards {
					has += metadata.ByName(s.Namespaces, "shop").GetTimers()
				}
				if has != timers {
					return fmt.Errorf("%s has %d", id, has)
				}
			}
			return nil
		})
	}
	spread(10)
	expect("shop", 10, 5, "429 LIMIT_REACHED")
	expect("shop", 9, 5, "200") // a write that is repeated
	expect("other", 10, 5, "200")
	must(shop.Cancel(ctx, "0"))
	spread(9)
	expect("shop", 11, 56, "429 LIMIT_REACHED")
	expect("shop", 12, 55, "200")
	spread(10)
	ns := must(shop.UpdateNamespace(ctx, "shop", client.NamespaceSettings{MaxTimers: new(int64(0))}))
	if ns.Timers != 10 || ns.Bytes != 100 || ns.MaxTimers != nil || *ns.MaxBytes != 100 {
		t.Errorf("%+v", ns)
	}
	_, err := shop.Schedule(ctx, client.Timer{ID: "headers", After: time.Hour, Queue: "q", Headers: map[string]string{"k": "v"}})
	if !strings.Contains(fmt.Sprint(err), "the quota of namespace shop, 100 bytes") {
		t.Errorf("a header in a namespace that is at its bytes: %v", err)
	}
	expect("shop", 13, 0, "200")
	if lease := must(shop.Get(ctx, "13")).Retry.Lease; lease != 2*time.Minute {
		t.Errorf("lease %v", lease)
	}

	// A namespace was refused for its bytes while the list showed fewer than its quota.
	must(shop.UpdateNamespace(ctx, "shop", client.NamespaceSettings{MaxBytes: new(int64(107))}))
	must(shop.Schedule(ctx, client.Timer{ID: "keyed", After: time.Hour, Queue: "q", Key: "seven-b"}))
	ns = must(shop.UpdateNamespace(ctx, "shop", client.NamespaceSettings{}))
	if ns.Bytes != 100 || ns.QuotaBytes != 107 {
		t.Errorf("%d bytes of payloads and %d for the quota, want 100 and 107", ns.Bytes, ns.QuotaBytes)
	}
}

// Who cancelled in bulk, filled the quota again and undid the job had twice the quota.
func testUndoKeepsTheQuota(t *testing.T, c *testCluster) {
	ctx, cl := t.Context(), c.tenant("regrets", client.NamespaceSettings{})
	timers := timersIn(time.Hour, 16)
	must(cl.ScheduleBatch(ctx, timers[:10]))
	job := must(cl.AwaitJob(ctx, must(cl.StartJob(ctx, client.Bulk{Action: "cancel", All: true})), nil))
	must(cl.ScheduleBatch(ctx, timers[10:]))
	undo := func(quota int64, state, refusal string) {
		t.Helper()
		must(cl.UpdateNamespace(ctx, "regrets", client.NamespaceSettings{MaxTimers: &quota}))
		poller.Eventually(t, func() error {
			job = must(cl.AwaitJob(ctx, must(cl.UndoJob(ctx, job.Name)), nil))
			count := must(cl.Count(ctx, client.CountQuery{}))
			if count > quota {
				t.Fatalf("%d timers, the quota is %d", count, quota)
			}
			if count != quota || job.State != state || job.Refusal != refusal {
				return fmt.Errorf("%d timers after %+v", count, job)
			}
			return nil
		})
	}
	undo(10, "stopped", "namespace regrets is at its quota of 10 timers: make room, and undo again")
	undo(16, "undone", "")
}

// Timers that their program had scheduled again were booked a second time: the undo stopped before the one that had
// room, however often it was asked.
func testUndoBooksNothingTwice(t *testing.T, c *testCluster) {
	ctx, cl := t.Context(), c.tenant("again", client.NamespaceSettings{})
	timers := timersIn(time.Hour, 4)
	for i := range timers {
		timers[i].ID = fmt.Sprint("{one}", i)
	}
	must(cl.ScheduleBatch(ctx, timers))
	job := must(cl.AwaitJob(ctx, must(cl.StartJob(ctx, client.Bulk{Action: "cancel", All: true})), nil))
	must(cl.ScheduleBatch(ctx, timers[:3]))
	must(cl.UpdateNamespace(ctx, "again", client.NamespaceSettings{MaxTimers: new(int64(5))}))
	poller.Eventually(t, func() error {
		if job = must(cl.AwaitJob(ctx, must(cl.UndoJob(ctx, job.Name)), nil)); job.State != "undone" || job.Undone != 1 {
			return fmt.Errorf("%+v", job)
		}
		return nil
	})
}

// Even if each node took the whole rate for its own, these would take a second; and all come through.
func testRates(t *testing.T, c *testCluster) {
	slow := c.tenant("slow", client.NamespaceSettings{ScheduleRate: new(int64(30)), DeliveryRate: new(int64(30))})
	ctx, cancel := context.WithTimeout(t.Context(), testWait)
	defer cancel()
	began := time.Now()
	timers := timersIn(time.Millisecond, 125)
	for i := range 25 {
		timers[i].AtMostOnce = true
	}
	must(slow.ScheduleBatch(ctx, timers))
	scheduled := time.Now()
	work(t, slow, "q").wait(t, "", len(timers))
	if scheduled.Sub(began) < time.Second || time.Since(scheduled) < time.Second {
		t.Errorf("scheduled in %v, delivered in %v", scheduled.Sub(began), time.Since(scheduled))
	}
}

func testDelete(t *testing.T, c *testCluster) {
	ctx := t.Context()
	leaves := c.tenant("leaves", client.NamespaceSettings{Retention: new(time.Hour)})
	stays := c.tenant("stays", client.NamespaceSettings{})
	must(leaves.ScheduleBatch(ctx, timersIn(time.Hour, 1500)))
	must(stays.ScheduleBatch(ctx, timersIn(time.Hour, 20)))
	must(leaves.Pause(ctx, "1", client.Pause{}))
	must(leaves.Schedule(ctx, client.Timer{
		ID:    "dead",
		After: time.Millisecond,
		Queue: "doomed",
		Retry: client.RetryPolicy{MaxAttempts: 1},
	}))
	working, stop := context.WithCancel(ctx)
	must(0, leaves.Work(working, "doomed", func(context.Context, client.Delivery) error {
		stop()
		return fmt.Errorf("no")
	}, client.WorkOptions{}))
	must(stays.CreateToken(ctx, client.Token{Name: "theirs", Roles: []string{"read"}, Namespaces: []string{"leaves"}}))
	must(stays.DeleteNamespace(ctx, "leaves"))
	poller.Eventually(t, func() error {
		if all := fmt.Sprint(must(stays.Namespaces(ctx))); strings.Contains(all, "leaves") {
			return fmt.Errorf("namespaces %s", all)
		}
		return nil
	})
	left, others := must(leaves.Count(ctx, client.CountQuery{})), must(stays.Count(ctx, client.CountQuery{}))
	if left != 0 || others != 20 || !must(stays.Tokens(ctx))[0].Revoked {
		t.Errorf("%d are left, and %d others; tokens %v", left, others, must(stays.Tokens(ctx)))
	}
}

// Did it fire last night? A namespace with a retention knows, also after a restart.
func TestRetention(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := newTestCluster(t, 1), t.Context()
		c.startAll(1)
		settings := map[string]client.NamespaceSettings{"keeps": {Retention: new(48 * time.Hour)}, "forgets": {}}
		for name, s := range settings {
			cl := c.tenant(name, s)
			must(cl.ScheduleBatch(ctx, timersIn(time.Millisecond, 1)))
			working, stop := context.WithCancel(ctx)
			must(0, cl.Work(working, "q", func(context.Context, client.Delivery) error { stop(); return nil }, client.WorkOptions{}))
		}
		c.stop("n1")
		c.startWith(c.config("n1", 1), Deps{Now: func() time.Time { return time.Now().Add(12 * time.Hour) }})
		c.waitReady()
		for name, s := range settings {
			story, err := c.tenant(name, s).Explain(ctx, "0")
			if name == "keeps" && story.Timer.State.String() != "fired" || name == "forgets" && !errors.Is(err, client.ErrNotFound) {
				t.Errorf("%s: %+v, %v", name, story, err)
			}
		}
	})
}
