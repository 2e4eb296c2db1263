// Package wire reads and writes the parts that the formats of raftfsm are made of: varints, texts behind their length,
// pairs of texts, and the fields of an encoded protobuf message. Readers copy nothing. They trust their input, which has
// passed a checksum, and panic if it is cut short.
package wire

import (
	"encoding/binary"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"
)

// AsText is the bytes as a text that is good as long as they are not written.
func AsText(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// UvarintLen is how many bytes binary.AppendUvarint writes.
func UvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// VarintLen is how many bytes binary.AppendVarint writes.
func VarintLen(v int64) int { return UvarintLen(uint64(v)<<1 ^ uint64(v>>63)) }

// AppendText writes a text behind its length.
func AppendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// AppendNumbers writes each number in 8 bytes, little endian.
func AppendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// CutUvarint takes a number from the beginning of b; most have one byte.
func CutUvarint(b []byte) (uint64, []byte) {
	if b[0] < 0x80 {
		return uint64(b[0]), b[1:]
	}
	return cutLongUvarint(b)
}

func cutLongUvarint(b []byte) (uint64, []byte) {
	v, n := binary.Uvarint(b)
	return v, b[n:]
}

// CutVarint is CutUvarint for a number with a sign.
func CutVarint(b []byte) (int64, []byte) {
	v, rest := CutUvarint(b)
	return int64(v>>1) ^ -int64(v&1), rest
}

// CutText takes a text with its length from the beginning of b.
func CutText(b []byte) (string, []byte) {
	size, n := binary.Uvarint(b)
	return AsText(b[n : n+int(size)]), b[n+int(size):]
}

// EachField calls f for each field of a message that MarshalVT wrote, which has numbers and bytes only.
func EachField(b []byte, f func(field, value uint64, bytes []byte)) {
	for len(b) > 0 {
		tag, n := binary.Uvarint(b)
		b = b[n:]
		value, n := binary.Uvarint(b)
		b = b[n:]
		var bytes []byte
		if tag&7 == uint64(protowire.BytesType) {
			bytes, b = b[:value], b[value:]
		}
		f(tag>>3, value, bytes)
	}
}

// BytesField is the text or the encoded message in a field; nil if the field is not set.
func BytesField(b []byte, number uint64) (message []byte) {
	EachField(b, func(field, _ uint64, bytes []byte) {
		if field == number {
			message = bytes
		}
	})
	return message
}
