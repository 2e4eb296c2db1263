package hashindex

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// hashOf gives a few keys the same hash, and a few more the same cell.
func hashOf(key int) uint64 { return uint64(key/2)*0x9E3779B97F4A7C15 ^ uint64(key%4/3)<<40 }

// Slots come in one phase and go in the next, so all three grow and shrink. A map of slices is the model.
func TestAgainstAMap(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{5, 300, 50_000} {
		rng := rand.New(rand.NewPCG(1, uint64(keys)))
		all := &indexes{model: map[uint64][]uint32{}}
		var hashes []uint64 // by slot
		for step := range 12_000 {
			hash := hashOf(rng.IntN(keys))
			if len(hashes) > 0 && rng.IntN(10) < 2+step/3000%2*7 {
				hash = hashes[len(hashes)-1]
				hashes = hashes[:len(hashes)-1]
				all.remove(hash, rng.IntN(len(all.model[hash])))
			} else {
				hashes = append(hashes, hash)
				all.add(hash, uint32(step))
			}
			if step%20 == 0 {
				if err := errors.Join(all.compare(hash, len(hashes)), all.index.check()); err != nil {
					t.Fatalf("%d keys, step %d: %v", keys, step, err)
				}
			}
		}
	}
}

// indexes has the same slots in each kind of index.
type indexes struct {
	index Index
	multi Multi
	lists Lists
	model map[uint64][]uint32
}

func (x *indexes) add(hash uint64, slot uint32) {
	x.index.Put(hash, slot)
	x.multi.Add(hash, slot)
	x.lists.Add(hash, slot)
	x.model[hash] = append(x.model[hash], slot)
}

func (x *indexes) remove(hash uint64, nth int) {
	slot := x.model[hash][nth]
	x.index.Remove(hash, slot)
	x.multi.Remove(hash, slot)
	x.lists.Remove(hash, slot)
	x.model[hash] = slices.Delete(x.model[hash], nth, nth+1)
	if len(x.model[hash]) == 0 {
		delete(x.model, hash)
	}
}

func (x *indexes) compare(hash uint64, slots int) error {
	if x.index.Len() != slots || x.multi.Len() != slots || x.lists.Len() != slots || len(x.lists.first) != len(x.model) {
		return fmt.Errorf("lengths %d, %d and %d, want %d", x.index.Len(), x.multi.Len(), x.lists.Len(), slots)
	}
	inIndex, inMulti := map[uint32]bool{}, slices.Collect(x.multi.Candidates(hash))
	for slot, at, ok := x.index.First(hash); ok; slot, at, ok = x.index.Next(hash, at) {
		inIndex[slot] = true
	}
	set := x.multi.Set(hash)
	if set != nil && (set.Len() == 0 || len(set.Clone().AppendTo(nil)) != set.Len()) {
		return fmt.Errorf("a set has %d slots, counted %d", len(set.AppendTo(nil)), set.Len())
	}
	for _, slot := range x.model[hash] {
		if !inIndex[slot] || !set.Has(slot) && !slices.Contains(inMulti, slot) {
			return fmt.Errorf("slot %d is not found", slot)
		}
	}
	if got := slices.Sorted(x.lists.All(hash)); !slices.Equal(got, x.model[hash]) {
		return fmt.Errorf("the list is %v, want %v", got, x.model[hash])
	}
	return nil
}

// check verifies that each number can be found from its home, and the counts.
func (x *Index) check() error {
	size := 0
	for part := range x.parts {
		p := &x.parts[part]
		used, n := 0, len(p.cells)
		for i, c := range p.cells {
			if c == 0 {
				continue
			}
			used++
			for j := home(c, n); j != i; j = (j + 1) % n {
				if p.cells[j] == 0 {
					return fmt.Errorf("part %d: cell %d cannot be reached from its home", part, i)
				}
			}
		}
		if used != p.used || used*4 > len(p.cells)*3 {
			return fmt.Errorf("part %d: %d of %d cells are used, counted %d", part, used, len(p.cells), p.used)
		}
		size += used
	}
	if size != x.size {
		return fmt.Errorf("%d cells are used, counted %d", size, x.size)
	}
	return nil
}
