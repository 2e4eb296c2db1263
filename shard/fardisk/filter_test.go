package fardisk

import (
	"errors"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// missIDs looks for enough absent IDs that a small store builds its filter.
func missIDs(t testing.TB, store farstore.Store) {
	t.Helper()
	view := store.View()
	defer view.Close()
	for range minMisses {
		if value := must(view.Get(idKey(-1))); value != nil {
			t.Fatalf("got %q for an absent ID", value)
		}
	}
}

func wantMayHave(t testing.TB, store farstore.Store, items []farstore.Change) {
	t.Helper()
	for _, item := range items {
		if !store.MayHave(item.Key) {
			t.Fatalf("the store denies that it has %q", item.Key)
		}
	}
}

// wrongPercent is for how many absent IDs the store says that it may have them.
func wrongPercent(store farstore.Store) float64 {
	const tries = 20_000
	wrong := 0
	for n := range tries {
		if store.MayHave(idKey(-1 - n)) {
			wrong++
		}
	}
	return 100 * float64(wrong) / tries
}

func writeTimers(t testing.TB, store farstore.Store, first, count int) []farstore.Change {
	due, ids := timers(first, count, 8)
	check(t, store.Write(noRest, due, ids))
	return slices.Concat(due, ids)
}

func TestAFilterIsBuiltWhenItPaysAndAgainWhenItIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		store := must(stores.Create())
		var all []farstore.Change
		expect := func(when string, least, most float64, filterKeys int64) {
			t.Helper()
			pass(time.Second)
			wantMayHave(t, store, all)
			wrong, size := wrongPercent(store), stores.cache.Stats().FilterBytes
			if wrong < least || wrong > most || size/filterBytesPerKey/100 != filterKeys/100 {
				t.Fatalf("%s: %.2f%% wrong with %d bytes, want %v to %v with %d keys", when, wrong, size, least, most, filterKeys)
			}
		}
		all = writeTimers(t, store, 0, 5000)
		expect("before any look-up", 100, 100, 0)
		missIDs(t, store)
		expect("new", 0, 0.3, 5000)
		all = append(all, writeTimers(t, store, 5000, 3500)...)
		missIDs(t, store)
		expect("nearly full", 0.5, 2.5, 5000)
		all = append(all, writeTimers(t, store, 8500, 3500)...)
		missIDs(t, store)
		expect("built again", 0, 0.3, 12_000)

		dir := filepath.Join(t.TempDir(), "checkpoint")
		check(t, store.Checkpoint(dir))
		store.Close()
		store = must(stores.Open(dir))
		expect("reopened", 100, 100, 0)
		missIDs(t, store)
		expect("built from a checkpoint", 0, 0.3, 12_000)
	})
}

// stallScan has the next filter stop in the middle of its scan, at a read that then gets the error from the channel.
func stallScan(t *testing.T, of farstore.Store, disk *faults) chan<- error {
	resume := make(chan error)
	disk.set(func(op errorfs.Op) error {
		building := of.(*store).filter.published.Load().building
		if op.Kind != errorfs.OpFileReadAt || building == nil || !building.mayHave(lowestID) {
			return nil
		}
		disk.clear()
		return <-resume
	})
	missIDs(t, of)
	synctest.Wait()
	if of.(*store).filter.published.Load().building == nil {
		t.Fatal("no filter is being built")
	}
	return resume
}

// lowestID is the first that a scan meets.
var lowestID = []byte("i")

func storeToScan(t *testing.T, stores *Stores) (farstore.Store, []farstore.Change) {
	store := must(stores.Create())
	due, ids := timers(0, 3000, 8)
	ids = slices.Insert(ids, 0, farstore.Change{Key: lowestID, Value: []byte{1}})
	check(t, store.Write(noRest, due, ids))
	synctest.Wait()
	return store, ids
}

// The scan's view does not have those keys. A filter without them would let their timers be created twice.
func TestAFilterHasWhatWasWrittenBesideItsScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, disk := newStores(t)
		store, before := storeToScan(t, stores)
		resume := stallScan(t, store, disk)
		beside := writeTimers(t, store, 3000, 500)
		resume <- nil
		pass(time.Second)
		wantMayHave(t, store, slices.Concat(before, beside))
		if wrong := wrongPercent(store); wrong > 1 {
			t.Errorf("%.2f%% of absent IDs may exist, want a filter", wrong)
		}
	})
}

func TestAScanThatEndsEarlyLeavesNoFilter(t *testing.T) {
	for _, ending := range []string{"error", "close"} {
		synctest.Test(t, func(t *testing.T) {
			stores, disk := newStores(t)
			store, ids := storeToScan(t, stores)
			resume := stallScan(t, store, disk)
			if ending == "close" {
				store.Close()
				resume <- nil
			} else {
				resume <- syscall.ENOMEM
			}
			pass(time.Second)
			wantMayHave(t, store, ids)
			if got := stores.cache.Stats().FilterBytes; got != 0 {
				t.Errorf("%s: filters take %d bytes, want 0", ending, got)
			}
		})
	}
}

func TestFiltersStayWithinTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 12_000 // for one filter and a half
		cache := NewCache(minCacheBytes+limit*100/filterPercent, 0)
		defer cache.Close()
		stores, _ := newStoresWith(t, cache)
		for i, wantFilter := range []bool{true, true, false} {
			store := must(stores.Create())
			written := writeTimers(t, store, 0, 4000)
			missIDs(t, store)
			pass(time.Second)
			wantMayHave(t, store, written)
			if wrong, size := wrongPercent(store), cache.Stats().FilterBytes; (wrong < 10) != wantFilter || size > limit {
				t.Errorf("store %d: %.2f%% wrong, and all filters take %d bytes", i, wrong, size)
			}
		}
	})
}

func TestADamagedStoreDeniesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		damaged := must(stores.Create())
		writeTimers(t, damaged, 0, 100)
		missIDs(t, damaged)
		pass(time.Second)
		before := wrongPercent(damaged)
		_ = damaged.(*store).health.damaged(errors.New("bad checksum"))
		if after := wrongPercent(damaged); before > 1 || after != 100 {
			t.Errorf("%.2f%% of absent IDs may exist before the damage and %.2f%% after it, want all after it", before, after)
		}
	})
}
