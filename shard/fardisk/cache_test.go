package fardisk

import (
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

func scanAll(t *testing.T, view farstore.View, prefix byte) {
	check(t, view.Scan([]byte{prefix}, []byte{prefix + 1}, func(_, _ []byte) bool { return true }))
}

func TestCacheFollowsWhatTheStoresWant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = minCacheBytes + 4<<20
		cache := NewCache(limit, 0)
		defer cache.Close()
		stores, _ := newStoresWith(t, cache)
		if got := cache.Stats(); got != (CacheStats{}) {
			t.Errorf("got %+v before the first store, want nothing", got)
		}

		// Large values under the IDs stand in for the half million timers that the next step of growth needs.
		large := must(stores.Create())
		records, _ := timers(0, 400, 64<<10)
		for i := range records {
			records[i].Key[0] = 'i'
		}
		check(t, large.Write(noRest, records))
		if got, want := cache.Stats().Capacity, int64(minCacheBytes+cacheStep); got != want {
			t.Errorf("got a capacity of %d with 25 MiB of IDs, want %d", got, want)
		}

		cache.addDemand(limit)
		view := large.View()
		scanAll(t, view, 'i')
		view.Close()
		if got := cache.Stats(); got.Capacity != limit || got.Bytes < limit-2<<20 || got.Bytes > limit+1<<20 {
			t.Errorf("got %+v, want a full cache of %d bytes", got, limit)
		}

		cache.addDemand(-limit)
		large.Close()
		synctest.Wait()
		if got := cache.Stats(); got.Capacity != minCacheBytes || got.Bytes != 0 {
			t.Errorf("got %+v after the last store, want an empty cache of %d bytes", got, minCacheBytes)
		}
	})
}

func TestAbsentIDsAreAnsweredFromTheCacheEvenAfterScans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		store := must(stores.Create())
		const count = 4000
		due, ids := timers(0, count, 8<<10) // twice the cache
		check(t, store.Write(noRest, due, ids))
		synctest.Wait()
		view := store.View()
		defer view.Close()
		missesOfGets := func(first, count int) int64 {
			before := stores.cache.Stats().Misses
			for n := first; n < first+count; n++ {
				if value := must(view.Get(idKey(n))); value != nil {
					t.Fatalf("got %q for an absent ID", value)
				}
			}
			return stores.cache.Stats().Misses - before
		}
		// The IDs take 25 blocks, of which the 1 % of wrong answers from the filter read a few.
		if misses := missesOfGets(count, 200); misses > 10 {
			t.Errorf("200 absent IDs have read %d blocks, want at most 10", misses)
		}
		scanAll(t, view, 'd')
		if misses := missesOfGets(count, 1); misses > 0 {
			t.Errorf("an absent ID has read %d blocks after a scan, want none", misses)
		}
	})
}
