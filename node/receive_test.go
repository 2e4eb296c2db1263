package node

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// One node is asked for what all lead, while another goes: each timer comes, and none that is at most once is lost to a full answer.
func TestReceiveAcrossAFailover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 6)
		c.startAll(3)
		cl, came := c.client("n1"), map[string]bool{}
		for round := 1; round <= 2; round++ {
			for i := range 30 {
				id := fmt.Sprint(round, "/", i)
				must(cl.Schedule(t.Context(), client.Timer{
					ID:         id,
					After:      300 * time.Millisecond,
					Queue:      fmt.Sprint("q", i%2),
					Payload:    []byte(id),
					AtMostOnce: round == 1,
				}))
			}
			if round == 2 {
				c.nodes["n2"].cancel()
			}
			poller.Eventually(t, func() error {
				r := must(c.httpClient().Post(
					"http://"+c.nodes["n1"].Addrs().HTTP+"/v1/deliveries/receive",
					"",
					strings.NewReader(`{"queues":["q0","q1"],"max":4,"wait":"5s","ack":true}`),
				))
				defer r.Body.Close()
				var got struct{ Deliveries []struct{ Text string } }
				if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.StatusCode != 200 || len(got.Deliveries) > 4 {
					t.Fatalf("got %d %v, %v", r.StatusCode, got, err)
				}
				for _, d := range got.Deliveries {
					came[d.Text] = true
				}
				if pending := must(cl.Status(t.Context())).Pending; len(came) < 30*round || pending > 0 {
					return fmt.Errorf("%d came, %d are pending", len(came), pending)
				}
				return nil
			})
		}
		c.stop("n3")
		poller.Eventually(t, func() error {
			w := httptest.NewRecorder()
			c.nodes["n1"].http.ServeHTTP(
				w,
				httptest.NewRequest("POST", "/v1/deliveries/receive", strings.NewReader(`{"queue":"q"}`)),
			)
			if w.Code != 503 {
				return fmt.Errorf("without a majority: %d %s", w.Code, w.Body)
			}
			return nil
		})
	})
}

func TestOneWorkerForSeveralQueuesAndTheVitalsOfIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, level := newTestCluster(t, 2), new(slog.LevelVar)
		c.startWith(c.config("n1", 1), Deps{LogLevel: level})
		c.waitReady()
		cl := c.client()
		for _, queue := range []string{"a", "b", "c"} {
			must(cl.Schedule(t.Context(), client.Timer{ID: queue, After: time.Millisecond, Queue: queue}))
		}
		ctx, done := context.WithTimeout(t.Context(), testWait)
		defer done()
		var came atomic.Int64
		err := cl.WorkQueues(ctx, []string{"a", "b", "a"}, func(_ context.Context, d client.Delivery) error {
			if d.Queue == "c" || came.Add(1) == 2 {
				done()
			}
			return nil
		}, client.WorkOptions{Concurrency: 1})
		v := must(cl.SetLogLevel(t.Context(), client.LogLevel{Level: "debug"})).Nodes[0]
		if err != nil || came.Load() != 2 || v.Fired != 2 || len(v.Lateness) == 0 || level.Level() != slog.LevelDebug {
			t.Errorf("%d came, %v; vitals %+v", came.Load(), err, v)
		}
	})
}

// A page whose name was made to lead to a node reads without an Origin.
func TestReadsUnderAnotherSitesName(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll(1)
		for host, want := range map[string]int{
			"other.example":     403,
			"other.example.":    403,
			"carillon":          200,
			"carillon.shop.svc": 200,
			"127.0.0.1":         200,
		} {
			w := httptest.NewRecorder()
			if c.nodes["n1"].http.ServeHTTP(w, httptest.NewRequest("GET", "http://"+host+":7480/v1/timers", nil)); w.Code != want {
				t.Errorf("%s: got %d %s, want %d", host, w.Code, w.Body, want)
			}
		}
	})
}
