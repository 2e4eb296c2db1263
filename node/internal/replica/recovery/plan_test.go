package recovery

import (
	"reflect"
	"slices"
	"testing"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/shard/group"
)

// planWith is a recovery that keeps n1 and n2, with their replicas of shard 0.
func planWith(replicas map[string]datadir.ReplicaInventory) *datadir.Recovery {
	plan := &datadir.Recovery{Keep: []string{"n1", "n2"}, Inventories: map[string]datadir.Inventory{}}
	for node, replica := range replicas {
		plan.Inventories[node] = datadir.Inventory{ID: "from-" + node, Groups: map[uint32]datadir.ReplicaInventory{0: replica}}
	}
	return plan
}

func TestChooseSoleVoter(t *testing.T) {
	t.Parallel()
	type replicas = map[string]datadir.ReplicaInventory
	at := func(term, index uint64, voters int) datadir.ReplicaInventory {
		return datadir.ReplicaInventory{
			LogPosition: group.LogPosition{Term: term, LastTerm: term, LastIndex: index},
			Voters:      []string{"n1", "n2", "n3", "n4", "n5"}[:voters],
		}
	}
	possiblyStale := at(2, 10, 3)
	possiblyStale.PossiblyStale = true
	for name, c := range map[string]struct {
		replicas replicas
		want     string
	}{
		"the longer log":              {replicas{"n1": at(2, 10, 5), "n2": at(2, 11, 5)}, "n2"},
		"the later term":              {replicas{"n1": at(3, 10, 5), "n2": at(2, 11, 5)}, "n1"},
		"equal logs":                  {replicas{"n1": at(2, 10, 5), "n2": at(2, 10, 5)}, "n1"},
		"a majority survives":         {replicas{"n1": at(2, 10, 3), "n2": at(2, 11, 3)}, ""},
		"a majority with a stale one": {replicas{"n1": possiblyStale, "n2": at(2, 11, 3)}, "n2"},
		"no replica survives":         {replicas{}, "n1"},
	} {
		if got, _ := chooseSoleVoter(planWith(c.replicas), 0); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStateAfterRemovesLostNodesAndRefoundsLostShards(t *testing.T) {
	t.Parallel()
	state := metadatatest.State(2, "n1", "n2", "n3")
	state.Placement[1] = []string{"n3"}
	plan := planWith(map[string]datadir.ReplicaInventory{"n1": {LogPosition: group.LogPosition{LastTerm: 1, LastIndex: 5}}})
	next := stateAfter(state, plan, map[string]uint64{"n3": 3})
	if next.Recovered != "from-n1" || len(next.Departures) != 1 || next.Departures["n3"] != metadata.Removing {
		t.Errorf("recovery %q, departures %v", next.Recovered, next.Departures)
	}
	if got := next.Members["n3"].DiskNumber; got != 2 {
		t.Errorf("the last disk of n3 is %d, want 2", got)
	}
	want := map[int]metadata.Move{1: {Joining: []string{"n1"}, Leaving: []string{"n3"}, Founded: true}}
	if !reflect.DeepEqual(next.Moves, want) || !slices.Equal(next.Placement[1], []string{"n1"}) {
		t.Errorf("moves %v, placement %v", next.Moves, next.Placement)
	}
}
