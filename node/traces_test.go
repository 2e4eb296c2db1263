package node

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/raftfsm"
)

// spanSink takes OTLP, and keeps each span by its ID.
type spanSink struct{ spans sync.Map }

func (c *spanSink) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	data := &otlp.TracesData{}
	for _, resource := range must(data, proto.Unmarshal(must(io.ReadAll(r.Body)), data)).ResourceSpans {
		for _, span := range resource.ScopeSpans[0].Spans {
			c.spans.Store(hex.EncodeToString(span.SpanId), span)
		}
	}
}

// ancestry names a span and its parents, up to one that is not ours.
func (c *spanSink) ancestry(id string) string {
	found, _ := c.spans.Load(id)
	span, ok := found.(*otlp.Span)
	if !ok {
		return id
	}
	return span.Name + span.Status.GetMessage() + " < " + c.ancestry(hex.EncodeToString(span.ParentSpanId))
}

func TestATraceLeadsFromTheCallerToTheConsumer(t *testing.T) {
	t.Parallel()
	const caller = "00-11111111111111111111111111111111-2222222222222222-01"
	var spans spanSink
	posted := make(chan string, 1)
	c := newRealCluster(t, 2)
	sink := c.serve(spans.ServeHTTP)
	hook := c.serve(func(_ http.ResponseWriter, r *http.Request) { posted <- r.Header.Get("Traceparent") })
	config := c.config("n1", 1)
	config.Traces, config.Webhooks.Allow = sink, []string{"127.0.0.1"}
	n := c.start(config)
	c.waitReady()
	overHTTP := func(method, path, body string) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
		r.Header.Set("Traceparent", caller)
		if n.http.ServeHTTP(w, r); w.Code != 200 {
			t.Fatal(w.Body)
		}
		return w.Body.String()
	}
	overHTTP("PUT", "/v1/timers/hook", `{"in":0,"webhook":"`+hook+`"}`)
	cl := c.client()
	for range 2 { // each has another span, and is the same write all the same
		must(cl.Schedule(t.Context(), client.Timer{
			ID:        "q",
			After:     time.Millisecond,
			Queue:     "q",
			RequestID: "r",
			Headers:   map[string]string{"traceparent": caller},
		}))
	}
	must(cl.Schedule(t.Context(), client.Timer{
		ID:     "full",
		After:  time.Hour,
		Queue:  "q",
		Labels: map[string]string{"k": strings.Repeat("v", raftfsm.MaxAttributeBytes-1)},
	}))
	carriers := map[string]string{"": overHTTP("POST", "/v1/deliveries/receive", `{"queue":"q","wait":"1m"}`), "webhook < ": <-posted}
	c.stop("n1")
	for first, carrier := range carriers {
		_, rest, _ := strings.Cut(carrier, caller[:36])
		id, _, _ := strings.Cut(rest, "-")
		if got, want := spans.ancestry(id), first+"deliver < schedule < 2222222222222222"; got != want {
			t.Errorf("%s: got %q, want %q", carrier, got, want)
		}
	}
}
