package fardisk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// needSpace are the operations that a full disk can fail.
var needSpace = []errorfs.OpKind{
	errorfs.OpMkdirAll, errorfs.OpCreate, errorfs.OpLink,
	errorfs.OpFileWrite, errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpFileSyncTo,
}

func failAll(err error, kinds ...errorfs.OpKind) func(errorfs.Op) error {
	return failAfter(0, err, kinds...)
}

// failAfter lets some operations of these kinds pass, and fails the others.
func failAfter(passes int64, err error, kinds ...errorfs.OpKind) func(errorfs.Op) error {
	var seen atomic.Int64
	return func(op errorfs.Op) error {
		if slices.Contains(kinds, op.Kind) && seen.Add(1) > passes {
			return err
		}
		return nil
	}
}

func wantPassing(t *testing.T, err error) {
	t.Helper()
	if err == nil || errors.Is(err, farstore.ErrDamaged) {
		t.Fatalf("got error %v, want one that is not damage", err)
	}
}

func wantGone(t *testing.T, name string) {
	t.Helper()
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("stat %s: got error %v, want that it does not exist", name, err)
	}
}

// failEachStep runs a call with a disk that fails from its first operation on, then from its second, and so on until
// the call succeeds. After each failure it calls unchanged, with a disk that works.
func failEachStep(t *testing.T, disk *faults, cause error, kinds []errorfs.OpKind, call func() error, unchanged func()) {
	t.Helper()
	for passes := int64(0); ; passes++ {
		synctest.Wait()
		disk.set(failAfter(passes, cause, kinds...))
		err := call()
		disk.clear()
		if err == nil && passes == 0 {
			t.Fatal("the call has succeeded on a disk that fails")
		}
		if err == nil {
			return
		}
		wantPassing(t, err)
		if !errors.Is(err, cause) {
			t.Fatalf("got error %v, want %v", err, cause)
		}
		unchanged()
	}
}

func TestFailedCallChangesNothingAndMayBeRepeated(t *testing.T) {
	cases := map[syscall.Errno][]errorfs.OpKind{
		syscall.ENOSPC: needSpace,
		syscall.EIO:    needSpace, // what was never written is not damaged
		syscall.EMFILE: {errorfs.OpMkdirAll, errorfs.OpCreate, errorfs.OpOpen, errorfs.OpOpenDir},
	}
	for cause, kinds := range cases {
		t.Run(cause.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { failEachCall(t, cause, kinds) })
		})
	}
}

func failEachCall(t *testing.T, cause error, kinds []errorfs.OpKind) {
	stores, disk := newStores(t)
	var store farstore.Store
	var err error
	wantStores := func(want int) {
		if entries, _ := os.ReadDir(stores.dir); len(entries) != want {
			t.Fatalf("got the stores %v, want %d", entries, want)
		}
	}
	create := func() error {
		store, err = stores.Create()
		return err
	}
	failEachStep(t, disk, cause, kinds, create, func() { wantStores(0) })

	oldDue, oldIDs := timers(0, 20, 100)
	check(t, store.Write(noRest, oldDue, oldIDs))
	size := store.DiskBytes()
	due, ids := timers(20, 200, 100)
	write := func() error {
		return store.Write(noRest, sorted(deletesOf(oldDue), due), sorted(deletesOf(oldIDs), ids))
	}
	failEachStep(t, disk, cause, kinds, write, func() {
		wantStoreContent(t, store, slices.Concat(oldDue, oldIDs))
		if tables := tablesOf(store); len(tables) != 2 || store.DiskBytes() != size {
			t.Fatalf("got %d bytes in the tables %v, want %d in two", store.DiskBytes(), tables, size)
		}
	})

	dir := filepath.Join(t.TempDir(), "checkpoint")
	failEachStep(t, disk, cause, kinds, func() error { return store.Checkpoint(dir) }, func() { wantGone(t, dir) })

	open := func() error {
		store, err = stores.Open(dir)
		return err
	}
	failEachStep(t, disk, cause, kinds, open, func() { wantStores(1) })
	synctest.Wait()
	wantStoreContent(t, store, slices.Concat(due, ids))
}

func TestViewRecoversFromALackOfDescriptors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, disk := newStores(t)
		store := must(stores.Create())
		synctest.Wait() // or Pebble's first look at the store may open the tables
		due, ids := timers(0, 5, 20)
		check(t, store.Write(noRest, due, ids))
		view := store.View()
		defer view.Close()

		disk.set(failAll(syscall.EMFILE, errorfs.OpOpen))
		_, err := view.Get(ids[0].Key)
		wantPassing(t, err)
		_, err = content(view)
		wantPassing(t, err)

		disk.clear()
		if got := must(view.Get(ids[0].Key)); !slices.Equal(got, ids[0].Value) {
			t.Errorf("got %q, want %q", got, ids[0].Value)
		}
		wantContent(t, view, slices.Concat(due, ids))
	})
}

func TestCompactionOnAFullDiskPausesAndIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, disk := newStores(t)
		store := must(stores.Create())
		var attempts atomic.Int64
		disk.set(func(op errorfs.Op) error {
			if isCompactionOutput(op) {
				attempts.Add(1)
			}
			byCompaction := isCompactionOutput(errorfs.Op{Kind: errorfs.OpCreate, Path: op.Path})
			if op.Kind == errorfs.OpFileWrite && byCompaction {
				return syscall.ENOSPC
			}
			return nil
		})
		items := writeUntilCompaction(t, store)
		pass(10 * time.Minute)
		if n := attempts.Load(); n < 2 || n > 10 {
			t.Errorf("got %d attempts in ten minutes, want 2 to 10", n)
		}
		wantStoreContent(t, store, items)

		disk.clear()
		pass(10 * time.Minute)
		if tables := tablesOf(store); len(tables) != 2 {
			t.Errorf("got the tables %v, want two", tables)
		}
		wantStoreContent(t, store, items)
	})
}

func TestTablesAreCopiedWhereLinksFail(t *testing.T) {
	stores, disk := newStores(t)
	disk.set(failAll(syscall.EPERM, errorfs.OpLink))
	dir, items := smallCheckpoint(t, stores)
	store := must(stores.Open(dir))
	check(t, os.RemoveAll(dir))
	wantStoreContent(t, store, items)
}

// The disk hangs at each step of a write in turn. A call that waited for it would hang the test.
func TestViewSizeAndCloseDoNotWaitForTheDisk(t *testing.T) {
	for step, reached := int64(1), true; reached; step++ {
		stores, disk := newStores(t)
		store := must(stores.Create())
		due, _ := timers(0, 5, 20)
		check(t, store.Write(noRest, due))
		old := store.View()
		must(old.Get(due[0].Key))

		hanging, resume, written := make(chan struct{}), make(chan struct{}), make(chan struct{})
		var operations atomic.Int64
		disk.set(func(errorfs.Op) error {
			n := operations.Add(1)
			if n == step {
				close(hanging)
			}
			if n >= step {
				<-resume
			}
			return nil
		})
		var writer sync.WaitGroup
		var err error
		writer.Go(func() {
			defer close(written)
			err = store.Write(noRest, deletesOf(due[:2]))
		})
		select {
		case <-hanging:
		case <-written:
			reached = false
		}

		view, size := store.View(), store.DiskBytes()
		old.Close()
		store.Close()
		close(resume)
		writer.Wait()
		got, scanErr := content(view)
		view.Close()
		// The disk may have hung in Pebble's background work, so that Close came before the write had begun.
		if !errors.Is(err, errClosed) {
			check(t, err)
		}
		check(t, scanErr)
		if size == 0 || (!sameContent(got, due) && !sameContent(got, due[2:])) {
			t.Fatalf("step %d: got %d bytes and %d keys, want all of the write or none", step, size, len(got))
		}
	}
}
