package fardisk

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

const (
	benchBatch       = 20_000
	benchRecordBytes = 150
)

func benchStore(b *testing.B, batches int) farstore.Store {
	stores, _ := newStores(b)
	store := must(stores.Create())
	for batch := range batches {
		check(b, addTimers(store, batch*benchBatch, benchBatch, benchRecordBytes))
	}
	return store
}

// BenchmarkWrite does not count the compactions that run beside it.
func BenchmarkWrite(b *testing.B) {
	store := benchStore(b, 0)
	written := 0
	for b.Loop() {
		b.StopTimer()
		due, ids := timers(written, benchBatch, benchRecordBytes)
		b.StartTimer()
		check(b, store.Write(noRest, due, ids))
		written += benchBatch
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(written), "ns/timer")
}

func BenchmarkGet(b *testing.B) {
	const batches = 14
	store := benchStore(b, batches)
	for name, first := range map[string]int{"present": 0, "absent": batches * benchBatch} {
		var keys [][]byte
		for n := range batches * benchBatch {
			keys = append(keys, idKey(first+n*7919%(batches*benchBatch)))
		}
		b.Run(name, func(b *testing.B) {
			view := store.View()
			defer view.Close()
			for n := 0; b.Loop(); n++ {
				must(view.Get(keys[n%len(keys)]))
			}
		})
	}
}

func BenchmarkView(b *testing.B) {
	store := benchStore(b, 4)
	key := idKey(-1)
	for b.Loop() {
		view := store.View()
		must(view.Get(key))
		view.Close()
	}
}

func BenchmarkOpen500Tables(b *testing.B) {
	stores, _ := newStores(b)
	store := must(stores.Create())
	due, _ := timers(0, 500, benchRecordBytes)
	check(b, store.Write(noRest, slices.Collect(slices.Chunk(due, 1))...))
	dir := filepath.Join(b.TempDir(), "checkpoint")
	check(b, store.Checkpoint(dir))
	for b.Loop() {
		must(stores.Open(dir))
	}
}
