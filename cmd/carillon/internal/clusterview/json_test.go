package clusterview

import (
	"bytes"
	"flag"
	"os"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

var updateGolden = flag.Bool("update", false, "write testdata/json.txt")

// TestJSON holds what -o json prints, to the letter: with a value in each field, and with none.
func TestJSON(t *testing.T) {
	var out bytes.Buffer
	now := time.Date(2030, 1, 2, 3, 4, 9, 0, time.UTC)
	s := &conn.Session{Format: render.FormatJSON, Out: &out, Errs: &out}
	try := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	problem := []client.ReplicaTrouble{{Node: "n1", Shard: -1, Failed: true, Reason: "damaged"}}
	try(PrintStatus(s, client.ClusterStatus{}))
	try(PrintStatus(s, client.ClusterStatus{
		ClusterID:        "c",
		NodeID:           "n",
		Version:          "v",
		Shards:           1,
		ShardsWithLeader: 2,
		Members:          3,
		MembersAlive:     4,
		Pending:          5,
		Overdue:          6,
		MapVersion:       7,
		Ready:            true,
		Now:              now,
		Troubles:         problem,
		Level:            8,
		LevelHeldBackBy:  []string{"n3"},
		Storage:          &client.TimerStorage{InMemory: 9, OnDisk: 10, DiskBytes: 11},
	}))
	try(PrintMembers(s, []client.Member{{}, {
		ID:             "n",
		ClientAddr:     "c",
		PeerAddr:       "p",
		GossipAddr:     "g",
		HTTPAddr:       "h",
		Alive:          true,
		Leads:          1,
		Replicas:       2,
		Version:        "v",
		BootID:         "b",
		DirectoryVoter: true,
		Storage:        &client.TimerStorage{InMemory: 3, OnDisk: 4, DiskBytes: 5},
		Troubles:       problem,
	}}))
	try(PrintShards(s, []client.Shard{{}, {
		ID:           1,
		Leader:       "n",
		Epoch:        2,
		Replicas:     []string{"n", "m"},
		Pending:      3,
		Overdue:      4,
		AppliedIndex: 5,
		Firing:       true,
		Troubles:     problem,
	}}))
	const golden = "testdata/json.txt"
	if *updateGolden {
		try(os.WriteFile(golden, out.Bytes(), 0o644))
	}
	want, err := os.ReadFile(golden)
	try(err)
	if !bytes.Equal(out.Bytes(), want) {
		t.Errorf("printed\n%s\nwant\n%s", out.Bytes(), want)
	}
}
