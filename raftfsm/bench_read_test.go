//go:build unix

package raftfsm

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// readSizes are the timers of one shard. The larger is a shard's part of 4 million.
var readSizes = []int{25_000, 250_000}

// benchLabels gives ten timers the same order, and a third the same plan.
func benchLabels(n int) []*Pair {
	return []*Pair{{Key: "order", Value: strconv.Itoa(n / 10)}, {Key: "plan", Value: strconv.Itoa(n % 3)}}
}

// monthOfTimers are entries with timers that are due within 30 days, in no order. labels may be nil.
func monthOfTimers(timers int, labels func(n int) []*Pair) (entries [][]byte) {
	for first := 0; first < timers; first += MaxEntryCommands {
		e := &logv1.Entry{Epoch: 1, ClockMs: 1}
		for n := first; n < first+MaxEntryCommands; n++ {
			c := benchTimer(n)
			c.GetSchedule().DueMs = 10_000 + int64(n)*2_654_435_761%(30*24*hourMillis)
			if labels != nil {
				c.GetSchedule().Labels = labels(n)
			}
			e.Commands = append(e.Commands, c)
		}
		entries = append(entries, EncodeEntry(e, nil))
	}
	return entries
}

// newSpilling returns a state that can spill to a store in memory.
func newSpilling() *FSM {
	f := New(withStore(Options{}, 1000))
	f.s.level = NewestLevel
	return f
}

func applyAll(f *FSM, entries [][]byte) {
	for i, entry := range entries {
		must(f.Apply(uint64(i+1), entry))
	}
}

// BenchmarkRead is each read at two sizes, in table and store. first-µs is the first call, which may build an index.
// The store is one in memory; target T21 of jepsen-lite/measure has the real one.
func BenchmarkRead(b *testing.B) {
	order, plan := withLabels(benchLabels(12_340)[0]), withLabels(benchLabels(1)[1])
	list := func(q ListQuery) func(*FSM) {
		return func(f *FSM) { allCalls(f, q, nil) }
	}
	forecast := func(step int64, steps int) func(*FSM) {
		return func(f *FSM) { must(f.Forecast(ForecastQuery{Namespace: DefaultNamespace, Step: step, Steps: steps})) }
	}
	reads := []struct {
		name string
		read func(*FSM)
	}{
		{name: "count", read: list(ListQuery{Count: true})},
		{name: "count-shared-label", read: list(ListQuery{Count: true, Filter: plan})},
		{name: "list-rare-label", read: list(ListQuery{Filter: order})},
		{name: "page-by-due", read: list(ListQuery{ByTime: &logv1.ByTime{}, Limit: 50})},
		{name: "page-by-due-shared-label", read: list(ListQuery{ByTime: &logv1.ByTime{}, Limit: 50, Filter: plan})},
		{name: "forecast-hour", read: forecast(60_000, 60)},
		{name: "forecast-month", read: forecast(hourMillis, 30*24)},
	}
	for _, timers := range readSizes {
		f := newSpilling()
		applyAll(f, monthOfTimers(timers, benchLabels))
		for _, place := range []string{"memory", "store"} {
			if place == "store" {
				must(f.Spill(context.Background(), spillAll, between(nil)))
			}
			for _, r := range reads {
				b.Run(fmt.Sprintf("%s/%s/timers=%d", r.name, place, timers), func(b *testing.B) {
					began := time.Now()
					r.read(f)
					first := time.Since(began)
					for b.Loop() {
						r.read(f)
					}
					b.ReportMetric(float64(first.Microseconds()), "first-µs")
				})
			}
		}
	}
}

// BenchmarkPriceOfReads is what the indexes and counters add to a schedule and to a spill.
func BenchmarkPriceOfReads(b *testing.B) {
	const timers = 100_000
	for _, c := range []struct {
		name     string
		labels   func(n int) []*Pair
		forecast bool
	}{
		{name: "plain"},
		{name: "two-labels", labels: benchLabels},
		{name: "after-a-forecast", forecast: true},
	} {
		b.Run(c.name, func(b *testing.B) {
			entries := monthOfTimers(timers, c.labels)
			var apply, spill time.Duration
			var heap int64
			for b.Loop() {
				f := newSpilling()
				if c.forecast {
					must(f.Forecast(ForecastQuery{Step: 1000, Steps: 1}))
				}
				before, start := heapBytes(), cpu()
				applyAll(f, entries)
				apply += cpu() - start
				heap, start = heapBytes()-before, cpu()
				must(f.Spill(context.Background(), spillAll, between(nil)))
				spill += cpu() - start
			}
			b.ReportMetric(float64(apply.Nanoseconds())/float64(b.N*timers), "apply-cpu-ns/timer")
			b.ReportMetric(float64(spill.Nanoseconds())/float64(b.N*timers), "spill-cpu-ns/timer")
			b.ReportMetric(float64(heap)/timers, "B/timer")
			b.ReportMetric(0, "ns/op")
		})
	}
}
