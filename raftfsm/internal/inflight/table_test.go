package inflight

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
)

// Flags come and go in slots near each other and far away; a map is the model. A removal moves others, and must lose none.
func TestTableAgainstAMap(t *testing.T) {
	t.Parallel()
	for _, span := range []int{3, 40, 5000, 1 << 31} {
		rng := rand.New(rand.NewPCG(8, uint64(span)))
		var table Table
		want := map[uint32]cell{}
		var seen []uint32
		for step := range 20_000 {
			slot := uint32(rng.IntN(span))
			if len(seen) > 0 && rng.IntN(2) == 0 {
				slot = seen[rng.IntN(len(seen))]
			}
			seen = append(seen, slot)
			to := Flags(rng.IntN(3))
			if step/2000%2 == 1 && rng.IntN(3) > 0 {
				to = 0
			}
			if table.Set(slot, to); to == 0 {
				delete(want, slot)
			} else {
				at := want[slot].dispatchedAt
				if rng.IntN(2) == 0 {
					at = rng.Int64()
					table.SetDispatchedAt(slot, at)
				}
				want[slot] = cell{slot, to, at}
			}
			if got := table.At(slot); got != to {
				t.Fatalf("step %d: slot %d has flags %d, want %d", step, slot, got, to)
			}
			if step%500 > 0 {
				continue
			}
			if err := table.check(); err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			got := map[uint32]cell{}
			table.Each(func(slot uint32, n Flags) { got[slot] = cell{slot, n, table.DispatchedAt(slot)} })
			if !maps.Equal(got, want) {
				t.Fatalf("step %d: %d slots, want %d", step, len(got), len(want))
			}
		}
		for slot := range want {
			table.Set(slot, 0)
		}
		if table.used != 0 || len(table.cells) > 2*minCells {
			t.Fatalf("%d slots in %d cells are left", table.used, len(table.cells))
		}
	}
}

func (t *Table) check() error {
	used := 0
	for i := range t.cells {
		c := &t.cells[i]
		if c.flags == 0 {
			continue
		}
		if used++; t.find(c.slot) != i {
			return fmt.Errorf("the flags of slot %d are in cell %d, its slot finds %d", c.slot, i, t.find(c.slot))
		}
	}
	if used != t.used || used*4 > len(t.cells)*3 {
		return fmt.Errorf("%d slots in %d cells, counted %d", used, len(t.cells), t.used)
	}
	return nil
}
