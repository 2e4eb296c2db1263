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
		exported := queues.update(counts, nil, time.Time{})
		_, largeIsNamed := exported[queue(namedQueues)]
		other := exported[executor.Other].Fired
		if len(exported) != namedQueues+1 || !largeIsNamed || int(other) != namedQueues*(round+1) {
			t.Errorf("round %d: %d queues are exported, other has %d", round, len(exported), other)
		}
	}
}

// Of two Prometheus servers, one first saw a new queue's counter at 1, so its alert missed the first dead letter.
func TestEveryScrapeShowsTheFirstDeadLetter(t *testing.T) {
	t.Parallel()
	var queues largestQueues
	queue, died := executor.Queue{Namespace: "shop", Name: "mail"}, time.Unix(1_800_000_000, 0)
	queues.update(nil, nil, died.Add(-time.Minute))
	first := queues.update(map[executor.Queue]executor.Counts{queue: {Fired: 1, Failed: 1, Dead: 1}}, nil, died)
	second := queues.update(nil, nil, died.Add(time.Second))
	if first[queue].lastDead != died.Unix() || second[queue].lastDead != died.Unix() {
		t.Errorf("the scrapes show %d and %d, want %d", first[queue].lastDead, second[queue].lastDead, died.Unix())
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
