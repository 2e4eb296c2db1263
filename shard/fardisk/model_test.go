package fardisk

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/raftfsm/farstore/farstoretest"
)

// pair is a real thing and its model.
type pair[T any] struct{ real, model T }

// modelRun does the same random things to a store and to its model.
type modelRun struct {
	t           *testing.T
	random      *rand.Rand
	stores      pair[farstore.Stores]
	store       pair[farstore.Store]
	views       []pair[farstore.View]
	checkpoints []string
}

// The runs are in bubbles one after the other, as the tests of the packages above are: what Pebble keeps in its
// pools must not belong to an earlier bubble.
func TestStoreAgreesWithItsModel(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runModel(t, seed) })
		})
	}
}

func runModel(t *testing.T, seed uint64) {
	stores, _ := newStores(t)
	r := &modelRun{
		t:      t,
		random: rand.New(rand.NewPCG(seed, 0)),
		stores: pair[farstore.Stores]{real: stores, model: &farstoretest.Stores{}},
	}
	r.store.real = must(r.stores.real.Create())
	r.store.model = must(r.stores.model.Create())
	defer func() {
		for _, view := range r.views {
			view.real.Close()
		}
	}()
	for range 100 {
		switch n := r.random.IntN(20); {
		case n < 11:
			r.write()
		case n < 17:
			r.replaceView()
		case n < 19:
			r.checkpoint()
		default:
			r.reopen()
		}
	}
	r.replaceView()
	r.store.real.Close()
	for _, view := range r.views {
		r.compare(view)
	}
}

func (r *modelRun) key(prefix byte) []byte {
	return fmt.Appendf(nil, "%c%03d", prefix, r.random.IntN(600))
}

func (r *modelRun) run(prefix byte) []farstore.Change {
	changes := map[string]farstore.Change{}
	deletes := r.random.Float64()
	for range r.random.IntN(1 << r.random.IntN(9)) {
		change := farstore.Change{Key: r.key(prefix)}
		if r.random.Float64() > deletes {
			change.Value = bytes.Repeat([]byte{byte(r.random.Uint32())}, r.random.IntN(1<<r.random.IntN(12)))
		}
		changes[string(change.Key)] = change
	}
	return slices.SortedFunc(maps.Values(changes), func(a, b farstore.Change) int { return bytes.Compare(a.Key, b.Key) })
}

func (r *modelRun) write() {
	due, ids := r.run('d'), r.run('i')
	if r.random.IntN(4) == 0 {
		missIDs(r.t, r.store.real) // a filter is built beside the write
	}
	check(r.t, r.store.real.Write(noRest, due, ids))
	check(r.t, r.store.model.Write(noRest, due, ids))
	wantMayHave(r.t, r.store.real, must(storeContent(r.store.model)))
}

// replaceView takes a view. If there are several already, it checks and closes one, which may be very old.
func (r *modelRun) replaceView() {
	r.views = append(r.views, pair[farstore.View]{real: r.store.real.View(), model: r.store.model.View()})
	if len(r.views) > 4 {
		i := r.random.IntN(len(r.views))
		r.compare(r.views[i])
		r.views[i].real.Close()
		r.views = slices.Delete(r.views, i, i+1)
	}
}

// checkpoint makes one, and reads it: after the log is cut, it is the only copy of the timers.
func (r *modelRun) checkpoint() {
	dir := filepath.Join(r.t.TempDir(), "checkpoint")
	check(r.t, r.store.real.Checkpoint(dir))
	check(r.t, r.store.model.Checkpoint(dir))
	r.checkpoints = append(r.checkpoints, dir)
	opened := must(r.stores.real.Open(dir))
	defer opened.Close()
	view := opened.View()
	defer view.Close()
	wantContent(r.t, view, must(storeContent(r.store.model)))
}

func (r *modelRun) reopen() {
	r.checkpoint()
	dir := r.checkpoints[max(0, len(r.checkpoints)-1-r.random.IntN(3))]
	r.store.real.Close()
	r.store.real = must(r.stores.real.Open(dir))
	r.store.model = must(r.stores.model.Open(dir))
	if r.random.IntN(2) == 0 {
		r.checkpoint()
	}
}

func (r *modelRun) compare(view pair[farstore.View]) {
	wantContent(r.t, view.real, must(content(view.model)))
	for range 50 {
		key := r.key("di"[r.random.IntN(2)])
		got, want := must(view.real.Get(key)), must(view.model.Get(key))
		if !bytes.Equal(got, want) || (got == nil) != (want == nil) {
			r.t.Fatalf("Get(%q): got %#v, want %#v", key, got, want)
		}
	}
	// A scan that stops early, between bounds in any order, and calls Get as it goes.
	from, below, limit := r.key('d'), r.key("di"[r.random.IntN(2)]), 1+r.random.IntN(30)
	scan := func(view farstore.View) (seen []string) {
		check(r.t, view.Scan(from, below, func(key, value []byte) bool {
			again := must(view.Get(key))
			seen = append(seen, fmt.Sprintf("%s %x %x", key, value, again))
			return len(seen) < limit
		}))
		return seen
	}
	if got, want := scan(view.real), scan(view.model); !slices.Equal(got, want) {
		r.t.Fatalf("Scan(%q, %q): got %v, want %v", from, below, got, want)
	}
}

// Each write gives all keys the same new value, so a view or a checkpoint of part of a write would show.
func TestViewsAndCheckpointsBesideWritesSeeWholeWrites(t *testing.T) {
	stores, _ := newStores(t)
	store := must(stores.Create())
	due, ids := timers(0, 10, 8)
	write := func(generation byte) error {
		for i := range due {
			due[i].Value, ids[i].Value = []byte{generation}, []byte{generation}
		}
		return store.Write(noRest, due, ids)
	}
	wantWhole := func(store farstore.Store) {
		items := must(storeContent(store))
		differs := func(item farstore.Change) bool { return !bytes.Equal(item.Value, items[0].Value) }
		if len(items) != 20 || slices.ContainsFunc(items, differs) {
			t.Errorf("got %v, want 20 keys with the same value", items)
		}
	}
	check(t, write(0))
	for round := range byte(3 * overlapsForCompaction) {
		var calls sync.WaitGroup
		var writeErr, checkpointErr error
		dir := filepath.Join(t.TempDir(), "checkpoint")
		calls.Go(func() { writeErr = write(round + 1) })
		calls.Go(func() { checkpointErr = store.Checkpoint(dir) })
		for range 20 {
			wantWhole(store)
		}
		calls.Wait()
		check(t, errors.Join(writeErr, checkpointErr))
		opened := must(stores.Open(dir))
		wantWhole(opened)
		opened.Close()
	}
}
