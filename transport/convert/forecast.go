package convert

import (
	"cmp"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const (
	defaultForecastSteps = 60
	// maxForecastCells bounds the counts of one response, so that it fits into a message.
	maxForecastCells = 200_000
)

// ForecastQuery checks a request for a forecast and fills in its defaults.
func ForecastQuery(r *carillonv1.ForecastRequest, env Env) (raftfsm.ForecastQuery, error) {
	var first firstError
	step := time.Minute
	if r.Step != nil {
		step = r.Step.AsDuration()
	}
	if step != time.Second && step != time.Minute && step != time.Hour {
		first.check(apierr.Invalid("step", FormatSeconds(r.Step.Seconds, r.Step.Nanos), "1 s, 1 min or 1 h"))
	}
	first.check(CheckUpTo("steps", r.Steps, raftfsm.MaxForecastSteps))
	from := env.Now.UnixMilli()
	if r.From != nil {
		from = first.millis(dueMillis("from", r.From, env.Now))
	}
	if first.err != nil {
		return raftfsm.ForecastQuery{}, first.err
	}
	steps := cmp.Or(int(r.Steps), defaultForecastSteps)
	return raftfsm.ForecastQuery{
		Namespace: r.Namespace,
		Queue:     StoredQueue(r.Queue),
		From:      floorToStep(from, step.Milliseconds()),
		Step:      step.Milliseconds(),
		Steps:     steps,
		Rows:      min(raftfsm.MaxForecastRows, maxForecastCells/steps),
	}, nil
}

// floorToStep rounds down to a multiple of step, also below 0.
func floorToStep(ms, step int64) int64 { return ms - (ms%step+step)%step }

// ForecastResponse turns the rows of a forecast into the response to its query.
func ForecastResponse(q raftfsm.ForecastQuery, rows []*raftfsm.ForecastRow) *carillonv1.ForecastResponse {
	resp := &carillonv1.ForecastResponse{Start: Timestamp(q.From), Step: Duration(q.Step)}
	for _, row := range rows {
		resp.Series = append(resp.Series, &carillonv1.ForecastSeries{
			Namespace: row.Namespace,
			Queue:     raftfsm.PublicQueue(row.Queue),
			Before:    row.Before,
			Counts:    row.Counts,
			After:     row.After,
			Paused:    row.Paused,
		})
	}
	return resp
}
