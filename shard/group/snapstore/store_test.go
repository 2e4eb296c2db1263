package snapstore

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/shard/disk"
)

func openTestSnapshots(t *testing.T, dir string, log raft.LogStore) raft.SnapshotStore {
	t.Helper()
	store, err := Open(disk.OS, dir, 2, log)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func takeTestSnapshot(t *testing.T, store raft.SnapshotStore, index uint64) {
	t.Helper()
	_, transport := raft.NewInmemTransport("n1")
	c := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}, {ID: "n2", Address: "n2"}}}
	sink, err := store.Create(1, index, 3, c, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte("state")); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
}

// openNewest is what a start believes of the newest snapshot; nil if it cannot be used.
func openNewest(store raft.SnapshotStore) *raft.SnapshotMeta {
	list, err := store.List()
	if err != nil || len(list) == 0 {
		return nil
	}
	meta, state, err := store.Open(list[0].ID)
	if err != nil {
		return nil
	}
	_ = state.Close()
	return meta
}

// One bit in meta.json made index 301 of 101: the replica took itself for the one that was furthest, and 55 timers were
// gone. Whatever bit it is, what is believed is what was written.
func TestSnapshotMetaIsNotBelievedBlindly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	takeTestSnapshot(t, store, 101)
	want := openNewest(store)
	if want == nil || want.Index != 101 || len(want.Configuration.Servers) != 2 {
		t.Fatalf("got %+v", want)
	}
	want.Peers = nil // not used
	for _, name := range []string{metaFile, sumFile} {
		path := filepath.Join(dir, snapshotsDir, want.ID, name)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		refused := 0
		for bit := range 8 * len(whole) {
			rotten := append([]byte(nil), whole...)
			rotten[bit/8] ^= 1 << (bit % 8)
			if err := os.WriteFile(path, rotten, 0o600); err != nil {
				t.Fatal(err)
			}
			got := openNewest(store)
			if got == nil {
				refused++
				continue
			}
			if got.Peers = nil; !reflect.DeepEqual(got, want) {
				t.Fatalf("%s with bit %d changed: got %+v, want %+v", name, bit, got, want)
			}
		}
		if refused < 4*len(whole) {
			t.Errorf("%s: %d changed bits of %d were refused", name, refused, 8*len(whole))
		}
		if err := os.WriteFile(path, whole, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A snapshot of a version that wrote no checksum is opened, and has one afterwards.
func TestSnapshotWithoutChecksum(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	takeTestSnapshot(t, store, 101)
	sum := filepath.Join(dir, snapshotsDir, openNewest(store).ID, sumFile)
	before, err := os.ReadFile(sum)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(sum); err != nil {
		t.Fatal(err)
	}
	if openNewest(store) == nil {
		t.Error("it was not opened")
	}
	if after, err := os.ReadFile(sum); err != nil || string(after) != string(before) {
		t.Errorf("the checksum is %q, want %q: %v", after, before, err)
	}
}

// Damaged snapshots take no space from those that can be read, and go with the old ones.
func TestDamagedSnapshotsAreReaped(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	for index := uint64(101); index < 105; index++ {
		takeTestSnapshot(t, store, index)
		if got := openNewest(store); got == nil || got.Index != index {
			t.Fatalf("got %+v, want index %d", got, index)
		}
		path := filepath.Join(dir, snapshotsDir, openNewest(store).ID, metaFile)
		if err := os.WriteFile(path, []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if left, err := os.ReadDir(filepath.Join(dir, snapshotsDir)); err != nil || len(left) != 2 {
		t.Errorf("%d are left: %v", len(left), err)
	}
}

// A replica whose log does not reach up to its newest snapshot began with the one before, when the newest was damaged:
// it had forgotten what it had promised.
func TestOnlyTheNewestSnapshotServesAShortLog(t *testing.T) {
	t.Parallel()
	log := raft.NewInmemStore()
	store := openTestSnapshots(t, t.TempDir(), log)
	takeTestSnapshot(t, store, 101)
	takeTestSnapshot(t, store, 140)
	for _, c := range []struct {
		last uint64
		want int
	}{{0, 1}, {139, 1}, {140, 2}} {
		if c.last > 0 {
			if err := log.StoreLog(&raft.Log{Index: c.last}); err != nil {
				t.Fatal(err)
			}
		}
		if list, err := store.List(); err != nil || len(list) != c.want || list[0].Index != 140 {
			t.Errorf("with a log up to %d: %d snapshots, want %d: %v", c.last, len(list), c.want, err)
		}
	}
}

// A process that was killed while it wrote a snapshot, or got one, left it for ever. One that had come whole is used.
func TestLeftoversOfSnapshotsAreRemoved(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	takeTestSnapshot(t, openTestSnapshots(t, filepath.Join(dir, receivedDir), nil), 101)
	if got := openNewest(openTestSnapshots(t, dir, nil)); got == nil || got.Index != 101 {
		t.Fatalf("got %+v", got)
	}
	begun := openTestSnapshots(t, dir, nil)
	if _, err := begun.Create(1, 140, 3, raft.Configuration{}, 1, nil); err != nil {
		t.Fatal(err)
	}
	takeTestSnapshot(t, openTestSnapshots(t, filepath.Join(dir, receivedDir), nil), 150)
	store := openTestSnapshots(t, dir, nil)
	if got := openNewest(store); got == nil || got.Index != 101 {
		t.Errorf("got %+v", got)
	}
	for path, want := range map[string]int{dir: 1, filepath.Join(dir, snapshotsDir): 1} {
		if left, err := os.ReadDir(path); err != nil || len(left) != want {
			t.Errorf("%s has %v, want %d: %v", path, left, want, err)
		}
	}
}
