package history

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	"github.com/carillon-timers/carillon/node/internal/replica"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/histogram"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// startNode runs the recorder of a node that delivers at a steady rate, always equally late. Its member n3 is down.
func startNode(t *testing.T, network *peerrpctest.Network, id string, perSecond uint64, lateBucket int) *Recorder {
	started := time.Now()
	r := New(Deps{
		Peers:   network.Node(id),
		Members: func() []string { return []string{"n1", "n2", "n3"} },
		Now:     time.Now,
		Totals: func() replica.Totals {
			totals := replica.Totals{Fired: perSecond * uint64(time.Since(started).Seconds())}
			totals.DispatchLateness.Counts = append(make([]uint64, lateBucket), totals.Fired)
			return totals
		},
	})
	go r.Run(t.Context())
	return r
}

func ask(t *testing.T, r *Recorder, step time.Duration) *carillonv1.HistoryResponse {
	t.Helper()
	response, err := r.OfCluster(t.Context(), &carillonv1.HistoryRequest{Step: durationpb.New(step)})
	if err != nil {
		t.Fatal(err)
	}
	return response
}

func TestTheNodesAreAddedUpSinceTheirStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var network peerrpctest.Network
		first := startNode(t, &network, "n1", 90, 10)
		time.Sleep(12 * time.Second) // the second node starts in the middle of an interval
		startNode(t, &network, "n2", 10, 50)
		time.Sleep(10 * time.Second)

		response := ask(t, first, interval)
		var rates []float64
		for _, step := range response.Steps {
			if step.Nodes > 0 {
				rates = append(rates, math.Round(step.DeliveriesPerSecond))
			}
		}
		if want := []float64{90, 90, 100, 100}; !slices.Equal(rates, want) || !slices.Equal(response.Silent, []string{"n3"}) {
			t.Errorf("got the rates %v without %v, want %v without n3", rates, response.Silent, want)
		}
		last := response.Steps[steps-1]
		got := []int64{last.LatenessMedian.AsDuration().Microseconds(), last.LatenessP99.AsDuration().Microseconds()}
		if want := []int64{histogram.BucketBound(10), histogram.BucketBound(50)}; !slices.Equal(got, want) {
			t.Errorf("got a median and a p99 of %v, want %v", got, want)
		}
	})
}

func TestAnHourIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := startNode(t, new(peerrpctest.Network), "n1", 7, 0)
		time.Sleep(2*time.Hour + sampleDelay/2)
		for i, step := range ask(t, r, maxStep).Steps {
			if step.DeliveriesPerSecond != 7 {
				t.Errorf("step %d: got %v, want 7 deliveries a second", i, step)
			}
		}
		if len(r.samples) != maxSamples {
			t.Errorf("got %d samples, want %d", len(r.samples), maxSamples)
		}
		for _, step := range []time.Duration{-interval, 0, 7 * time.Second, time.Hour} {
			_, err := r.OfCluster(t.Context(), &carillonv1.HistoryRequest{Step: durationpb.New(step)})
			if !apierr.IsInvalid(err) {
				t.Errorf("a step of %v: got %v, want a refusal", step, err)
			}
		}
	})
}
