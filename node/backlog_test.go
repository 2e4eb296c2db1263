package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// backlogTimers is the length of the backlogs of these tests.
const backlogTimers = 300

// withBacklogOnDisk runs a story on a node with two shards that has memory for hardly any timer. Before it, a backlog
// of timers like the template has fallen due in a paused queue.
func withBacklogOnDisk(t *testing.T, template func(*testCluster) client.Timer, story func(*testCluster, *client.Client)) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		config := c.config("n1", 1)
		config.TimerMemory = 1
		config.Webhooks.Allow = []string{testHost}
		cl := c.run(config, Deps{})
		timer := template(c)
		must(cl.PauseQueue(t.Context(), timer.Queue+timer.Webhook, 0))
		var timers []client.Timer
		for i := range backlogTimers {
			timer.ID, timer.After, timer.Payload = farID(i), time.Second, make([]byte, 1<<10)
			timers = append(timers, timer)
		}
		must(cl.ScheduleBatch(t.Context(), timers))
		time.Sleep(10 * time.Second)
		if storage := must(cl.Status(t.Context())).Storage; storage.OnDisk < backlogTimers*9/10 {
			t.Fatalf("the backlog is not on disk: %+v", storage)
		}
		story(c, cl)
	})
}

func forWorkers(*testCluster) client.Timer { return client.Timer{Queue: "q", Key: "k"} }

// expectWaitReason fails unless explain gives all these reasons for the last timer of the backlog.
func expectWaitReason(t *testing.T, cl *client.Client, reasons ...string) {
	t.Helper()
	events := must(cl.Explain(t.Context(), farID(backlogTimers-1))).Events
	for _, reason := range reasons {
		if !slices.ContainsFunc(events, func(e client.Event) bool { return strings.Contains(e.Text, reason) }) {
			t.Errorf("explain does not say %q: %v", reason, events)
		}
	}
}

// A queue whose due timers were on disk once showed nothing overdue.
func TestABacklogOnDiskShowsInAllReports(t *testing.T) {
	withBacklogOnDisk(t, forWorkers, func(c *testCluster, cl *client.Client) {
		t := c.t
		if q := must(cl.Queues(t.Context()))[0]; q.Ready != backlogTimers || q.Overdue < 9*time.Second {
			t.Errorf("the queue is listed as %+v", q)
		}
		if overdue := must(cl.Status(t.Context())).Overdue; overdue != backlogTimers {
			t.Errorf("the cluster has %d overdue timers, want %d", overdue, backlogTimers)
		}
		_, metrics := c.httpGet("n1", "/metrics")
		for _, want := range []string{
			fmt.Sprint(`carillon_queue_ready{namespace="default",queue="q"} `, backlogTimers),
			"carillon_queues_unattended 1",
			"carillon_cold_load_lag_seconds 0", // the loader is not to blame
		} {
			if !strings.Contains(metrics, want+"\n") {
				t.Errorf("the metrics lack %q", want)
			}
		}
		expectWaitReason(t, cl, `queue "q" is paused`, "on disk")
		must(cl.ResumeQueue(t.Context(), "q"))
		expectWaitReason(t, cl, "no worker is connected", "on disk")
	})
}

func TestAPollThatDoesNotWaitDrainsABacklogOnDisk(t *testing.T) {
	withBacklogOnDisk(t, forWorkers, func(c *testCluster, cl *client.Client) {
		must(cl.ResumeQueue(c.t.Context(), "q"))
		url := "http://" + c.nodes["n1"].Addrs().HTTP + "/v1/deliveries/receive"
		for came := 0; came < backlogTimers; {
			response := must(c.httpClient().Post(url, "", strings.NewReader(`{"queue":"q","max":7,"ack":true}`)))
			var got struct{ Deliveries []struct{} }
			err := json.NewDecoder(response.Body).Decode(&got)
			response.Body.Close()
			if err != nil || len(got.Deliveries) == 0 {
				c.t.Fatalf("after %d timers the poll got nothing: %v", came, err)
			}
			came += len(got.Deliveries)
		}
	})
}

func TestLimitsHoldAndAreReachedInABacklogOnDisk(t *testing.T) {
	const gap = 100 * time.Millisecond
	for name, settings := range map[string]client.QueueSettings{
		"rate":         {Rate: new("10/s")},
		"per-key rate": {PerKeyRate: new("10/s")},
		"concurrency":  {Concurrency: new(1)},
	} {
		t.Run(name, func(t *testing.T) {
			withBacklogOnDisk(t, forWorkers, func(c *testCluster, cl *client.Client) {
				t := c.t
				must(cl.SetQueue(t.Context(), "q", settings))
				must(cl.ResumeQueue(t.Context(), "q"))
				ctx, cancel := context.WithTimeout(t.Context(), backlogTimers/2*gap)
				defer cancel()
				var worker sync.WaitGroup
				defer worker.Wait()
				worker.Go(func() {
					_ = cl.Work(ctx, "q", func(context.Context, client.Delivery) error { // it ends with the context
						time.Sleep(gap)
						return nil
					}, client.WorkOptions{Concurrency: 8})
				})
				time.Sleep(backlogTimers / 3 * gap)
				expectWaitReason(t, cl, "is at", name)
				status := must(cl.Status(t.Context()))
				if done := backlogTimers - status.Pending; done < backlogTimers/3*9/10 || done > backlogTimers/3+1 {
					t.Errorf("%d timers are done, want about %d", done, backlogTimers/3)
				}
				if looksForOtherKeys := settings.PerKeyRate != nil; !looksForOtherKeys && status.Storage.InMemory > backlogTimers/10 {
					t.Errorf("timers are loaded that cannot start: %+v", status.Storage)
				}
			})
		})
	}
}

func TestABacklogOnDiskIsPostedToItsWebhook(t *testing.T) {
	var url string
	forWebhook := func(c *testCluster) client.Timer {
		url = c.serve(func(http.ResponseWriter, *http.Request) {})
		return client.Timer{Webhook: url}
	}
	withBacklogOnDisk(t, forWebhook, func(c *testCluster, cl *client.Client) {
		must(cl.ResumeQueue(c.t.Context(), url))
		time.Sleep(3 * time.Second)
		if pending := must(cl.Status(c.t.Context())).Pending; pending != 0 {
			c.t.Errorf("%d timers are still pending", pending)
		}
	})
}
