package wire

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Headers and labels are stored as their number, and then each key and each value as a text. None take no bytes.

// AppendPairs writes pairs.
func AppendPairs(b []byte, pairs []*logv1.Pair) []byte {
	if len(pairs) == 0 {
		return b
	}
	b = binary.AppendUvarint(b, uint64(len(pairs)))
	for _, p := range pairs {
		b = AppendText(AppendText(b, p.Key), p.Value)
	}
	return b
}

// PairsLen is the length of what AppendPairs writes.
func PairsLen(pairs []*logv1.Pair) int {
	if len(pairs) == 0 {
		return 0
	}
	n := protowire.SizeVarint(uint64(len(pairs)))
	for _, p := range pairs {
		n += protowire.SizeBytes(len(p.Key)) + protowire.SizeBytes(len(p.Value))
	}
	return n
}

// CutPairs takes pairs from the beginning of b, and leaves them encoded.
func CutPairs(b []byte) (pairs, rest []byte) {
	count, n := binary.Uvarint(b)
	rest = b[n:]
	for range 2 * count {
		_, rest = CutText(rest)
	}
	return b[:len(b)-len(rest)], rest
}

// ReadPairs reads pairs into out.
func ReadPairs(b []byte, out []*logv1.Pair) []*logv1.Pair {
	if len(b) == 0 {
		return out
	}
	count, n := binary.Uvarint(b)
	b = b[n:]
	out = slices.Grow(out, int(count))
	for range count {
		p := &logv1.Pair{}
		p.Key, b = CutText(b)
		p.Value, b = CutText(b)
		out = append(out, p)
	}
	return out
}

// HasPairs reports whether all pairs that are wanted, sorted by key, are among the sorted ones in b.
func HasPairs(b []byte, want []*logv1.Pair) bool {
	if len(b) == 0 {
		return len(want) == 0
	}
	count, n := binary.Uvarint(b)
	b = b[n:]
	var key, value string
	for ; count > 0 && len(want) > 0; count-- {
		key, b = CutText(b)
		value, b = CutText(b)
		for len(want) > 0 && want[0].Key == key {
			if want[0].Value != value {
				return false
			}
			want = want[1:]
		}
	}
	return len(want) == 0
}
