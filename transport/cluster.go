package transport

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// cluster serves carillon.v1.Cluster.
type cluster struct {
	carillonv1.UnimplementedClusterServer
	server *Server
}

func (c *cluster) Status(ctx context.Context, _ *carillonv1.StatusRequest) (*carillonv1.StatusResponse, error) {
	return c.server.backend.Status(ctx)
}

func (c *cluster) Members(ctx context.Context, _ *carillonv1.MembersRequest) (*carillonv1.MembersResponse, error) {
	return c.server.backend.Members(ctx)
}

func (c *cluster) Shards(ctx context.Context, _ *carillonv1.ShardsRequest) (*carillonv1.ShardsResponse, error) {
	return c.server.backend.ShardList(ctx)
}

func (c *cluster) Forecast(ctx context.Context, r *carillonv1.ForecastRequest) (*carillonv1.ForecastResponse, error) {
	q, err := readForecast(r, c.server.limits().in(r.Namespace))
	if err != nil {
		return nil, err
	}
	rows, err := c.server.backend.Forecast(ctx, q)
	if err != nil {
		return nil, err
	}
	resp := &carillonv1.ForecastResponse{Start: moment(q.From), Step: millis(q.Step)}
	for _, row := range rows {
		resp.Series = append(resp.Series, &carillonv1.ForecastSeries{
			Namespace: row.Namespace, Queue: ShownQueue(row.Queue), Before: row.Before, Counts: row.Counts, After: row.After, Paused: row.Paused,
		})
	}
	return resp, nil
}

// Limits of a forecast.
const (
	defaultForecastSteps = 60
	// forecastCells bounds the numbers of one answer, so that it fits into a message.
	forecastCells = 200_000
)

func readForecast(r *carillonv1.ForecastRequest, l limits) (q raftfsm.ForecastQuery, err error) {
	step := time.Minute
	if r.Step != nil {
		step = r.Step.AsDuration()
	}
	if step != time.Second && step != time.Minute && step != time.Hour {
		return q, invalid("step", showSeconds(r.Step.Seconds, r.Step.Nanos), "1 s, 1 min or 1 h")
	}
	if err := checkUpTo("steps", r.Steps, raftfsm.MaxForecastSteps); err != nil {
		return q, err
	}
	from := l.now.UnixMilli()
	if r.From != nil {
		if from, err = dueMillis("from", r.From, l.now); err != nil {
			return q, err
		}
	}
	steps := cmp.Or(int(r.Steps), defaultForecastSteps)
	return raftfsm.ForecastQuery{
		Namespace: r.Namespace, Queue: QueueOf(r.Queue), From: floorTo(from, step.Milliseconds()), Step: step.Milliseconds(), Steps: steps,
		Rows: min(raftfsm.MaxForecastRows, forecastCells/steps),
	}, nil
}

// floorTo is the whole step at or before a time.
func floorTo(ms, step int64) int64 { return ms - (ms%step+step)%step }

// Monitor is what looks into the nodes' processes.
type Monitor interface {
	Vitals(ctx context.Context) (*carillonv1.VitalsResponse, error)
	SetLogLevel(ctx context.Context, r *carillonv1.SetLogLevelRequest) (*carillonv1.VitalsResponse, error)
}

func (c *cluster) Vitals(ctx context.Context, _ *carillonv1.VitalsRequest) (*carillonv1.VitalsResponse, error) {
	return c.server.config.Monitor.Vitals(ctx)
}

func (c *cluster) SetLogLevel(ctx context.Context, r *carillonv1.SetLogLevelRequest) (*carillonv1.VitalsResponse, error) {
	if !slices.Contains([]string{"debug", "info", "warn", "error"}, strings.ToLower(r.Level)) {
		return nil, invalid("level", show(r.Level), "debug, info, warn or error")
	}
	return c.server.config.Monitor.SetLogLevel(ctx, r)
}
