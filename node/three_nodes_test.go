package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

const clusterShards = 4

// The life of a cluster of three: it forms, keeps and fires timers, answers through any node, loses a node and gets it
// back, and is found whole after all three came back on other ports.
func TestThreeNodes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, clusterShards)
		c.startAll(3)
		c.scheduleWorkAck(t)
		c.tutorialOrder(t)
		c.anyNodeAnswers(t)
		c.views(t)
		c.serveHTTP(t)
		c.stopAndBack(t)
		c.restartAll(t)
	})
}

// collector works a queue.
type collector struct {
	mu  sync.Mutex
	got []client.Delivery // guarded by mu
}

// work starts to work a queue until the test ends.
func work(t *testing.T, cl *client.Client, queue string) *collector {
	t.Helper()
	c := &collector{}
	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() {
		_ = cl.Work(ctx, queue, func(_ context.Context, d client.Delivery) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.got = append(c.got, d)
			return nil
		}, client.WorkOptions{Concurrency: 8}) // it ends with ctx; what it lacks wait misses
	})
	t.Cleanup(func() { cancel(); working.Wait() })
	return c
}

// wait waits until n different timers with the prefix have come, and returns their first deliveries in the order of their
// dispatch.
func (c *collector) wait(t *testing.T, prefix string, n int) []client.Delivery {
	t.Helper()
	var first []client.Delivery
	poller.Eventually(t, func() error {
		first = first[:0]
		seen := map[string]bool{}
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, d := range c.got {
			if strings.HasPrefix(d.ID, prefix) && !seen[d.ID] {
				seen[d.ID] = true
				first = append(first, d)
			}
		}
		if len(first) < n {
			return fmt.Errorf("%d of %d timers came", len(first), n)
		}
		return nil
	})
	slices.SortStableFunc(first, func(a, b client.Delivery) int { return a.HandedOut.Compare(b.HandedOut) })
	return first
}

func (c *testCluster) scheduleWorkAck(t *testing.T) {
	cl := c.client()
	worker := work(t, cl, "basic")
	var want []string
	for i := range 40 {
		id := fmt.Sprint("basic-", i)
		want = append(want, id)
		_, err := cl.Schedule(t.Context(), client.Timer{
			ID:      id,
			After:   150 * time.Millisecond,
			Queue:   "basic",
			Payload: []byte(id),
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	var ids []string
	for _, d := range worker.wait(t, "basic-", len(want)) {
		ids = append(ids, d.ID)
		if d.HandedOut.Before(d.Due) {
			t.Errorf("%s was dispatched %v early", d.ID, d.Due.Sub(d.HandedOut))
		}
		if string(d.Payload) != d.ID {
			t.Errorf("%s came with payload %q", d.ID, d.Payload)
		}
	}
	slices.Sort(ids)
	slices.Sort(want)
	if !slices.Equal(ids, want) {
		t.Errorf("delivered %v", ids)
	}
	poller.Eventually(t, func() error { // the ack of the last may still be on its way
		for _, id := range want {
			if s, err := cl.Get(t.Context(), id); err != nil || s.State != client.Fired {
				return fmt.Errorf("%s: state %v, %w", id, s.State, err)
			}
		}
		return nil
	})
}

// The order test of the small wheel in the field's tutorials, scaled down, over all shards.
func (c *testCluster) tutorialOrder(t *testing.T) {
	const unit = 20 * time.Millisecond // the smallest gap is two of them
	cl := c.client()
	worker := work(t, cl, "order")
	for s := range clusterShards { // once these have come the streams to all leaders are open
		if _, err := cl.Schedule(t.Context(), client.Timer{ID: "warm-{" + idOf(s, clusterShards) + "}", Queue: "order"}); err != nil {
			t.Fatal(err)
		}
	}
	worker.wait(t, "warm-", clusterShards)
	scheduleOrder(t, cl, "order/", unit)
	var got []string
	for _, d := range worker.wait(t, "order/", 6) {
		got = append(got, strings.TrimPrefix(d.ID, "order/"))
	}
	if want := []string{"1", "3", "5", "9", "12", "25"}; !slices.Equal(got, want) {
		t.Errorf("order %v, want %v", got, want)
	}
}

func scheduleOrder(t *testing.T, cl *client.Client, prefix string, unit time.Duration) {
	t.Helper()
	start := time.Now().Add(200 * time.Millisecond)
	var timers []client.Timer
	for _, delay := range []int{9, 3, 5, 1, 25, 12} {
		timers = append(timers, client.Timer{ID: fmt.Sprint(prefix, delay), Due: start.Add(time.Duration(delay) * unit), Queue: "order"})
	}
	results, err := cl.ScheduleBatch(t.Context(), timers)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range results {
		if r.Err != nil {
			t.Fatalf("%s: %v", timers[i].ID, r.Err)
		}
	}
}

// epochs of all shards, once each has a leader that fires.
func (c *testCluster) epochs(t *testing.T, cl *client.Client) []int64 {
	t.Helper()
	var epochs []int64
	poller.Eventually(t, func() error {
		epochs = nil
		shards, err := cl.Shards(t.Context())
		for _, s := range shards {
			if !s.Firing {
				return fmt.Errorf("shard %d does not fire", s.ID)
			}
			epochs = append(epochs, s.Epoch)
		}
		return err
	})
	return epochs
}

func (c *testCluster) timers(id string) carillonv1.TimersClient {
	return carillonv1.NewTimersClient(c.conn(id))
}

// Every node takes every call: batches over all shards, reads, cancels and lists, whoever leads.
func (c *testCluster) anyNodeAnswers(t *testing.T) {
	for _, id := range []string{"n1", "n2", "n3"} {
		api := c.timers(id)
		batch := &carillonv1.ScheduleBatchRequest{}
		for i := range 20 {
			batch.Items = append(batch.Items, &carillonv1.ScheduleRequest{
				Timer: &carillonv1.Timer{
					Id:     fmt.Sprintf("any-%s-%02d", id, i),
					When:   inAnHour,
					Target: &carillonv1.Timer_Queue{Queue: "later"},
				},
				// A change of leadership in this moment may leave an outcome unknown.
				IfExists: carillonv1.IfExists_IF_EXISTS_KEEP,
			})
		}
		poller.Eventually(t, func() error {
			resp, err := api.ScheduleBatch(t.Context(), batch)
			for i, r := range resp.GetResults() {
				if r.GetOk() == nil {
					return fmt.Errorf("%s: item %d: %v", id, i, r.GetError())
				}
			}
			return err
		})
		got, err := api.Get(t.Context(), &carillonv1.GetRequest{Id: "any-n1-07"})
		if err != nil || got.Timer.Timer.Id != "any-n1-07" {
			t.Errorf("%s: get: %v, %v", id, got, err)
		}
	}
	var listed []string
	for cursor, more := "", true; more; more = cursor != "" {
		page, err := c.timers("n2").List(t.Context(), &carillonv1.ListRequest{Prefix: "any-", Limit: 7, Cursor: cursor})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range page.Timers {
			listed = append(listed, s.Timer.Id)
		}
		cursor = page.NextCursor
	}
	if len(listed) != 60 || !slices.IsSorted(listed) {
		t.Errorf("listed %d: %v", len(listed), listed)
	}
	cancelled, err := c.timers("n3").Cancel(t.Context(), &carillonv1.CancelRequest{Id: "any-n1-07"})
	if err != nil || cancelled.Outcome != carillonv1.CancelOutcome_CANCEL_OUTCOME_CANCELLED {
		t.Errorf("cancel: %v, %v", cancelled, err)
	}
}

func (c *testCluster) views(t *testing.T) {
	cl := c.client()
	c.epochs(t, cl)
	poller.Eventually(t, func() error { // a leader may change between two calls
		status, err := cl.Status(t.Context())
		if err != nil ||
			!status.Ready ||
			status.Shards != clusterShards ||
			status.MembersAlive != 3 ||
			status.ShardsWithLeader != clusterShards {
			return fmt.Errorf("status %+v, %v", status, err)
		}
		members, err := cl.Members(t.Context())
		leads, replicas := 0, 0
		for _, m := range members {
			leads += m.Leads
			replicas += m.Replicas
			if !m.Alive || m.ClientAddr != c.nodes[m.ID].Addrs().Client {
				return fmt.Errorf("member %+v", m)
			}
		}
		if err != nil || len(members) != 3 || leads != clusterShards || replicas != 3*clusterShards {
			return fmt.Errorf("members %+v, %v", members, err)
		}
		shards, err := cl.Shards(t.Context())
		if err != nil || len(shards) != clusterShards {
			return fmt.Errorf("shards %+v, %v", shards, err)
		}
		for _, s := range shards {
			if s.Leader == "" || !s.Firing || len(s.Replicas) != 3 {
				return fmt.Errorf("shard %+v", s)
			}
		}
		return nil
	})
}

func (c *testCluster) serveHTTP(t *testing.T) {
	poller.Eventually(t, func() error {
		for path, want := range map[string]string{"/healthz": "ok", "/readyz": "ready", "/metrics": "carillon_shard_pending_timers"} {
			if code, body := c.httpGet("n1", path); code != 200 || !strings.Contains(body, want) {
				return fmt.Errorf("%s: %d, %.200s", path, code, body)
			}
		}
		return nil
	})
	if code, _ := c.httpGet("n1", "/debug/pprof/"); code != 404 {
		t.Errorf("pprof is served though it is off: %d", code)
	}
}

// stopAndBack stops the node that leads most: its leaderships go to others, and come back once it is back and has caught up.
func (c *testCluster) stopAndBack(t *testing.T) {
	cl := c.client()
	state, _ := c.nodes["n1"].metadata.Watch()
	preferred := map[string]int{}
	for s := range state.Shards {
		preferred[state.ReplicasOf(s)[0]]++
	}
	leaders := func() (map[string]int, error) {
		shards, err := cl.Shards(t.Context())
		leads := map[string]int{}
		for _, s := range shards {
			if s.Firing {
				leads[s.Leader]++
			}
		}
		return leads, err
	}
	config := c.config("n2", 0)
	if took := c.stop("n2"); took > config.StopTimeout {
		t.Errorf("the stop took %v", took)
	}
	poller.Eventually(t, func() error {
		leads, err := leaders()
		if err != nil || leads["n2"] != 0 || leads["n1"]+leads["n3"] != clusterShards {
			return fmt.Errorf("leaders %v, %w", leads, err)
		}
		return nil
	})
	if _, err := cl.Schedule(t.Context(), client.Timer{ID: "while-away", After: time.Hour, Queue: "later"}); err != nil {
		t.Fatal(err)
	}
	c.start(config)
	c.waitReady()
	poller.Eventually(t, func() error {
		leads, err := leaders()
		if err != nil || leads["n2"] != preferred["n2"] {
			return fmt.Errorf("leaders %v, want %v; %w", leads, preferred, err)
		}
		return nil
	})
}

func (c *testCluster) restartAll(t *testing.T) {
	c.stopAll()
	for _, id := range []string{"n3", "n1", "n2"} {
		c.start(c.config(id, 0))
	}
	c.waitReady()
	cl := c.client()
	for _, id := range []string{"while-away", "any-n2-19"} {
		if s, err := cl.Get(t.Context(), id); err != nil || s.State != client.Pending {
			t.Errorf("%s: state %v, %v", id, s.State, err)
		}
	}
	poller.Eventually(t, func() error { // the metadata group has learnt the new addresses
		members, err := cl.Members(t.Context())
		state, _ := c.nodes["n1"].metadata.Watch()
		for _, m := range members {
			if at := state.Members[m.ID].Client; at != c.nodes[m.ID].Addrs().Client {
				return fmt.Errorf("%s is recorded at %s", m.ID, at)
			}
		}
		return err
	})
}
