package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
)

func mustOpen(t *testing.T, dir, node string) *Dir {
	t.Helper()
	d, err := Open(disk.OS, dir, node)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func mustClose(t *testing.T, d *Dir) {
	t.Helper()
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRecordSurvivesARestart(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "deep", "n1")
	d := mustOpen(t, dir, "n1")
	bootstrap := &Bootstrap{Proposer: "n1", Nodes: []string{"n1", "n2"}, Replicas: 2}
	if err := d.JoinCluster(Cluster{ID: "c1", Shards: 16, Bootstrap: bootstrap}); err != nil {
		t.Fatal(err)
	}
	if err := d.JoinCluster(Cluster{ID: "c2", Shards: 16}); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("a second cluster: got %v", err)
	}
	if err := d.PrepareReplicas(3); err != nil || d.WasOpened(3) {
		t.Errorf("first opening: %v, %v", !d.WasOpened(3), err)
	}
	if err := os.WriteFile(filepath.Join(d.GroupDir(3), BoltFile), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := d.MarkOpened(3); err != nil {
		t.Fatal(err)
	}
	before := d.Record()
	mustClose(t, d)

	d = mustOpen(t, dir, "n1")
	defer mustClose(t, d)
	after := d.Record()
	if after.DiskUUID != before.DiskUUID || after.ClusterID != "c1" || after.Shards != 16 || after.Bootstrap.Proposer != "n1" {
		t.Errorf("got %+v, want %+v", after, before)
	}
	if err := d.PrepareReplicas(3); err != nil || !d.WasOpened(3) {
		t.Errorf("second opening: first %v, %v", !d.WasOpened(3), err)
	}
	if got := after.OpenedGroups(); len(got) != 1 || got[0] != 3 {
		t.Errorf("shards %v", got)
	}
}

// Each way in which a data directory must not be used, and a word of the error that says so.
func TestOpenRefuses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(t *testing.T, d *Dir)
		node    string
		words   string
	}{
		"another node's directory": {func(*testing.T, *Dir) {}, "n2", `belongs to node "n1"`},
		"a damaged file": {func(t *testing.T, d *Dir) {
			if err := os.WriteFile(filepath.Join(d.Path(), RecordFile), []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, "n1", "is damaged"},
		"a lost shard": {func(t *testing.T, d *Dir) {
			if err := d.PrepareReplicas(7); err != nil {
				t.Fatal(err)
			}
			if err := d.MarkOpened(7); err != nil {
				t.Fatal(err)
			}
		}, "n1", "shard 7 is recorded"},
		"a lost metadata log": {func(t *testing.T, d *Dir) {
			if err := d.PrepareReplicas(metadata.Group); err != nil {
				t.Fatal(err)
			}
			if err := d.MarkOpened(metadata.Group); err != nil {
				t.Fatal(err)
			}
		}, "n1", "the metadata group is recorded"},
		"stores without a name": {func(t *testing.T, d *Dir) {
			if err := d.PrepareReplicas(metadata.Group); err != nil {
				t.Fatal(err)
			}
			if err := os.Remove(filepath.Join(d.Path(), RecordFile)); err != nil {
				t.Fatal(err)
			}
		}, "n1", "but no node.json"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			d := mustOpen(t, dir, "n1")
			c.prepare(t, d)
			mustClose(t, d)
			if d, err := Open(disk.OS, dir, c.node); err == nil {
				mustClose(t, d)
				t.Fatal("was opened")
			} else if !strings.Contains(err.Error(), c.words) {
				t.Errorf("error %q lacks %q", err, c.words)
			}
		})
	}
}

// Whatever bit of node.json changes at rest: what is believed is what was written, and the error names the file and what to do.
func TestRecordWithAChangedBit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir, "n1")
	if err := d.JoinCluster(Cluster{ID: "c1", Shards: 16}); err != nil {
		t.Fatal(err)
	}
	want := *d.Record()
	mustClose(t, d)
	path := filepath.Join(dir, RecordFile)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	for bit := 0; bit < 8*len(whole); bit += 7 { // each byte, and each place in it
		rotten := bytes.Clone(whole)
		rotten[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, rotten, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := Open(disk.OS, dir, "n1")
		if err != nil {
			refused++
			if !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "new ID") {
				t.Fatalf("bit %d: %v", bit, err)
			}
			continue
		}
		got := *d.Record()
		mustClose(t, d)
		if got.Checksum, got.LockFile, got.Replicas = want.Checksum, want.LockFile, want.Replicas; !reflect.DeepEqual(got, want) {
			t.Fatalf("bit %d: got %+v, want %+v", bit, got, want)
		}
	}
	if refused < len(whole) {
		t.Errorf("%d changed bits of %d were refused", refused, 8*len(whole)/7)
	}
}

// A version that wrote no checksum is believed once.
func TestRecordWithoutChecksum(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, RecordFile)
	if err := os.WriteFile(path, []byte(`{"format": 1, "node_id": "n1", "disk_uuid": "d1"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, dir, "n1"))
	if raw, err := os.ReadFile(path); err != nil || !strings.Contains(string(raw), checksumField) {
		t.Errorf("%s, %v", raw, err)
	}
	mustClose(t, mustOpen(t, dir, "n1"))
}

// A replica that a crash cut off while it was opened for the first time has never voted: its empty directory is no loss.
func TestOpenTakesUpAnOpeningThatWasCutOff(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir, "n1")
	if err := d.PrepareReplicas(1); err != nil {
		t.Fatal(err)
	}
	mustClose(t, d)
	d = mustOpen(t, dir, "n1")
	defer mustClose(t, d)
	if err := d.PrepareReplicas(1); err != nil || d.WasOpened(1) {
		t.Errorf("first %v, %v", !d.WasOpened(1), err)
	}
}

func TestDirIsForOneProcessAtATime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := mustOpen(t, dir, "n1")
	if _, err := Open(disk.OS, dir, "n1"); err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("a second process: got %v", err)
	}
	mustClose(t, d)
	mustClose(t, mustOpen(t, dir, "n1"))
}

// A disk that is full keeps no node from starting: its log has disk space that was taken before.
func TestOpenWorksOnAFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	mustClose(t, mustOpen(t, dir, "n1"))
	if err := os.Mkdir(filepath.Join(dir, RecordFile+".new"), 0o700); err != nil { // nothing can be written there
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, dir, "n1"))
}

// A directory from before the field existed keeps bolt; an empty one takes what it is told.
func TestLogStoreOfAnOldDirectory(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), "n1")
	defer mustClose(t, d)
	for _, c := range []struct{ ask, want string }{{LogStoreBolt, LogStoreBolt}, {"", LogStoreSegment}, {LogStoreSegment, LogStoreSegment}} {
		if got, err := d.chooseLogStore(c.ask); err != nil || got != c.want || d.Record().LogStore != c.want {
			t.Errorf("an empty directory, asked for %q: %q, %v", c.ask, got, err)
		}
	}
	if err := d.update(func(next *Record) { next.LogStore, next.Metadata = "", PhaseOpened }); err != nil {
		t.Fatal(err)
	}
	if _, err := d.chooseLogStore(LogStoreSegment); err == nil || !strings.Contains(err.Error(), `expected "bolt"`) {
		t.Errorf("an old directory: %v", err)
	}
	for _, ask := range []string{LogStoreBolt, ""} {
		if got, err := d.chooseLogStore(ask); err != nil || got != LogStoreBolt {
			t.Errorf("an old directory, asked for %q: %q, %v", ask, got, err)
		}
	}
}

// After a restart the metadata group replays its history. Its old addresses replaced the current ones in node.json.
func TestOldMapsDoNotReplaceStoredAddresses(t *testing.T) {
	t.Parallel()
	d := mustOpen(t, t.TempDir(), "n1")
	for _, version := range []uint64{9, 2} {
		members := map[string]metadata.Member{"n2": {Addrs: metadata.Addrs{Peer: fmt.Sprint("host:", version)}}}
		if err := d.SaveMembers(&metadata.State{Version: version, Members: members}); err != nil {
			t.Fatal(err)
		}
	}
	if got := d.Record().Members["n2"].Peer; got != "host:9" {
		t.Errorf("n2 is looked for at %s, want host:9", got)
	}
}
