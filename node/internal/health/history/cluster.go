package history

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// sampleDelay is how long after the end of an interval all nodes have sampled it, although their clocks differ a little.
const sampleDelay = time.Second

// OfCluster adds up the history of all members.
func (r *Recorder) OfCluster(ctx context.Context, request *carillonv1.HistoryRequest) (*carillonv1.HistoryResponse, error) {
	step := interval
	if request.Step != nil {
		step = request.Step.AsDuration()
	}
	if step < interval || step > maxStep || step%interval != 0 {
		return nil, apierr.Invalid("step", step.String(), "a multiple of 5s, up to 1m")
	}
	end := r.deps.Now().Add(-sampleDelay).Truncate(interval)
	start := end.Add(-steps * step)

	ctx, cancel := context.WithTimeout(ctx, nodereport.Timeout)
	defer cancel()
	query := peerrpc.HistoryQuery{StartMillis: start.UnixMilli(), StepMillis: step.Milliseconds()}
	answers, errs := peerrpc.History.CallAll(ctx, r.deps.Peers, r.deps.Members(), query)

	response := &carillonv1.HistoryResponse{
		Start:   timestamppb.New(start),
		Step:    durationpb.New(step),
		Overall: activityOf(answers, 0, steps),
		Silent:  stringset.Keys(errs),
	}
	for i := range steps {
		response.Steps = append(response.Steps, activityOf(answers, i, i+1))
	}
	return response, nil
}

// activityOf sums up what all nodes have counted from one step up to another, which is left out.
func activityOf(nodes map[string][]peerrpc.Counts, from, to int) *carillonv1.Activity {
	activity := &carillonv1.Activity{}
	var all peerrpc.Counts
	for _, byStep := range nodes {
		var node peerrpc.Counts
		for i := from; i < min(to, len(byStep)); i++ {
			add(&node, byStep[i])
		}
		if node.Seconds == 0 {
			continue
		}
		activity.Nodes++
		activity.DeliveriesPerSecond += float64(node.Fired) / node.Seconds
		activity.RetriesPerSecond += float64(node.Redelivered) / node.Seconds
		activity.WritesPerSecond += float64(node.Writes) / node.Seconds
		add(&all, node)
	}
	activity.LatenessMedian = quantile(all.Lateness, 0.5)
	activity.LatenessP99 = quantile(all.Lateness, 0.99)
	return activity
}

// quantile returns the bound within which a share of the values lies, or nil if there are none.
func quantile(histogram map[int64]uint64, share float64) *durationpb.Duration {
	var total, seen uint64
	for _, count := range histogram {
		total += count
	}
	rank := uint64(math.Ceil(share * float64(total)))
	for _, micros := range slices.Sorted(maps.Keys(histogram)) {
		seen += histogram[micros]
		if seen >= rank {
			return durationpb.New(time.Duration(micros) * time.Microsecond)
		}
	}
	return nil
}
