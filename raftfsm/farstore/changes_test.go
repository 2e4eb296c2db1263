package farstore

import (
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// Keys of zeros and ones repeat, begin with each other, and agree in their first eight bytes.
func TestSortAgreesWithAMap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var changes []Change
		values := map[string][]byte{}
		for range rng.IntN(1 << rng.IntN(10)) {
			change := Change{Key: []byte("idefault")}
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
		want := []Change{}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			want = append(want, Change{Key: []byte(key), Value: values[key]})
		}
		if got := Sort(changes, func() {}); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}
