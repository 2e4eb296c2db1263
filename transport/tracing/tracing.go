package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/redact"
)

// flushTimeout is how long a stop waits for the collector.
const flushTimeout = time.Second

// The transports of OTLP.
const (
	OverHTTP = "http"
	OverGRPC = "grpc"
)

// Config says where spans go. The SDK of OpenTelemetry also reads its own variables, as OTEL_TRACES_SAMPLER.
type Config struct {
	// URL is that of OTLP over HTTP; without a path /v1/traces is meant.
	URL string
	// ByEnv is OverHTTP or OverGRPC. Without a URL, it sends spans to the endpoint that OpenTelemetry's variables name.
	ByEnv         string
	Node, Version string
	Logger        *slog.Logger
}

// Tracer makes the spans of one node.
type Tracer struct {
	provider *sdk.TracerProvider
	tracer   trace.Tracer
	exporter sdk.SpanExporter
}

// New returns nil if the config names no destination.
func New(c Config) (*Tracer, error) {
	if c.URL == "" && c.ByEnv == "" {
		return nil, nil
	}
	exporter, err := newExporter(c)
	if err != nil {
		return nil, fmt.Errorf("create trace exporter: %w", err)
	}
	self, err := resource.Merge(resource.NewSchemaless(
		attribute.String("service.name", "carillon"),
		attribute.String("service.instance.id", c.Node),
		attribute.String("service.version", c.Version),
	), resource.Environment())
	if err != nil {
		return nil, fmt.Errorf("describe node for traces: %w", err)
	}
	provider := sdk.NewTracerProvider(sdk.WithResource(self))
	return &Tracer{
		provider: provider,
		tracer:   provider.Tracer("carillon"),
		exporter: &loggingExporter{SpanExporter: exporter, log: c.Logger},
	}, nil
}

func newExporter(c Config) (sdk.SpanExporter, error) {
	ctx := context.Background()
	switch {
	case c.URL == "" && c.ByEnv == OverGRPC:
		return otlptracegrpc.New(ctx)
	case c.URL == "":
		return otlptracehttp.New(ctx)
	}
	to, err := url.Parse(c.URL)
	if err != nil {
		return nil, err
	}
	if strings.Trim(to.Path, "/") == "" {
		to.Path = "/v1/traces"
	}
	return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(to.String()))
}

// Run sends spans until the context ends.
func (t *Tracer) Run(ctx context.Context) error {
	t.provider.RegisterSpanProcessor(sdk.NewBatchSpanProcessor(t.exporter))
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	_ = t.provider.Shutdown(ctx) // a collector that is away is no failure of the node
	return nil
}

// loggingExporter logs when the collector begins to fail. Only the batch processor touches it.
type loggingExporter struct {
	sdk.SpanExporter
	log     *slog.Logger
	failing bool
}

func (l *loggingExporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	err := l.SpanExporter.ExportSpans(ctx, spans)
	if err != nil && !l.failing {
		l.log.Warn("failed to export traces", "error", redact.URLsIn(err.Error()))
	}
	l.failing = err != nil
	return nil
}

// Schedule begins the span of a schedule. Its parent is the span in the timer's headers, or else the one in the call's.
// The span is written into the timer's headers if they have room. A touch and an apply are left unchanged, because a
// header that differs would make each of them a change.
func (t *Tracer) Schedule(call map[string]string, s *logv1.Schedule) (end func(failure string)) {
	headers := headersOf(s.Headers)
	ctx, span := t.tracer.Start(extract(extract(context.Background(), call), headers), "schedule",
		trace.WithSpanKind(trace.SpanKindProducer),
		timerAttributes(s.Namespace, s.Id, s.Queue))
	if !span.SpanContext().IsSampled() || s.Touch != nil || s.Apply != nil {
		return endFunc(span)
	}
	inject(ctx, headers)
	var pairs []*logv1.Pair
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		pairs = append(pairs, &logv1.Pair{Key: name, Value: headers[name]})
	}
	size := len(s.ContentType)
	for _, p := range slices.Concat(pairs, s.Labels) {
		size += len(p.Key) + len(p.Value)
	}
	if size <= raftfsm.MaxAttributeBytes {
		s.Headers = pairs
	}
	return endFunc(span)
}

// Deliver records a delivery, and writes its span into the headers that the consumer gets.
func (t *Tracer) Deliver(d executor.Delivery, headers map[string]string) {
	if ctx, traced := t.deliverySpan(d); traced {
		inject(ctx, headers)
	}
}

// Post records a delivery, and begins the span of its post to a host. The post must carry the returned headers.
func (t *Tracer) Post(d executor.Delivery, host string) (headers map[string]string, end func(failure string)) {
	ctx, traced := t.deliverySpan(d)
	if !traced {
		return nil, func(string) {}
	}
	ctx, span := t.tracer.Start(ctx, "webhook",
		trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("carillon.webhook.host", host)))
	headers = map[string]string{}
	inject(ctx, headers)
	return headers, endFunc(span)
}

// deliverySpan records the span of a delivery, which lasts from the due time to the dispatch. For a recurring timer it
// begins a new trace that links to the schedule, because one trace would grow for ever.
func (t *Tracer) deliverySpan(d executor.Delivery) (_ context.Context, traced bool) {
	r := d.Record
	if t == nil || len(r.Headers) == 0 {
		return nil, false
	}
	ctx := extract(context.Background(), headersOf(r.Headers))
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return nil, false
	}
	readyAt := min(max(r.NextDue, r.Created), d.DispatchedAt)
	options := []trace.SpanStartOption{
		trace.WithSpanKind(trace.SpanKindConsumer),
		timerAttributes(r.Namespace, r.ID, r.Queue),
		trace.WithTimestamp(time.UnixMilli(readyAt)),
		trace.WithAttributes(
			attribute.Int("carillon.attempt", int(d.Token.Attempt)+1),
			attribute.Int("carillon.shard", int(d.Token.Shard)),
		),
	}
	if r.Extra.GetRepeat() != nil {
		options = append(options, trace.WithNewRoot(), trace.WithLinks(trace.LinkFromContext(ctx)))
	}
	ctx, span := t.tracer.Start(ctx, "deliver", options...)
	span.End(trace.WithTimestamp(time.UnixMilli(d.DispatchedAt)))
	return ctx, true
}

// timerAttributes identifies a timer. The strings are copied, as in headersOf, because they may point into the buffer
// of a request, which a span outlives.
func timerAttributes(namespace, id, queue string) trace.SpanStartOption {
	return trace.WithAttributes(
		attribute.String("messaging.system", "carillon"),
		attribute.String("carillon.namespace", strings.Clone(namespace)),
		attribute.String("messaging.message.id", strings.Clone(id)),
		attribute.String("messaging.destination.name", strings.Clone(raftfsm.PublicQueue(queue))),
	)
}

func headersOf(pairs []*logv1.Pair) map[string]string {
	headers := make(map[string]string, len(pairs)+1)
	for _, p := range pairs {
		headers[p.Key] = strings.Clone(p.Value)
	}
	return headers
}

// carrier is the headers of a timer. W3C Trace Context lets their names have any case, and a program that injects into
// an http.Header writes Traceparent.
type carrier map[string]string

func (c carrier) Keys() []string { return slices.Sorted(maps.Keys(c)) }

// Get prefers the name in lower case, which is the one that it is given.
func (c carrier) Get(name string) string {
	if value, found := c[name]; found {
		return value
	}
	for _, other := range c.Keys() {
		if strings.EqualFold(other, name) {
			return c[other]
		}
	}
	return ""
}

// Set also updates the other spellings, so that a consumer finds the same span under the name that its producer used.
func (c carrier) Set(name, value string) {
	for other := range c {
		if strings.EqualFold(other, name) {
			c[other] = value
		}
	}
	c[name] = value
}

func extract(ctx context.Context, headers map[string]string) context.Context {
	return propagation.TraceContext{}.Extract(ctx, carrier(headers))
}

func inject(ctx context.Context, headers map[string]string) {
	propagation.TraceContext{}.Inject(ctx, carrier(headers))
}

func endFunc(span trace.Span) func(failure string) {
	return func(failure string) {
		if failure != "" {
			span.SetStatus(codes.Error, strings.ToValidUTF8(failure, ""))
		}
		span.End()
	}
}
