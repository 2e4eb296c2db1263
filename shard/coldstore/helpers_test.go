package coldstore

import (
	"bytes"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/cold"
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
	stores := New(filepath.Join(t.TempDir(), "cold"), cache, nil)
	disk := &faults{}
	stores.disk = errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(disk.inject))
	t.Cleanup(stores.Close)
	return stores, disk
}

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

func content(view cold.View) (items []cold.Change, err error) {
	err = view.Scan(nil, []byte{0xff}, func(key, value []byte) bool {
		items = append(items, cold.Change{Key: slices.Clone(key), Value: slices.Clone(value)})
		return true
	})
	return items, err
}

func sameContent(a, b []cold.Change) bool {
	return slices.EqualFunc(a, b, func(a, b cold.Change) bool {
		return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value)
	})
}

func wantContent(t testing.TB, view cold.View, want []cold.Change) {
	t.Helper()
	got, err := content(view)
	check(t, err)
	if !sameContent(got, want) {
		t.Fatalf("the content differs: got %d keys, want %d", len(got), len(want))
	}
}
