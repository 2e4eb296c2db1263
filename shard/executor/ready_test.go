package executor

import (
	"slices"
	"testing"
)

// The list against a sorted slice, with entries in order, out of order and stale.
func TestReadyListModel(t *testing.T) {
	t.Parallel()
	r := seeded(t)
	for range 50 {
		l := &readyList{}
		var want []readyEntry
		dead := map[uint64]bool{}
		base := int64(0)
		for i := uint64(1); i < 2000; i++ {
			switch r.IntN(5) {
			case 0, 1, 2:
				base += r.Int64N(3)
				e := readyEntry{due: base, accepted: i, slot: uint32(i)}
				if r.IntN(4) == 0 {
					e.due -= r.Int64N(50)
				}
				l.push(e)
				at, _ := slices.BinarySearchFunc(want, e, func(a, b readyEntry) int {
					if a.Less(b) {
						return -1
					}
					return 1
				})
				want = slices.Insert(want, at, e)
			case 3:
				got, ok := l.head()
				if ok != (len(want) > 0) || ok && got != want[0] {
					t.Fatalf("head %v, want %v", got, want)
				}
				if ok {
					l.pop()
					if dead[got.accepted] {
						l.stale--
					}
					want = want[1:]
				}
			case 4:
				if len(want) == 0 {
					continue
				}
				if e := want[r.IntN(len(want))]; !dead[e.accepted] {
					dead[e.accepted] = true
					l.stale++
				}
				before := l.len()
				l.dropStale(func(e readyEntry) bool { return !dead[e.accepted] })
				if l.len() < before {
					want = slices.DeleteFunc(want, func(e readyEntry) bool { return dead[e.accepted] })
				}
			}
			if l.len() != len(want) {
				t.Fatalf("len %d, want %d", l.len(), len(want))
			}
		}
	}
}

// Memory goes back after a flood, of entries in order and out of order, and of slots.
func TestMemoryGoesBack(t *testing.T) {
	t.Parallel()
	l := &readyList{}
	const flood = 20_000
	for i := range int64(flood) {
		l.push(readyEntry{due: i})
		l.push(readyEntry{due: -i})
	}
	for l.len() > 1 {
		l.pop()
	}
	for i := range int64(flood) {
		l.push(readyEntry{due: flood + i})
		l.pop()
	}
	if kept := cap(l.heap.Items()) + cap(l.inOrder); kept > 64 {
		t.Errorf("a list with one entry keeps room for %d", kept)
	}

	var table slotTable
	for i := range uint32(flood) {
		table.put(i, slotState{state: stateReady})
		table.put(i, slotState{state: stateInFlight})
	}
	if table.count[stateInFlight] != flood || table.len() != flood {
		t.Fatalf("counts %v", table.count)
	}
	for i := range uint32(flood) {
		table.clear(i)
		table.clear(i)
	}
	pages := len(table.spare)
	for _, p := range table.pages {
		if p != nil {
			pages++
		}
	}
	if table.len() != 0 || pages > sparePages {
		t.Errorf("an empty table keeps %d pages, counts %v", pages, table.count)
	}
	table.put(77, slotState{state: stateLocked})
	if s := table.get(77); s == nil || *s != (slotState{state: stateLocked}) || table.get(78) != nil {
		t.Errorf("a page that is used again is not clean: %+v", s)
	}
}

// BenchmarkReadyList pushes and pops one entry in a list of 10,000, in order and through the heap.
func BenchmarkReadyList(b *testing.B) {
	const length = 10_000
	for name, jitter := range map[string]uint64{"in-order": 1, "out-of-order": length} {
		b.Run(name, func(b *testing.B) {
			var l readyList
			var accepted uint64
			push := func() {
				accepted++
				l.push(readyEntry{due: int64(accepted + accepted*2654435761%jitter), accepted: accepted})
			}
			for range length {
				push()
			}
			b.ReportAllocs()
			for b.Loop() {
				push()
				l.pop()
			}
		})
	}
}
