package history

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/shard/histogram"
)

const (
	// interval is the time between two samples.
	interval = 5 * time.Second
	// steps is how many steps a response has, and maxStep is the longest step.
	steps   = 60
	maxStep = time.Minute
	// maxSamples has one to spare, because a response ends before the newest sample while that is fresh.
	maxSamples = int(steps*maxStep/interval) + 1
)

// Deps are what a Recorder needs from the rest of the node.
type Deps struct {
	Peers *peerrpc.Peers
	// Members includes this node once it belongs to a cluster.
	Members func() []string
	Totals  func() replica.Totals
	Now     func() time.Time
}

// sample is what this node has counted since the sample before.
type sample struct {
	// startMillis is the beginning of the interval that it stands for.
	startMillis int64
	counts      peerrpc.Counts
}

// Recorder keeps the history of this node, and collects that of the cluster.
type Recorder struct {
	deps Deps // set before sharing

	mu sync.Mutex
	// samples has the oldest first. Guarded by mu.
	samples []sample
}

// New returns a Recorder, and registers its peer method.
func New(deps Deps) *Recorder {
	r := &Recorder{deps: deps}
	peerrpc.History.Handle(deps.Peers, r.onHistory)
	return r
}

// Run takes samples until the context ends.
func (r *Recorder) Run(ctx context.Context) error {
	before := r.deps.Totals()
	sampled := r.deps.Now()
	for {
		now := r.deps.Now()
		end := now.Add(interval / 10).Truncate(interval).Add(interval) // skips an end that a sleep has only just missed
		loop.Sleep(ctx, end.Sub(now))
		if ctx.Err() != nil {
			return nil
		}
		totals := r.deps.Totals()
		now = r.deps.Now()
		if elapsed := now.Sub(sampled); elapsed > 0 { // the clock may have been set back
			r.keep(sample{
				startMillis: now.Round(interval).Add(-interval).UnixMilli(),
				counts:      countsBetween(before, totals, elapsed),
			})
		}
		before = totals
		sampled = now
	}
}

func (r *Recorder) keep(s sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) == maxSamples {
		r.samples = slices.Delete(r.samples, 0, 1)
	}
	r.samples = append(r.samples, s)
}

func countsBetween(before, after replica.Totals, elapsed time.Duration) peerrpc.Counts {
	counts := peerrpc.Counts{
		Seconds:     elapsed.Seconds(),
		Fired:       increase(before.Fired, after.Fired),
		Redelivered: increase(before.Redelivered, after.Redelivered),
		Writes:      increase(before.Commands, after.Commands),
		Lateness:    map[int64]uint64{},
	}
	for bucket, count := range after.DispatchLateness.Counts {
		if bucket < len(before.DispatchLateness.Counts) {
			count = increase(before.DispatchLateness.Counts[bucket], count)
		}
		if count > 0 {
			counts.Lateness[histogram.BucketBound(bucket)] = count
		}
	}
	return counts
}

// increase is 0 for a counter that has fallen, which can happen for a moment while a replica closes.
func increase(before, after uint64) uint64 { return after - min(before, after) }

// onHistory adds up this node's samples by step.
func (r *Recorder) onHistory(_ context.Context, _ peerrpc.Caller, query peerrpc.HistoryQuery) ([]peerrpc.Counts, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	byStep := make([]peerrpc.Counts, steps)
	for _, s := range r.samples {
		offset := s.startMillis - query.StartMillis
		if offset >= 0 && offset < steps*query.StepMillis {
			add(&byStep[offset/query.StepMillis], s.counts)
		}
	}
	return byStep, nil
}

func add(sum *peerrpc.Counts, more peerrpc.Counts) {
	sum.Seconds += more.Seconds
	sum.Fired += more.Fired
	sum.Redelivered += more.Redelivered
	sum.Writes += more.Writes
	if sum.Lateness == nil {
		sum.Lateness = map[int64]uint64{}
	}
	for bound, count := range more.Lateness {
		sum.Lateness[bound] += count
	}
}
