package clusterview

import (
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// A replica that had failed, on a node that lives, was in no table of the cluster.
func TestReplicaProblemsAreShown(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	problems := []client.ReplicaTrouble{
		{Node: "n3", Shard: 7, Reason: "the node does not answer"},
		{Node: "n2", Shard: 2, Failed: true, Reason: "the snapshots are damaged"},
		{Node: "n2", Shard: -1, Reason: "is not open"},
	}
	for shard := range 4 {
		problems = append(problems, client.ReplicaTrouble{Node: "n3", Shard: shard, Reason: "the node does not answer"})
	}
	problems = append(problems, client.ReplicaTrouble{Node: "n2", Shard: 0, Reason: "is not open"})
	if err := PrintProblems(&out, render.FormatTable, problems); err != nil {
		t.Fatal(err)
	}
	want := `
Problems; a failed replica stays closed until an operator repairs it:
NODE  SHARDS       FAILED  REASON
n2    directory,0  no      is not open
n2    2            yes     the snapshots are damaged
n3    0-3,7        no      the node does not answer
`
	if got := out.String(); got != want {
		t.Errorf("got:%s\nwant:%s", got, want)
	}
	out.Reset()
	if err := PrintProblems(&out, render.FormatTable, nil); err != nil || out.Len() > 0 {
		t.Errorf("without problems: %q, %v", out.String(), err)
	}
}

// Who has lost a disk sees how far the replicas are, and how long it takes once that is known.
func TestReplicaSummary(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]client.ClusterStatus{
		"-":       {},
		"healthy": {Copies: 48, CopiesWhole: 48},
		"in sync, but only 1 of each timer: no node may fail": {Shards: 16, Copies: 16, CopiesWhole: 16},
		"32 of 48 replicas in sync":                           {Copies: 48, CopiesWhole: 32},
		"31 of 48 replicas in sync, 4 min left": {
			Copies:        48,
			CopiesWhole:   31,
			RestoringLeft: 4*time.Minute + 10*time.Second,
		},
		"47 of 48 replicas in sync, 3 s left": {
			Copies:        48,
			CopiesWhole:   47,
			RestoringLeft: 2100 * time.Millisecond,
		},
	} {
		if got := replicaSummary(s); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A line that said "0 on disk" would read as if the timers were not durable.
func TestStorageIsShownOnceTimersAreOnDisk(t *testing.T) {
	t.Parallel()
	for storage, want := range map[*client.TimerStorage][2]string{
		nil:           {},
		{InMemory: 7}: {},
		{InMemory: 7, OnDisk: 900, DiskBytes: 40 << 10}: {"7", "900 (40 KiB)"},
		{OnDisk: 5_000_000, DiskBytes: 1200 << 20}:      {"0", "5000000 (1,200 MiB)"},
	} {
		inMemory, onDisk := storageSummary(client.ClusterStatus{Shards: 2, ShardsWithLeader: 2, Storage: storage})
		if got := [2]string{inMemory, onDisk}; got != want {
			t.Errorf("%+v: got %q, want %q", storage, got, want)
		}
	}
}

func TestTotalExplainsTheGapToThePendingTimers(t *testing.T) {
	t.Parallel()
	for storage, want := range map[*client.TimerStorage]string{
		nil:                         "",
		{InMemory: 903}:             "",
		{InMemory: 10, OnDisk: 890}: "900",
		{InMemory: 12, OnDisk: 891}: "903 (900 pending, 3 paused or dead)",
	} {
		got := totalSummary(client.ClusterStatus{Shards: 2, ShardsWithLeader: 2, Pending: 900, Storage: storage})
		if got != want {
			t.Errorf("%+v: got %q, want %q", storage, got, want)
		}
	}
}
