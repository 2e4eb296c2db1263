package fardisk

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/disk"
)

// faults stands before the real disk. Its hook sees each operation first, and fails it by returning an error.
type faults struct {
	hook atomic.Pointer[func(errorfs.Op) error]
}

func (f *faults) set(hook func(errorfs.Op) error) { f.hook.Store(&hook) }

func (f *faults) clear() { f.hook.Store(nil) }

func (f *faults) inject(op errorfs.Op) error {
	if hook := f.hook.Load(); hook != nil {
		return (*hook)(op)
	}
	return nil
}

// newStores returns stores with a cache of their own.
func newStores(t testing.TB) (*Stores, *faults) {
	cache := NewCache(0, 0)
	t.Cleanup(cache.Close)
	return newStoresWith(t, cache)
}

func newStoresWith(t testing.TB, cache *Cache) (*Stores, *faults) {
	stores := New(disk.OS, filepath.Join(t.TempDir(), "cold"), cache, nil)
	hooks := &faults{}
	stores.disk = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(hooks.inject))
	t.Cleanup(stores.Close)
	return stores, hooks
}

func noRest() {}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func content(view farstore.View) (items []farstore.Change, err error) {
	err = view.Scan(nil, []byte{0xff}, func(key, value []byte) bool {
		items = append(items, farstore.Change{Key: slices.Clone(key), Value: slices.Clone(value)})
		return true
	})
	return items, err
}

func sameContent(a, b []farstore.Change) bool {
	return slices.EqualFunc(a, b, func(a, b farstore.Change) bool {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
	})
}

func wantContent(t testing.TB, view farstore.View, want []farstore.Change) {
	t.Helper()
	got, err := content(view)
	check(t, err)
	if !sameContent(got, want) {
		t.Fatalf("the content differs: got %d keys, want %d", len(got), len(want))
	}
}

// timers returns the two runs that add count timers, from number first on. They are due in the order of their numbers,
// and their IDs are in no order. The records do not compress.
func timers(first, count, recordBytes int) (due, ids []farstore.Change) {
	for n := first; n < first+count; n++ {
		record := make([]byte, 0, recordBytes+8)
		for random := rand.NewPCG(uint64(n), 0); len(record) < recordBytes; {
			record = binary.BigEndian.AppendUint64(record, random.Uint64())
		}
		key := binary.BigEndian.AppendUint64([]byte("d"), uint64(n))
		due = append(due, farstore.Change{Key: key, Value: record})
		ids = append(ids, farstore.Change{Key: idKey(n), Value: key})
	}
	return due, sorted(ids)
}

func addTimers(store farstore.Store, first, count, recordBytes int) error {
	due, ids := timers(first, count, recordBytes)
	return store.Write(noRest, due, ids)
}

func idKey(n int) []byte {
	random := rand.NewPCG(uint64(n), 1)
	return fmt.Appendf(nil, "idefault/%016x%016x", random.Uint64(), random.Uint64())
}

func sorted(runs ...[]farstore.Change) []farstore.Change {
	changes := slices.Concat(runs...)
	slices.SortFunc(changes, func(a, b farstore.Change) int { return bytes.Compare(a.Key, b.Key) })
	return changes
}

func deletesOf(run []farstore.Change) (deletes []farstore.Change) {
	for _, change := range run {
		deletes = append(deletes, farstore.Change{Key: change.Key})
	}
	return deletes
}

func storeContent(store farstore.Store) ([]farstore.Change, error) {
	view := store.View()
	defer view.Close()
	return content(view)
}

func wantStoreContent(t testing.TB, store farstore.Store, want []farstore.Change) {
	t.Helper()
	view := store.View()
	defer view.Close()
	wantContent(t, view, want)
}

// tablesOf returns the paths of a store's tables, oldest first.
func tablesOf(of farstore.Store) []string {
	return must(filepath.Glob(filepath.Join(of.(*store).files.dir, "*"+tableSuffix)))
}

// pass lets time pass in a bubble, and waits until the background work that it has caused is done.
func pass(duration time.Duration) {
	<-time.After(duration)
	synctest.Wait()
}

// overlapsForCompaction is how many writes to the same keys make a compaction due. The first goes to the last level.
const overlapsForCompaction = 9

// writeUntilCompaction writes the same timers until a compaction is due, and returns them.
func writeUntilCompaction(t testing.TB, store farstore.Store) []farstore.Change {
	due, ids := timers(0, 50, 100)
	for range overlapsForCompaction {
		check(t, store.Write(noRest, due, ids))
	}
	return slices.Concat(due, ids)
}

// isCompactionOutput tells whether an operation creates a table for a compaction. Those of Write have other names.
func isCompactionOutput(op errorfs.Op) bool {
	return op.Kind == errorfs.OpCreate && isTable(op.Path) && !strings.HasPrefix(filepath.Base(op.Path), "new-")
}
