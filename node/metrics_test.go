package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/carillon-timers/carillon/client"
)

// counted reads all counters, and the counts of all histograms, of a node's registry.
func counted(t *testing.T, n *testNode) map[string]float64 {
	t.Helper()
	all, err := n.metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	series := map[string]float64{}
	for _, f := range all {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += fmt.Sprintf(" %s=%s", l.GetName(), l.GetValue())
			}
			switch f.GetType() {
			case dto.MetricType_COUNTER:
				series[name] = m.GetCounter().GetValue()
			case dto.MetricType_HISTOGRAM:
				series[name] = float64(m.GetHistogram().GetSampleCount())
			}
		}
	}
	return series
}

// TestCountersOnlyGrow: four histograms, and all counters of a shard, fell when its replica was closed and opened again, which is a
// false peak in every rate; and series came with their first event, which no rate shows.
func TestCountersOnlyGrow(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestCluster(t, 2)
		config := c.config("n1", 1)
		config.Webhooks.Allow = []string{"127.0.0.1"}
		n := c.start(config)
		c.waitReady()
		last := counted(t, n)
		for _, m := range Metrics() {
			if _, ok := last[m.Name]; !ok && len(m.Labels) == 0 && strings.HasSuffix(m.Name, "_total") {
				t.Errorf("%s is not there at the start", m.Name)
			}
		}
		c.makeEvents(n)
		look := func() {
			now := counted(t, n)
			for name, was := range last {
				if value, ok := now[name]; !ok || value < was {
					t.Errorf("%s fell from %v to %v (there: %v)", name, was, value, ok)
				}
			}
			for name, value := range now {
				if _, ok := last[name]; !ok && (value != 0 || !strings.Contains(name, " queue=")) { // nobody knows a queue's name before
					t.Errorf("%s came with its first event, at %v", name, value)
				}
			}
			last = now
		}
		look()
		look()
		expectDescribedMetrics(t, must(n.metrics.Gather()))
		for _, name := range []string{
			"carillon_lateness_seconds",
			"carillon_queue_fired_total namespace=default queue=q",
			"carillon_log_append_seconds",
			"carillon_grpc_calls_total code=NotFound method=/carillon.v1.Timers/Get",
		} {
			if last[name] == 0 {
				t.Errorf("%s is 0: nothing was tested", name)
			}
		}
		for _, r := range n.replicas.All() {
			if err := r.Shard().Close(); err != nil {
				t.Fatal(err)
			}
		}
		poller.Eventually(t, func() error {
			look()
			for _, r := range n.replicas.All() {
				if r.Reopened() == 0 {
					return errors.New("not opened again")
				}
			}
			return n.readiness()
		})
		look()
	})
}

func expectDescribedMetrics(t *testing.T, all []*dto.MetricFamily) {
	t.Helper()
	for _, m := range Metrics() {
		i := slices.IndexFunc(all, func(f *dto.MetricFamily) bool { return f.GetName() == m.Name })
		if i < 0 {
			t.Errorf("%s is described and was never there", m.Name)
			continue
		}
		kind := strings.ToLower(all[i].GetType().String())
		if (kind == "histogram") != m.Histogram || all[i].GetHelp() != m.Help {
			t.Errorf("%s is a %s, described as %+v", m.Name, kind, m)
		}
	}
}

// makeEvents has timers fire, at a worker and at a webhook, and a call fail.
func (c *testCluster) makeEvents(n *testNode) {
	t := c.t
	posted := make(chan bool, 1)
	hook := c.serve(func(http.ResponseWriter, *http.Request) { posted <- true })
	cl := c.client()
	for i := range 8 {
		if _, err := cl.Schedule(t.Context(), client.Timer{ID: fmt.Sprint("t", i), Queue: "q"}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := cl.Schedule(t.Context(), client.Timer{ID: "hook", Webhook: hook}); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Get(t.Context(), "none"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("get: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testWait)
	defer cancel()
	done := make(chan bool, 8)
	go func() { // ends the work, which the test waits for
		for range 8 {
			<-done
		}
		cancel()
	}()
	err := cl.Work(ctx, "q", func(context.Context, client.Delivery) error {
		done <- true
		return nil
	}, client.WorkOptions{DrainTimeout: time.Second})
	if err != nil {
		t.Error(err)
	}
	<-posted
	poller.Eventually(t, func() error {
		if n.webhooks.Stats().Active > 0 {
			return errors.New("the webhook is not settled")
		}
		return nil
	})
}
