package fardisk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

func wantDamaged(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, farstore.ErrDamaged) {
		t.Fatalf("%s: got error %v, want %v", what, err, farstore.ErrDamaged)
	}
}

// wantNamed checks that an error leads an operator to a file, and has none of Pebble's internal names.
func wantNamed(t *testing.T, file string, err error) {
	t.Helper()
	text := err.Error()
	if !strings.Contains(text, file) || strings.Contains(text, liveDir+"/") || strings.Contains(text, "detail carrier") {
		t.Fatalf("got the error %q, want one that names %s", text, file)
	}
}

// wantUnusable checks that all calls report damage, also those that would not touch the damaged place.
func wantUnusable(t *testing.T, store farstore.Store) {
	t.Helper()
	view := store.View()
	defer view.Close()
	_, err := view.Get([]byte("z"))
	wantDamaged(t, "Get", err)
	wantDamaged(t, "Scan", view.Scan([]byte("y"), []byte("z"), func(_, _ []byte) bool { return true }))
	wantDamaged(t, "Write", store.Write(noRest, []farstore.Change{{Key: []byte("z")}}))
	wantDamaged(t, "Checkpoint", store.Checkpoint(filepath.Join(t.TempDir(), "checkpoint")))
}

func flipByte(t *testing.T, name string, offset int) {
	file := must(os.OpenFile(name, os.O_RDWR, 0))
	defer file.Close()
	var one [1]byte
	must(file.ReadAt(one[:], int64(offset)))
	one[0] ^= 0x10
	_, err := file.WriteAt(one[:], int64(offset))
	check(t, err)
}

// smallCheckpoint has two tables.
func smallCheckpoint(t *testing.T, stores *Stores) (dir string, items []farstore.Change) {
	store := must(stores.Create())
	defer store.Close()
	due, ids := timers(0, 5, 20)
	check(t, store.Write(noRest, due, ids))
	dir = filepath.Join(t.TempDir(), "checkpoint")
	check(t, store.Checkpoint(dir))
	return dir, slices.Concat(due, ids)
}

// readCheckpoint reads all of a checkpoint, by a scan and key by key. It fails the test if it gets a wrong answer.
func readCheckpoint(t *testing.T, stores *Stores, dir string, want []farstore.Change) error {
	store, err := stores.Open(dir)
	if err != nil {
		return err
	}
	defer store.Close()
	view := store.View()
	defer view.Close()
	for _, item := range want {
		value, err := view.Get(item.Key)
		if err != nil {
			return err
		}
		if !slices.Equal(value, item.Value) {
			t.Fatalf("Get(%q): got %q, want %q", item.Key, value, item.Value)
		}
	}
	got, err := content(view)
	if err == nil && !sameContent(got, want) {
		t.Fatalf("got %d keys and no error, want the %d that were written", len(got), len(want))
	}
	return err
}

func TestDamageToAnyFileOfACheckpointIsReported(t *testing.T) {
	stores, _ := newStores(t)
	dir, items := smallCheckpoint(t, stores)
	entries := must(os.ReadDir(dir))
	if len(entries) != 3 {
		t.Fatalf("got the files %v, want two tables and the catalog", entries)
	}
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		intact := must(os.ReadFile(name))
		for offset := 0; offset < len(intact); offset += 13 {
			flipByte(t, name, offset)
			err := readCheckpoint(t, stores, dir, items)
			wantDamaged(t, "a flipped bit in "+name, err)
			wantNamed(t, name, err)
			flipByte(t, name, offset)
		}
		for _, size := range []int{len(intact) + 1, len(intact) - 1, len(intact) / 2, 9, 0} {
			check(t, os.Truncate(name, int64(size)))
			_, err := stores.Open(dir)
			wantDamaged(t, "a wrong size of "+name, err)
		}
		check(t, os.Remove(name))
		_, err := stores.Open(dir)
		wantDamaged(t, "without "+name, err)

		check(t, os.WriteFile(name, intact, 0o600))
		check(t, readCheckpoint(t, stores, dir, items))
	}
	_, err := stores.Open(filepath.Join(dir, "absent"))
	wantDamaged(t, "without the directory", err)
}

func TestCatalogOfAnotherFormatIsRefusedButIsNoDamage(t *testing.T) {
	stores, _ := newStores(t)
	dir := t.TempDir()
	body := []byte(`{"format":2}`)
	check(t, os.WriteFile(filepath.Join(dir, catalogName), append(checksumLine(body), body...), 0o600))
	_, err := stores.Open(dir)
	wantPassing(t, err)
}

func TestDamageToALiveTableIsReported(t *testing.T) {
	harms := map[string]func(t *testing.T, table string, disk *faults){
		"flipped bit": func(t *testing.T, table string, _ *faults) { flipByte(t, table, 20_000) },
		"truncated":   func(t *testing.T, table string, _ *faults) { check(t, os.Truncate(table, 20_000)) },
		"removed":     func(t *testing.T, table string, _ *faults) { check(t, os.Remove(table)) },
		"I/O error": func(_ *testing.T, _ string, disk *faults) {
			disk.set(failAll(syscall.EIO, errorfs.OpFileReadAt))
		},
	}
	for name, harm := range harms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stores, disk := newStores(t)
				store := must(stores.Create())
				synctest.Wait() // or Pebble's first look at the store may open the table before it is removed
				due, _ := timers(0, 500, 100)
				check(t, store.Write(noRest, due))
				harm(t, tablesOf(store)[0], disk)
				_, err := storeContent(store)
				wantDamaged(t, "Scan", err)
				wantUnusable(t, store)
			})
		})
	}
}

func TestCheckpointOfAStoreThatHasLostATableFails(t *testing.T) {
	stores, _ := newStores(t)
	store := must(stores.Create())
	check(t, addTimers(store, 0, 5, 20))
	check(t, os.Remove(tablesOf(store)[0]))
	dir := filepath.Join(t.TempDir(), "checkpoint")
	wantDamaged(t, "Checkpoint", store.Checkpoint(dir))
	wantGone(t, dir)
}

func TestDamageThatACompactionMeetsIsReportedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, disk := newStores(t)
		store := must(stores.Create())
		due, _ := timers(0, 500, 100)
		check(t, store.Write(noRest, due))
		flipByte(t, tablesOf(store)[0], 30_000) // in a block that no write looks at
		for range overlapsForCompaction - 1 {
			check(t, store.Write(noRest, deletesOf(due[:1])))
		}
		synctest.Wait()
		wantUnusable(t, store)

		var operations atomic.Int64
		disk.set(func(errorfs.Op) error {
			operations.Add(1)
			return nil
		})
		pass(time.Hour)
		if n := operations.Load(); n > 0 {
			t.Errorf("the damaged store made %d more operations on the disk, want none", n)
		}
	})
}

// Pebble reads the statistics of all tables after a start, and tries again without a pause if one is unreadable.
// If it did so here, the bubble would never be idle.
func TestUnreadableTableIsFoundAfterAStartWithoutSpinning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, _ := newStores(t)
		dir, _ := smallCheckpoint(t, stores)
		table := must(filepath.Glob(filepath.Join(dir, "*"+tableSuffix)))[0]
		flipByte(t, table, int(must(os.Stat(table)).Size())-1)
		store := must(stores.Open(dir))
		pass(time.Minute)
		wantUnusable(t, store)
	})
}
