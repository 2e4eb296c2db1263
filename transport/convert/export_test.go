package convert

import (
	"fmt"
	"testing"
)

// The parts share the first shards. Each reads all that were added, after its own.
func TestExportPartsCoverAllShards(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		parts, first, last int
		want               string
	}{
		{parts: 0, first: 3, last: 3, want: "[[0 1 2]]"},
		{parts: 3, first: 8, last: 8, want: "[[0 3 6] [1 4 7] [2 5]]"},
		{parts: 4, first: 2, last: 2, want: "[[0] [1]]"},
		{parts: 2, first: 3, last: 5, want: "[[0 2 3 4] [1 3 4]]"},
	} {
		var got [][]int
		for _, at := range ExportStarts(c.parts, c.first) {
			at.Shards = c.last
			shards := []int{at.Shard}
			for at.NextShard() {
				shards = append(shards, at.Shard)
			}
			got = append(got, shards)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
