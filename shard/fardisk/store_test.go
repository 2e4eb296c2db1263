package fardisk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

func TestWriteRefusesKeysOutOfOrder(t *testing.T) {
	stores, _ := newStores(t)
	store := must(stores.Create())
	due, ids := timers(0, 2, 8)
	wantPassing(t, store.Write(noRest, ids, due))
	wantPassing(t, store.Write(noRest, []farstore.Change{due[0], due[0]}))
	wantStoreContent(t, store, nil)
}

func TestCheckpointRefusesADirectoryThatExists(t *testing.T) {
	stores, _ := newStores(t)
	dir, items := smallCheckpoint(t, stores)
	if err := must(stores.Create()).Checkpoint(dir); !errors.Is(err, fs.ErrExist) {
		t.Errorf("got error %v, want %v", err, fs.ErrExist)
	}
	check(t, readCheckpoint(t, stores, dir, items))
}

func TestClosedStoreIsRemovedAfterItsLastView(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		closed := must(stores.Create())
		due, ids := timers(0, 5, 20)
		check(t, closed.Write(noRest, due, ids))
		view := closed.View()
		closed.Close()
		wantPassing(t, closed.Write(noRest, due))
		wantPassing(t, closed.Checkpoint(filepath.Join(t.TempDir(), "checkpoint")))
		pass(time.Hour)
		wantContent(t, view, slices.Concat(due, ids))

		view.Close()
		stores.Close()
		wantGone(t, closed.(*store).files.dir)
		_, err := stores.Create()
		wantPassing(t, err)
	})
}

func TestRemoveStaleNeitherWaitsNorTouchesOpenStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, disk := newStores(t)
		check(t, stores.RemoveStale())
		wantGone(t, stores.dir)

		stale := filepath.Join(stores.dir, "stale")
		check(t, os.MkdirAll(stale, dirMode))
		check(t, os.WriteFile(filepath.Join(stale, "000001.sst"), nil, 0o600))
		store := must(stores.Create())
		due, _ := timers(0, 5, 20)
		check(t, store.Write(noRest, due))

		resume := make(chan struct{})
		disk.set(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRemoveAll {
				<-resume
			}
			return nil
		})
		check(t, stores.RemoveStale())
		close(resume)
		synctest.Wait()
		wantGone(t, stale)
		if tables := tablesOf(store); len(tables) != 1 {
			t.Errorf("got the tables %v, want one", tables)
		}
	})
}

func TestCutIntoTables(t *testing.T) {
	due, ids := timers(0, 300, 8)
	large := make([]byte, tableBytes/2)
	cases := map[string]struct {
		run  []farstore.Change
		want []int // the lengths of the tables
	}{
		"empty":                {run: nil, want: nil},
		"deletes at the front": {run: sorted(deletesOf(due[:2]), due[2:]), want: []int{2, 298}},
		"a long stretch":       {run: sorted(due[:1], deletesOf(due[1:101]), due[101:]), want: []int{1, 100, 199}},
		"a short stretch":      {run: sorted(due[:1], deletesOf(due[1:11]), due[11:]), want: []int{300}},
		"a stretch at the end": {run: sorted(due[:200], deletesOf(due[200:])), want: []int{200, 100}},
		"deleted IDs":          {run: sorted(deletesOf(ids[:100]), ids[100:]), want: []int{300}},
		"large":                {run: slices.Repeat([]farstore.Change{{Key: due[0].Key, Value: large}}, 3), want: []int{2, 1}},
	}
	for name, c := range cases {
		var got []int
		for _, table := range cutIntoTables(c.run) {
			got = append(got, len(table))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got tables of %v changes, want %v", name, got, c.want)
		}
	}
}

func TestDeletesFreeTheDisk(t *testing.T) {
	const count = 1000
	picks := map[string]func(n int) bool{
		"all":       func(int) bool { return true },
		"the front": func(n int) bool { return n < count*3/4 },
		"scattered": func(n int) bool { return n%4 != 0 },
	}
	for name, isDeleted := range picks {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stores, _ := newStores(t)
				store := must(stores.Create())
				due, _ := timers(0, count, 1024)
				check(t, store.Write(noRest, due))
				full := store.DiskBytes()
				var deleted, kept []farstore.Change
				for n, change := range due {
					if isDeleted(n) {
						deleted = append(deleted, change)
					} else {
						kept = append(kept, change)
					}
				}
				pass(time.Hour)
				check(t, store.Write(noRest, deletesOf(deleted)))
				pass(2 * reclaimDelay)

				var onDisk int64
				for _, table := range tablesOf(store) {
					onDisk += must(os.Stat(table)).Size()
				}
				if store.DiskBytes() != onDisk || onDisk > full/3 {
					t.Errorf("got %d bytes on disk and DiskBytes %d, want a quarter of %d", onDisk, store.DiskBytes(), full)
				}
				wantStoreContent(t, store, kept)
			})
		})
	}
}

func TestTrickleLeavesFewTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		store := must(stores.Create())
		due, _ := timers(0, 200, 8)
		for n := range due {
			check(t, store.Write(noRest, due[n:n+1]))
			synctest.Wait()
		}
		if n := len(tablesOf(store)); n > 70 {
			t.Errorf("got %d tables after %d sets, want at most 70", n, len(due))
		}
		wantStoreContent(t, store, due)
	})
}

func TestStoresOfANodeCompactOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := NewCache(0, 0)
		defer cache.Close()
		resume := make(chan struct{})
		var started atomic.Int64
		var all []farstore.Store
		for range 3 {
			stores, disk := newStoresWith(t, cache)
			disk.set(func(op errorfs.Op) error {
				if isCompactionOutput(op) {
					started.Add(1)
					<-resume
				}
				return nil
			})
			store := must(stores.Create())
			writeUntilCompaction(t, store)
			all = append(all, store)
		}
		synctest.Wait()
		if n := started.Load(); n != 1 {
			t.Errorf("got %d compactions at once, want one", n)
		}
		close(resume)
		synctest.Wait()
		for _, store := range all {
			if tables := tablesOf(store); len(tables) != 2 {
				t.Errorf("got the tables %v, want two", tables)
			}
		}
	})
}

// A replica may take a snapshot after a start, before it has spilled anything.
func TestCheckpointOfAStoreThatWasOnlyOpened(t *testing.T) {
	stores, _ := newStores(t)
	dir, items := smallCheckpoint(t, stores)
	for range 3 {
		store := must(stores.Open(dir))
		dir = filepath.Join(t.TempDir(), "checkpoint")
		check(t, store.Checkpoint(dir))
		store.Close()
		check(t, readCheckpoint(t, stores, dir, items))
	}

	store := must(stores.Open(dir))
	check(t, store.Write(noRest, deletesOf(items[:1])))
	dir = filepath.Join(t.TempDir(), "checkpoint")
	check(t, store.Checkpoint(dir))
	check(t, readCheckpoint(t, stores, dir, items[1:]))
}
