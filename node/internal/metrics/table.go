package metrics

import (
	"reflect"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/shard/histogram"
)

// metric is a description together with the current value.
type metric struct {
	name   string
	help   string
	labels []string
	// value is a number, a bool, a duration or a histogram, or one of these for each value of a label.
	value any
}

type (
	labeled    map[string]any
	histograms map[string]promHistogram
)

// table is a list of metrics.
type table []metric

// add appends a metric. It has a label for each level of maps in its value.
func (t *table) add(name string, value any, help string, labels ...string) {
	*t = append(*t, metric{name: "carillon_" + name, help: help, labels: labels, value: value})
}

// withLabels gives all metrics the labels whose values are supplied when the table is exported.
func (t table) withLabels(labels ...string) table {
	for i := range t {
		t[i].labels = slices.Concat(labels, t[i].labels)
	}
	return t
}

func toLabeled[K ~string, V any](values map[K]V) labeled {
	converted := labeled{}
	for label, value := range values {
		converted[string(label)] = value
	}
	return converted
}

// number converts a value for Prometheus: a duration to seconds, and true to 1.
func number(value any) float64 {
	if duration, ok := value.(time.Duration); ok {
		return duration.Seconds()
	}
	switch v := reflect.ValueOf(value); {
	case v.CanInt():
		return float64(v.Int())
	case v.CanUint():
		return float64(v.Uint())
	case v.CanFloat():
		return v.Float()
	case v.Bool():
		return 1
	}
	return 0
}

// promHistogram is in the form of Prometheus: each bucket counts the values up to its bound in seconds.
type promHistogram struct {
	count   uint64
	seconds float64
	buckets map[float64]uint64
}

// latencyBounds are the usual bounds of buckets, in microseconds.
var latencyBounds = []int64{
	50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
	1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000, 60_000_000,
}

func latency(fine histogram.Snapshot) promHistogram { return coarsen(fine, latencyBounds) }

// coarsen merges a histogram's fine buckets. Each counts at its upper bound, so nothing looks faster than it was.
func coarsen(fine histogram.Snapshot, bounds []int64) promHistogram {
	buckets := make(map[float64]uint64, len(bounds))
	next, seen := 0, uint64(0)
	for _, bound := range bounds {
		for next < len(fine.Counts) && histogram.BucketBound(next) <= bound {
			seen += fine.Counts[next]
			next++
		}
		buckets[float64(bound)/1e6] = seen
	}
	return promHistogram{count: fine.Count, seconds: float64(fine.Sum) / 1e6, buckets: buckets}
}
