package metrics

import (
	"fmt"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// However queues come and go, few are named, no event is lost or counted twice, and "other" never falls.
func TestLargestQueuesAreNamed(t *testing.T) {
	t.Parallel()
	var queues largestQueues
	for round := range 3 {
		queue := func(i int) executor.Queue { return executor.Queue{Name: fmt.Sprint(round, "/", i)} }
		counts := map[executor.Queue]executor.Counts{}
		for i := range namedQueues {
			counts[queue(i)] = executor.Counts{Fired: 1}
			counts[queue(namedQueues+i)] = executor.Counts{Fired: uint64(1 + 100*(round+1))}
		}
		exported := queues.update(counts, nil)
		_, largeIsNamed := exported[queue(namedQueues)]
		other := exported[executor.Other].Fired
		if len(exported) != namedQueues+1 || !largeIsNamed || int(other) != namedQueues*(round+1) {
			t.Errorf("round %d: %d queues are exported, other has %d", round, len(exported), other)
		}
	}
}

func TestASnapshotBecomesSeries(t *testing.T) {
	t.Parallel()
	snapshot := &Snapshot{
		Ready:       true,
		ClockOffset: 1500 * time.Millisecond,
		Skips:       &raftfsm.Skips{},
		Notices:     &raftfsm.NoticeCounts{},
		Replicas:    []Replica{{Shard: 3, Totals: replica.Totals{Fired: 7}}},
	}
	families, err := NewRegistry(func() *Snapshot { return snapshot }).Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, family := range families {
		first := family.Metric[0]
		got[family.GetName()] = fmt.Sprint(family.GetType(), " ", first.GetGauge().GetValue()+first.GetCounter().GetValue())
	}
	for name, want := range map[string]string{
		"carillon_ready":                "GAUGE 1",
		"carillon_clock_offset_seconds": "GAUGE 1.5",
		"carillon_shard_fired_total":    "COUNTER 7",
		"carillon_shard_term":           "", // the replica is closed
	} {
		if got[name] != want {
			t.Errorf("%s: got %q, want %q", name, got[name], want)
		}
	}
}
