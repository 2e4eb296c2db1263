package inspect

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/segment"
)

func inspect(t *testing.T, path string, filter Filter) string {
	t.Helper()
	var out bytes.Buffer
	if err := File(t.Context(), &out, path, filter); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// Whoever debugs sees what a timer's log entries say, and where a file is damaged.
func TestSegment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log, err := segment.Open(dir, segment.Options{SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := log.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { // the context has ended
		running.Wait()
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	for i, id := range []string{"tea", "coffee", "tea"} {
		entry := &logv1.Entry{Commands: []*logv1.Command{{Kind: &logv1.Command_Cancel{Cancel: &logv1.Cancel{Namespace: "default", Id: id}}}}}
		l := &raft.Log{Index: uint64(i + 1), Term: 7, Type: raft.LogCommand, Data: raftfsm.EncodeEntry(entry, nil)}
		if err := log.Group(3).StoreLog(l); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "0000000001.seg")
	tea := inspect(t, path, Filter{Shard: AllShards, TimerID: "tea"})
	if strings.Count(tea, `"group":"shard 3","kind":"entry"`) != 2 || strings.Contains(tea, "coffee") {
		t.Errorf("tea has two entries, not\n%s", tea)
	}
	if got := inspect(t, path, Filter{Shard: 4}); got != "" {
		t.Errorf("shard 4 has nothing, not\n%s", got)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	whole[bytes.Index(whole, []byte("coffee"))] ^= 1
	broken := filepath.Join(t.TempDir(), "copy")
	if err := os.WriteFile(broken, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	got := inspect(t, broken, Filter{Shard: AllShards})
	lines := strings.Split(got, "\n")
	if len(lines) != 4 || !strings.Contains(lines[1], "flushed beyond") || !strings.Contains(lines[2], `"tea"`) {
		t.Errorf("the second of three entries is damaged, not\n%s", got)
	}
}

func TestSnapshot(t *testing.T) {
	t.Parallel()
	snapshot, err := raftfsm.New(raftfsm.Options{}).Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "state.bin")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := snapshot.WriteTo(f); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	got := inspect(t, path, Filter{Shard: AllShards})
	if !strings.Contains(got, `"kind":"SnapshotHeader"`) || !strings.Contains(got, `"kind":"SnapshotTrailer"`) {
		t.Errorf("a header and a trailer, not\n%s", got)
	}
	if err := os.WriteFile(path, []byte("{\n  \"format\": 1}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := File(t.Context(), &bytes.Buffer{}, path, Filter{}); err == nil || !strings.Contains(err.Error(), "neither a log (log") {
		t.Errorf("another file: %v", err)
	}
}

func TestDirectoryPointsToTheStateFile(t *testing.T) {
	t.Parallel()
	snapshot := t.TempDir()
	state := filepath.Join(snapshot, "state.bin")
	if err := os.WriteFile(state, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{snapshot: "inspect " + state, t.TempDir(): "snapshots/.../state.bin"} {
		if err := File(t.Context(), &bytes.Buffer{}, dir, Filter{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", dir, err, want)
		}
	}
}
