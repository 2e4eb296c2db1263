package raftfsm

import "fmt"

func (t *table) check() error {
	if len(t.infos) != len(t.pages) || int(t.length) > len(t.pages)*pageSize {
		return fmt.Errorf("%d pages and %d infos for %d slots", len(t.pages), len(t.infos), t.length)
	}
	open := make(map[uint32]bool, len(t.open))
	for _, n := range t.open {
		if int(n) >= len(t.pages) || open[n] {
			return fmt.Errorf("page %d is out of range or twice among the open", n)
		}
		open[n] = true
	}
	used, uses := 0, make([]uint32, len(t.profiles))
	for n, p := range t.pages {
		info := &t.infos[n]
		if info.generation > t.generation || (p == nil) != (info.used == 0) || open[uint32(n)] != (info.used != pageSize) {
			return fmt.Errorf("page %d: generation %d of %d, %d used, open %v", n, info.generation, t.generation, info.used, open[uint32(n)])
		}
		taken := 0
		for i := range uint32(pageSize) {
			slot := uint32(n)<<pageBits | i
			r := t.at(slot)
			if (r.where != 0) != info.has(i) {
				return fmt.Errorf("slot %d of page %d: %x does not fit", i, n, info.slots)
			}
			if r.where == 0 {
				continue
			}
			taken++
			if slot >= t.length || blobSlot(t.slabs[r.where.slab()][r.where.offset():]) != slot {
				return fmt.Errorf("slot %d of %d: its blob is not its own", slot, t.length)
			}
			uses[r.profile]++
		}
		if taken != int(info.used) {
			return fmt.Errorf("page %d has %d slots in use, counted %d", n, taken, info.used)
		}
		used += taken
	}
	if used != t.used {
		return fmt.Errorf("%d slots are taken, counted %d", used, t.used)
	}
	if t.spare != nil && *t.spare != (page{}) {
		return fmt.Errorf("the spare page is not empty")
	}
	if err := t.checkProfiles(uses); err != nil {
		return err
	}
	return t.checkSlabs()
}

// checkSlabs verifies that the slabs are full of blobs, that each record points to one which names its slot, and the counts.
func (t *table) checkSlabs() error {
	s := &t.heap
	if len(s.gone) != len(t.slabs) {
		return fmt.Errorf("%d slabs, %d counts", len(t.slabs), len(s.gone))
	}
	var used, dead, free, live int64
	for n, b := range t.slabs {
		if b == nil {
			if n > 0 {
				free++
			}
			if s.gone[n] != 0 {
				return fmt.Errorf("free slab %d has %d dead bytes", n, s.gone[n])
			}
			continue
		}
		gone := 0
		for at := 0; at < len(b); {
			size := blobSize(len(blobInner(b[at:])))
			if t.where(blobSlot(b[at:])) != placeOf(uint32(n), at) {
				gone += size
			} else {
				live++
			}
			at += size
		}
		if gone != int(s.gone[n]) {
			return fmt.Errorf("slab %d has %d dead bytes, counted %d", n, gone, s.gone[n])
		}
		if uint32(n) != s.head && gone == len(b) {
			return fmt.Errorf("slab %d is all dead", n)
		}
		used += int64(len(b))
		dead += int64(gone)
	}
	if used != s.used || dead != s.dead || free != int64(len(s.free)) || live != int64(t.count()) {
		return fmt.Errorf("slabs of %d bytes, %d dead, %d free slabs, %d blobs; counted %d, %d, %d, %d",
			used, dead, free, live, s.used, s.dead, len(s.free), t.count())
	}
	return nil
}

func (t *table) checkProfiles(uses []uint32) error {
	x := &t.index
	if len(t.profiles) != len(uses) || len(x.refs) != len(uses) {
		return fmt.Errorf("%d profiles, %d counts", len(t.profiles), len(x.refs))
	}
	idle := 0
	for n, count := range uses {
		if count != x.refs[n] {
			return fmt.Errorf("profile %d is used by %d timers, counted %d", n, count, x.refs[n])
		}
		if count == 0 {
			idle++
		} else if got, ok := x.byText[t.profiles[n]]; !ok || got != uint32(n) {
			return fmt.Errorf("profile %d is not what its content finds", n)
		}
	}
	if len(x.byText)+idle != len(uses) || len(x.free)+len(x.retired) != idle {
		return fmt.Errorf("%d profiles, %d in the index, %d free, %d retired", len(uses), len(x.byText), len(x.free), len(x.retired))
	}
	return nil
}
