package bubble

import (
	"testing"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func TestHashesAreComparedAtTheSameEntry(t *testing.T) {
	shown := func(index, hash float64) local.Metrics {
		return local.Metrics{
			"carillon_shard_state_index": {`shard="0"`: index},
			"carillon_shard_state_hash":  {`shard="0"`: hash},
		}
	}
	seen := Hashes{}
	add := func(node string, index, hash float64, wantAgreed int) {
		t.Helper()
		if err := seen.Add(node, shown(index, hash)); err != nil {
			t.Fatal(err)
		}
		if got := seen.ShardsAgreed(2); got != wantAgreed {
			t.Fatalf("after entry %v of %s, %d shards agree, want %d", index, node, got, wantAgreed)
		}
	}
	add("n1", 7, 70, 0)
	add("n2", 6, 60, 0)
	add("n2", 7, 70, 1)
	if seen.Add("n3", shown(7, 71)) == nil {
		t.Error("another hash after the same entry is accepted")
	}
}
