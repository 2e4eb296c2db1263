package tracing

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// A delivery continues the trace of its schedule, except for a recurring timer, whose trace would never end.
func TestDeliveryFollowsItsSchedule(t *testing.T) {
	t.Parallel()
	for _, recurs := range []bool{false, true} {
		recorder := tracetest.NewSpanRecorder()
		provider := sdk.NewTracerProvider(sdk.WithSampler(sdk.AlwaysSample()), sdk.WithSpanProcessor(recorder))
		tracer := &Tracer{provider: provider, tracer: provider.Tracer("test")}
		schedule := &logv1.Schedule{Id: "tea"}
		tracer.Schedule(nil, schedule)("")
		record := &raftfsm.Record{ID: "tea", Headers: schedule.Headers}
		if recurs {
			record.Extra = &logv1.Extra{Repeat: &logv1.Repeat{EveryMs: 1000}}
		}
		headers := map[string]string{}
		tracer.Deliver(executor.Delivery{Record: record}, headers)

		spans := recorder.Ended()
		if len(spans) != 2 {
			t.Fatalf("recurs %t: got %d spans, want 2", recurs, len(spans))
		}
		scheduled, delivered := spans[0].SpanContext(), spans[1].SpanContext()
		sameTrace := scheduled.TraceID() == delivered.TraceID()
		linked := len(spans[1].Links()) == 1
		if sameTrace == recurs || linked != recurs {
			t.Errorf("recurs %t: same trace %t, linked %t", recurs, sameTrace, linked)
		}
		if !strings.Contains(headers["traceparent"], delivered.SpanID().String()) {
			t.Errorf("the consumer gets %q, which lacks the span %s", headers["traceparent"], delivered.SpanID())
		}
	}
}

// A header spelt Traceparent began a new trace.
func TestHeadersMayHaveAnyCase(t *testing.T) {
	t.Parallel()
	const traceID = "11111111111111111111111111111111"
	provider := sdk.NewTracerProvider(sdk.WithSampler(sdk.AlwaysSample()))
	tracer := &Tracer{provider: provider, tracer: provider.Tracer("test")}
	for _, scheduleIsTraced := range []bool{true, false} {
		schedule := &logv1.Schedule{Id: "tea", Headers: []*logv1.Pair{
			{Key: "TRACESTATE", Value: "shop=1"},
			{Key: "Traceparent", Value: "00-" + traceID + "-2222222222222222-01"},
		}}
		if scheduleIsTraced {
			tracer.Schedule(nil, schedule)("")
		}
		headers := headersOf(schedule.Headers)
		tracer.Deliver(executor.Delivery{Record: &raftfsm.Record{ID: "tea", Headers: schedule.Headers}}, headers)
		parent := headers["traceparent"]
		if !strings.Contains(parent, traceID) || headers["Traceparent"] != parent || headers["tracestate"] != "shop=1" {
			t.Errorf("the consumer gets %v", headers)
		}
	}
}

// collector takes OTLP over HTTP and over gRPC, and tells the path of each export.
type collector struct {
	otlp.UnimplementedTraceServiceServer
	paths chan string
}

func (c collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) { c.paths <- r.URL.Path }

func (c collector) Export(context.Context, *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	c.paths <- "grpc"
	return &otlp.ExportTraceServiceResponse{}, nil
}

func TestSpansGoWhereTheVariablesSay(t *testing.T) {
	sink := collector{paths: make(chan string, 1)}
	overHTTP := httptest.NewServer(sink)
	defer overHTTP.Close()
	grpcServer := grpc.NewServer()
	otlp.RegisterTraceServiceServer(grpcServer, sink)
	overGRPC := httptest.NewUnstartedServer(grpcServer)
	overGRPC.Config.Protocols = new(http.Protocols)
	overGRPC.Config.Protocols.SetUnencryptedHTTP2(true)
	overGRPC.Start()
	defer overGRPC.Close()
	for _, c := range []struct {
		config            Config
		all, traces, want string
	}{
		{config: Config{ByEnv: OverHTTP}, all: overHTTP.URL + "/otlp", want: "/otlp/v1/traces"},
		{config: Config{ByEnv: OverHTTP}, all: overGRPC.URL, traces: overHTTP.URL + "/spans", want: "/spans"},
		{config: Config{ByEnv: OverGRPC}, all: overGRPC.URL, want: "grpc"},
		{config: Config{URL: overHTTP.URL}, all: overGRPC.URL + "/otlp", want: "/v1/traces"},
	} {
		t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", c.all)
		t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", c.traces)
		exporter, err := newExporter(c.config)
		if err != nil {
			t.Fatal(err)
		}
		if err := exporter.ExportSpans(t.Context(), tracetest.SpanStubs{{Name: "schedule"}}.Snapshots()); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if got := <-sink.paths; got != c.want {
			t.Errorf("%+v: the spans went to %s", c, got)
		}
		if err := exporter.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
