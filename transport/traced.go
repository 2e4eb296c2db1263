package transport

import (
	"context"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// tracedBackend puts a span around each schedule, by whichever call it has come.
type tracedBackend struct {
	Backend
	tracer *tracing.Tracer
}

func (b tracedBackend) Apply(ctx context.Context, commands []*raftfsm.Command) []Outcome {
	caller := map[string]string{"traceparent": header(ctx, "traceparent"), "tracestate": header(ctx, "tracestate")}
	ends := make([][]func(failure string), len(commands))
	for i, command := range commands {
		for _, c := range append([]*raftfsm.Command{command}, command.GetAtomic().GetCommands()...) {
			if schedule := c.GetSchedule(); schedule != nil {
				ends[i] = append(ends[i], b.tracer.Schedule(caller, schedule))
			}
		}
	}
	outcomes := b.Backend.Apply(ctx, commands)
	for i, o := range outcomes {
		for _, end := range ends[i] {
			if o.Err != nil || o.Code != raftfsm.OK {
				end(refusalOf(commands[i], o).Error())
			} else {
				end("")
			}
		}
	}
	return outcomes
}
