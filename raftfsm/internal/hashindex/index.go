// Package hashindex finds small numbers, such as the slots of a table, by the 64-bit hashes of their keys. It stores no
// keys, so the caller compares them, and next to no pointers, so millions of entries cost the garbage collector nothing.
// Nothing in it is safe for concurrent use.
package hashindex

// Index finds a number (a slot, a sequence of a recent.List) by the 64-bit hash of its key. It is open addressed with
// linear probing and holds no pointers and no keys: who asks compares the key. A cell is 32 bits of the hash (the
// lowest one set, so that an empty cell is 0) and the number. It is split into parts, so that growing moves 1/64 of it
// at a time. A part has any number of cells and the order of its homes is that of the hashes, so growing by a third is
// one sweep over both.
type Index struct {
	parts [parts]part
	size  int
}

type part struct {
	cells []uint64
	used  int
}

const (
	parts    = 64
	minCells = 8
)

func (x *Index) partOf(hash uint64) *part { return &x.parts[hash>>58] }

// Len is how many numbers the index has.
func (x *Index) Len() int { return x.size }

func cellOf(hash uint64, ref uint32) uint64 { return (hash<<32 | 1<<32) | uint64(ref) }

// home is where a cell would like to be among so many; the lowest bit of the hash is lost to the mark.
func home(cell uint64, cells int) int { return int(cell >> 33 * uint64(cells) >> 31) }

// First is the first number whose hash is nearly the one asked for, and where a walk goes on with Next; nothing may be
// put or removed until it is over.
func (x *Index) First(hash uint64) (ref uint32, at int, ok bool) {
	p := x.partOf(hash)
	if len(p.cells) == 0 {
		return 0, 0, false
	}
	cell := cellOf(hash, 0)
	return p.walk(home(cell, len(p.cells)), uint32(cell>>32))
}

// Next goes on with a walk.
func (x *Index) Next(hash uint64, at int) (ref uint32, on int, ok bool) {
	return x.partOf(hash).walk(at, uint32(cellOf(hash, 0)>>32))
}

func (p *part) walk(at int, want uint32) (ref uint32, on int, ok bool) {
	cells := p.cells
	for {
		c := cells[at]
		if c == 0 {
			return 0, 0, false
		}
		at++
		if at == len(cells) {
			at = 0
		}
		if uint32(c>>32) == want {
			return uint32(c), at, true
		}
	}
}

// Prefetch loads the first cell of a hash, and one that lies so far ahead that a walk seldom gets there: half of all walks
// go on in the next cache line.
func (x *Index) Prefetch(hash uint64) uint64 {
	p := x.partOf(hash)
	n := len(p.cells)
	if n == 0 {
		return 0
	}
	at := home(cellOf(hash, 0), n)
	return p.cells[at] + p.cells[min(at+prefetchAhead, n-1)]
}

// prefetchAhead is how many cells ahead: a walk to an empty cell takes 3 to 8 steps in the mean.
const prefetchAhead = 5

// Guess is the number that is most likely under the hash, if it is there.
func (x *Index) Guess(hash uint64) (uint32, bool) {
	ref, _, ok := x.First(hash)
	return ref, ok
}

// Put adds a number; that the key is not there yet is the caller's duty.
func (x *Index) Put(hash uint64, ref uint32) {
	p := x.partOf(hash)
	if n := len(p.cells); (p.used+1)*4 > n*3 {
		p.resize(max(minCells, n+n/3))
	}
	p.place(cellOf(hash, ref))
	p.used++
	x.size++
}

func (p *part) place(cell uint64) {
	i := home(cell, len(p.cells))
	for p.cells[i] != 0 {
		i++
		if i == len(p.cells) {
			i = 0
		}
	}
	p.cells[i] = cell
}

func (p *part) resize(cells int) {
	old := p.cells
	p.cells = make([]uint64, cells)
	for _, c := range old {
		if c != 0 {
			p.place(c)
		}
	}
}

// Remove takes the number under the hash out and reports whether it was there. The cells behind it move up, so there are
// no tombstones.
func (x *Index) Remove(hash uint64, ref uint32) bool {
	p := x.partOf(hash)
	n := len(p.cells)
	if n == 0 {
		return false
	}
	want := cellOf(hash, ref)
	i := home(want, n)
	for p.cells[i] != want {
		if p.cells[i] == 0 {
			return false
		}
		i++
		if i == n {
			i = 0
		}
	}
	for j := i; ; {
		j++
		if j == n {
			j = 0
		}
		c := p.cells[j]
		if c == 0 {
			break
		}
		// The cell at j may fill the hole at i if its home is not between them.
		if ahead(j, home(c, n), n) >= ahead(j, i, n) {
			p.cells[i], i = c, j
		}
	}
	p.cells[i] = 0
	p.used--
	x.size--
	if n > minCells && p.used*8 < n {
		p.resize(max(minCells, p.used*2))
	}
	return true
}

// ahead is how many cells of n at is ahead of from.
func ahead(at, from, n int) int {
	if at < from {
		return at - from + n
	}
	return at - from
}

// Reserve makes room for n numbers in all.
func (x *Index) Reserve(n int) {
	if n <= parts {
		return
	}
	for i := range x.parts {
		if cells := n / parts * 3 / 2; len(x.parts[i].cells) < cells {
			x.parts[i].resize(max(minCells, cells))
		}
	}
}
