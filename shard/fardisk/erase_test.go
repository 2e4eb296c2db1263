package fardisk

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// A few deletes are not worth a compaction for their space, and neither is a value that was replaced.
func TestCompactRemovesDeletedAndReplacedValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		store := must(stores.Create())
		due, ids := timers(0, 1000, 64)
		check(t, store.Write(noRest, due, ids))
		replacement := farstore.Change{Key: due[900].Key, Value: []byte("new")}
		check(t, store.Write(noRest, []farstore.Change{{Key: due[100].Key}, replacement}))
		onDisk := func(value []byte) bool {
			synctest.Wait()
			paths := must(filepath.Glob(filepath.Join(stores.dir, "*", "*")))
			return slices.ContainsFunc(paths, func(path string) bool {
				return bytes.Contains(must(os.ReadFile(path)), value[16:48])
			})
		}
		pass(2 * reclaimDelay)
		if !onDisk(due[100].Value) || !onDisk(due[900].Value) {
			t.Fatal("the values are gone without Compact")
		}

		check(t, store.Compact(t.Context()))
		if onDisk(due[100].Value) || onDisk(due[900].Value) {
			t.Error("a value is still on disk")
		}
		due[900] = replacement
		wantStoreContent(t, store, sorted(slices.Delete(due, 100, 101), ids))

		before := tablesOf(store)
		check(t, store.Compact(t.Context()))
		if after := tablesOf(store); !slices.Equal(before, after) {
			t.Errorf("without a write, the tables %q have become %q", before, after)
		}
		store.Close()
		check(t, store.Compact(t.Context()))
	})
}
