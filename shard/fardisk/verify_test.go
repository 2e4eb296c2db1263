package fardisk

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

func verify(store farstore.Store, pace func(bytes int) bool) error {
	view := store.View()
	defer view.Close()
	return view.Verify(pace)
}

func unpaced(int) bool { return true }

func TestVerifyFindsDamageBehindTheCache(t *testing.T) {
	size := func(table string) int { return int(must(os.Stat(table)).Size()) }
	harms := map[string]func(t *testing.T, table string){
		"flipped bit in a record":   func(t *testing.T, table string) { flipByte(t, table, 20_000) },
		"flipped bit in the footer": func(t *testing.T, table string) { flipByte(t, table, size(table)-20) },
		"flipped bit in the magic":  func(t *testing.T, table string) { flipByte(t, table, size(table)-1) },
		"truncated":                 func(t *testing.T, table string) { check(t, os.Truncate(table, 20_000)) },
		"removed":                   func(t *testing.T, table string) { check(t, os.Remove(table)) },
	}
	for name, harm := range harms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stores, _ := newStores(t)
				store := must(stores.Create())
				due, _ := timers(0, 500, 100)
				check(t, store.Write(noRest, due))
				wantStoreContent(t, store, due)
				check(t, verify(store, unpaced))
				synctest.Wait()

				harm(t, tablesOf(store)[0])
				wantStoreContent(t, store, due) // from the cache
				wantDamaged(t, "Verify", verify(store, unpaced))
				wantUnusable(t, store)
			})
		})
	}
}

func TestVerifyThatIsEndedIsNoDamage(t *testing.T) {
	stores, _ := newStores(t)
	store := must(stores.Create())
	check(t, addTimers(store, 0, 500, 100))
	for allowed := range 8 { // it ends in the footer, in the index and among the records
		reads := 0
		check(t, verify(store, func(int) bool {
			reads++
			return reads <= allowed
		}))
		if reads != allowed+1 {
			t.Fatalf("Verify asked for %d reads, but was refused after %d", reads, allowed)
		}
	}
	check(t, verify(store, unpaced))
}

func TestVerifyPassesOverTablesThatACompactionHasReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		opened := must(stores.Create())
		for range 3 {
			check(t, addTimers(opened, 0, 50, 100))
		}
		before := tablesOf(opened)
		// The view pins no table, as if all of them had been written after it.
		unpinned := &view{store: opened.(*store)}
		compacted := false
		check(t, unpinned.Verify(func(int) bool {
			if !compacted {
				check(t, unpinned.store.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
				pass(reclaimDelay)
				compacted = true
			}
			return true
		}))
		for _, table := range before {
			wantGone(t, table)
		}
	})
}
