package fardisk

import (
	"testing"
	"testing/synctest"
	"time"
)

// A paced compaction holds the node's only turn. If it went on resting, the debt of the other stores would grow for ever.
func TestCompactionsHurryWhileAnyStoreIsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		other := must(stores.Create()).(*store).compactor
		expect := func(when string, want bool) {
			t.Helper()
			pass(time.Second)
			if got := other.mustHurry(); got != want {
				t.Errorf("%s: compactions hurry: %v, want %v", when, got, want)
			}
		}
		busy := must(stores.Create())
		stores.cache.compacting <- struct{}{}
		writeUntilCompaction(t, busy)
		expect("a compaction is due", false)
		writeUntilCompaction(t, busy)
		expect("it is overdue", true)
		<-stores.cache.compacting
		expect("it is done", false)

		stores.cache.compacting <- struct{}{}
		writeUntilCompaction(t, busy)
		writeUntilCompaction(t, busy)
		expect("another is overdue", true)
		busy.Close()
		expect("its store is closed", false)
	})
}
