package farstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Buffer holds the keys and values of a write in few allocations.
type Buffer struct{ free []byte }

const bufferBytes = 256 << 10

// Add returns the bytes that appendTo appends. They stay good.
func (c *Buffer) Add(appendTo func([]byte) []byte) []byte {
	if cap(c.free) < bufferBytes/64 {
		c.free = make([]byte, 0, bufferBytes)
	}
	b := appendTo(c.free)
	c.free = b[len(b):]
	return slices.Clip(b)
}

// Key is Add for a prefix and a name.
func (c *Buffer) Key(prefix, name string) []byte {
	return c.Add(func(b []byte) []byte { return append(append(b, prefix...), name...) })
}

// comparisonsBetweenRests take about 100 µs.
const comparisonsBetweenRests = 4096

// Sort returns changes in the order of their keys. Where a key is both set and deleted, it is set.
//
// The keys lie all over memory, so each comparison of two would wait for it. What is sorted instead is the first eight
// bytes of each key that not all keys share. Those decide nearly every comparison.
func Sort(changes []Change, rest func()) []Change {
	type entry struct {
		head  uint64
		index int
	}
	shared := sharedKeyBytes(changes)
	entries := make([]entry, len(changes))
	for i, change := range changes {
		var head [8]byte
		copy(head[:], change.Key[shared:])
		entries[i] = entry{head: binary.BigEndian.Uint64(head[:]), index: i}
	}
	compared := 0
	slices.SortFunc(entries, func(a, b entry) int {
		compared++
		if compared%comparisonsBetweenRests == 0 {
			rest()
		}
		if a.head != b.head {
			return cmp.Compare(a.head, b.head)
		}
		first, second := &changes[a.index], &changes[b.index]
		return cmp.Or(bytes.Compare(first.Key, second.Key), len(second.Value)-len(first.Value))
	})
	sorted := make([]Change, 0, len(changes))
	for i, e := range entries {
		if i%comparisonsBetweenRests == 0 {
			rest()
		}
		change := changes[e.index]
		isRepeat := i > 0 && e.head == entries[i-1].head && bytes.Equal(change.Key, sorted[len(sorted)-1].Key)
		if !isRepeat {
			sorted = append(sorted, change)
		}
	}
	return sorted
}

// sharedKeyBytes is the length of the prefix that all keys have.
func sharedKeyBytes(changes []Change) int {
	if len(changes) == 0 {
		return 0
	}
	shared := changes[0].Key
	for _, change := range changes {
		for !bytes.HasPrefix(change.Key, shared) {
			shared = shared[:len(shared)-1]
		}
	}
	return len(shared)
}
