package raftfsm

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/carillon-timers/carillon/raftfsm/cold"
)

// Keys of zeros and ones repeat, begin with each other, and agree in their first eight bytes.
func TestSortChangesAgreesWithAMap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var changes []cold.Change
		values := map[string][]byte{}
		for range rng.IntN(1 << rng.IntN(10)) {
			change := cold.Change{Key: []byte("idefault")}
			for range rng.IntN(12) {
				change.Key = append(change.Key, byte(rng.IntN(4)/3))
			}
			if rng.IntN(2) == 0 {
				change.Value = change.Key
			}
			if values[string(change.Key)] == nil {
				values[string(change.Key)] = change.Value
			}
			changes = append(changes, change)
		}
		want := []cold.Change{}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			want = append(want, cold.Change{Key: []byte(key), Value: values[key]})
		}
		if got := sortChanges(changes, func() {}); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}
