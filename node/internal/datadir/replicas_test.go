package datadir

import (
	"encoding/json"
	"errors"
	"os"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
)

// openWithShard returns a directory with an opened replica of shard 0, in a bolt file.
func openWithShard(t *testing.T) *Dir {
	t.Helper()
	d := mustOpen(t, t.TempDir(), "n1")
	err := errors.Join(d.PrepareReplicas(0), os.WriteFile(d.LogFile(0), []byte("log"), 0o600), d.MarkOpened(0))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestMissingFileIgnoresReplicasThatGoOnPurpose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		remove  func(d *Dir) error
		missing bool
	}{
		"moved away":         {func(d *Dir) error { return d.DeleteShard(0, 7) }, false},
		"log discarded":      {func(d *Dir) error { return d.DiscardLog(0) }, false},
		"log deleted":        {func(d *Dir) error { return os.Remove(d.LogFile(0)) }, true},
		"node.json deleted":  {func(d *Dir) error { return os.Remove(d.recordPath()) }, true},
		"everything deleted": {func(d *Dir) error { return os.RemoveAll(d.Path()) }, true},
	} {
		d := openWithShard(t)
		if err := c.remove(d); err != nil {
			t.Fatal(err)
		}
		if got := d.MissingFile(); (got != "") != c.missing {
			t.Errorf("%s: missing file %q", name, got)
		}
		mustClose(t, d)
	}
}

// A replica that comes back to a node has forgotten the votes that it gave there before.
func TestReplicaThatComesBackIsLost(t *testing.T) {
	t.Parallel()
	d := openWithShard(t)
	defer mustClose(t, d)
	if err := d.DeleteShard(0, 7); err != nil {
		t.Fatal(err)
	}
	if record := d.Record(); len(record.Replicas) > 0 || record.MapVersion != 7 || !d.absent(d.GroupDir(0)) {
		t.Fatalf("after the deletion: %+v", record)
	}
	state := metadatatest.State(2, "n1")
	state.Version = 9
	state.Moves[0] = metadata.Move{Joining: []string{"n1"}, Founded: true}
	if err := errors.Join(d.PrepareShards(state), d.MarkOpened(1)); err != nil {
		t.Fatal(err)
	}
	if !d.IsLost(0) || !d.IsPossiblyStale(0) || d.WasOpened(0) || d.IsLost(1) || d.Record().MapVersion != 9 {
		t.Errorf("got %+v", d.Record())
	}
}

// Released versions read and write these keys, and a recovery also goes over the wire.
func TestRecordKeepsItsJSONKeys(t *testing.T) {
	t.Parallel()
	const stored = `{"format":2,"node_id":"n1","disk_uuid":"d","pledge":{"proposer":"n1","nodes":["n1"],"replicas":3},` +
		`"directory":"opened","place":{"inode":1},"unproven":["shards/0"],"lost":["shards/0"],` +
		`"recovery":{"keep":["n1"],"left":{"n1":{"id":"r","groups":{"0":` +
		`{"Term":3,"LastTerm":2,"LastIndex":9,"Voters":["n1"],"InDoubt":true}}}},"lost":["n2"]},` +
		`"seen":{"n2":{"0":5}},"checksum":""}`
	var record Record
	if err := json.Unmarshal([]byte(stored), &record); err != nil {
		t.Fatal(err)
	}
	if got, err := json.Marshal(record); err != nil || string(got) != stored {
		t.Errorf("got %s, %v\nwant %s", got, err, stored)
	}
}
