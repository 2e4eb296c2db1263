package transport

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// tracedBackend puts a span around each schedule, whichever method it came by.
type tracedBackend struct {
	Backend
	tracer *tracing.Tracer
}

func (b tracedBackend) Apply(ctx context.Context, commands []*raftfsm.Command) []Outcome {
	parent := map[string]string{
		"traceparent": header(ctx, "traceparent"),
		"tracestate":  strings.Join(metadata.ValueFromIncomingContext(ctx, "tracestate"), ","), // it may come in parts
	}
	endSpans := make([][]func(failure string), len(commands))
	for i, command := range commands {
		withItems := append([]*raftfsm.Command{command}, command.GetAtomic().GetCommands()...)
		for _, c := range withItems {
			if schedule := c.GetSchedule(); schedule != nil {
				endSpans[i] = append(endSpans[i], b.tracer.Schedule(parent, schedule))
			}
		}
	}
	outcomes := b.Backend.Apply(ctx, commands)
	for i, outcome := range outcomes {
		for _, end := range endSpans[i] {
			failure := ""
			if outcome.failed() {
				failure = errorOf(commands[i], outcome).Error()
			}
			end(failure)
		}
	}
	return outcomes
}
