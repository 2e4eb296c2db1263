package segment

import "slices"

// ref is where a record lies: the number of its segment, its offset and its whole length.
type ref struct{ segment, offset, length uint32 }

// before reports whether r was written before another.
func (r ref) before(other ref) bool {
	return r.segment < other.segment || r.segment == other.segment && r.offset < other.offset
}

// run are entries with indexes in a row.
type run struct {
	first uint64
	refs  []ref
}

func (r *run) end() uint64 { return r.first + uint64(len(r.refs)) }

// index finds the entries of a group: runs in order. A log has few: Raft may leave a gap after it has installed a
// snapshot, and entries that were moved are read after younger ones.
type index struct{ runs []run }

// search is the run that holds i, or the place of one that would.
func (x *index) search(i uint64) (int, bool) {
	return slices.BinarySearchFunc(x.runs, i, func(r run, i uint64) int {
		switch {
		case r.end() <= i:
			return -1
		case r.first > i:
			return 1
		}
		return 0
	})
}

func (x *index) get(i uint64) (ref, bool) {
	k, found := x.search(i)
	if !found {
		return ref{}, false
	}
	return x.runs[k].refs[i-x.runs[k].first], true
}

// put sets an entry, and returns the one that it replaces.
func (x *index) put(i uint64, r ref) (old ref, replaced bool) {
	k, found := x.search(i)
	switch {
	case found:
		at := &x.runs[k].refs[i-x.runs[k].first]
		old, *at = *at, r
	case k > 0 && x.runs[k-1].end() == i:
		x.runs[k-1].refs = append(x.runs[k-1].refs, r)
	default:
		x.runs = slices.Insert(x.runs, k, run{i, []ref{r}})
	}
	return old, found
}

// remove removes the entries from first to last, both included, and tells each.
func (x *index) remove(first, last uint64, gone func(ref)) {
	var kept []run
	for _, r := range x.runs {
		if last < r.first || first >= r.end() {
			kept = append(kept, r)
			continue
		}
		from := max(first, r.first) - r.first
		to := min(last, r.end()-1) - r.first + 1
		for _, ref := range r.refs[from:to] {
			gone(ref)
		}
		rest := r.refs[to:]
		if from > 0 {
			kept = append(kept, run{r.first, r.refs[:from:from]})
			rest = slices.Clone(rest)
		}
		if len(rest) > 0 {
			kept = append(kept, run{r.first + to, rest})
		}
	}
	x.runs = kept
}

func (x *index) first() uint64 {
	if len(x.runs) == 0 {
		return 0
	}
	return x.runs[0].first
}

func (x *index) last() uint64 {
	if len(x.runs) == 0 {
		return 0
	}
	return x.runs[len(x.runs)-1].end() - 1
}
