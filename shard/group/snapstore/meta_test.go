package snapstore

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func openRaftSnapshots(t *testing.T, dir string) raft.SnapshotStore {
	t.Helper()
	store, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// Released versions keep their snapshots with Raft's store, and an upgrade can be rolled back. In a bubble both stores
// read the same time, so even the IDs are equal.
func TestSnapshotsHaveTheFormatOfRaft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := t.TempDir(), t.TempDir()
		takeTestSnapshot(t, openTestSnapshots(t, ours, nil), 101)
		takeTestSnapshot(t, openRaftSnapshots(t, theirs), 101)
		want := openNewest(openRaftSnapshots(t, theirs))
		for name, store := range map[string]raft.SnapshotStore{
			"Raft reads ours": openRaftSnapshots(t, ours),
			"we read Raft's":  openTestSnapshots(t, theirs, nil),
		} {
			if got := openNewest(store); got == nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%s: got %+v, want %+v", name, got, want)
			}
			if got := readNewest(t, store); string(got) != "state" {
				t.Errorf("%s: got the state %q", name, got)
			}
		}
		for _, name := range []string{metaFile, stateFile} {
			path := filepath.Join(snapshotsDir, want.ID, name)
			our, _ := os.ReadFile(filepath.Join(ours, path))
			their, err := os.ReadFile(filepath.Join(theirs, path))
			if err != nil || !bytes.Equal(our, their) {
				t.Errorf("%s: got %q, want %q: %v", name, our, their, err)
			}
		}
	})
}

func TestSnapshotWithAChangedStateIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	takeTestSnapshot(t, store, 101)
	id := openNewest(store).ID
	if err := os.WriteFile(filepath.Join(dir, snapshotsDir, id, stateFile), []byte("stale"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := store.Open(id); err == nil || !strings.Contains(err.Error(), "wrong checksum") || errors.As(err, new(*fs.PathError)) {
		t.Errorf("got %v, want a wrong checksum", err)
	}
}

// Raft's checksum covers the state alone, so its own store believes a configuration that has rotted.
func TestChangedMetadataThatRaftBelievesIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store := openTestSnapshots(t, dir, nil)
	takeTestSnapshot(t, store, 101)
	path := filepath.Join(Dir(dir), openNewest(store).ID, metaFile)
	meta, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, bytes.ReplaceAll(meta, []byte(`"n2"`), []byte(`"n3"`)), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := openNewest(openRaftSnapshots(t, dir)); got == nil || got.Configuration.Servers[1].ID != "n3" {
		t.Errorf("Raft's store has noticed the change: got %+v", got)
	}
	if got := openNewest(store); got != nil {
		t.Errorf("got %+v, want a refusal", got)
	}
}
