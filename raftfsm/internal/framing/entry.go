// Package framing puts checksums and versions around the two things that a shard stores: an envelope around each log
// entry, and chunks around the messages of a snapshot. It does not know what they mean. Both formats are released.
package framing

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// The two ways in which stored bytes are refused.
var (
	ErrCorrupt     = errors.New("corrupt")
	ErrUnsupported = errors.New("not supported by this version")
)

// Message is a protobuf message with the methods of vtprotobuf.
type Message interface {
	SizeVT() int
	MarshalToSizedBufferVT(b []byte) (int, error)
}

// The envelope of a log entry: magic, format version, type, a zero byte, CRC32C (little endian) over these four bytes
// and the body, body.
const (
	entryMagic   = 0xCA
	entryVersion = 1
	entryType    = 1
	entryHeader  = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// AppendEntry appends a message in the envelope of a log entry.
func AppendEntry(b []byte, m Message) []byte {
	start, size := len(b), m.SizeVT()
	b = append(b, entryMagic, entryVersion, entryType, 0, 0, 0, 0, 0)
	b = append(b, make([]byte, size)...)
	out := b[start:]
	if _, err := m.MarshalToSizedBufferVT(out[entryHeader:]); err != nil {
		panic(fmt.Sprintf("framing: an entry of %d bytes does not fit its own size: %v", size, err))
	}
	binary.LittleEndian.PutUint32(out[4:], entryChecksum(out))
	return b
}

// EntryBody checks the envelope of a log entry, and returns what is in it. The error wraps ErrCorrupt or ErrUnsupported.
func EntryBody(b []byte) ([]byte, error) {
	switch {
	case len(b) < entryHeader:
		return nil, fmt.Errorf("log entry of %d bytes is shorter than its header: %w", len(b), ErrCorrupt)
	case b[0] != entryMagic:
		return nil, fmt.Errorf("log entry begins with %#02x: %w", b[0], ErrCorrupt)
	case b[1] != entryVersion:
		return nil, fmt.Errorf("log entry format version %d: %w", b[1], ErrUnsupported)
	case b[2] != entryType || b[3] != 0:
		return nil, fmt.Errorf("log entry type %d.%d: %w", b[2], b[3], ErrUnsupported)
	}
	if got, want := entryChecksum(b), binary.LittleEndian.Uint32(b[4:]); got != want {
		return nil, fmt.Errorf("log entry checksum is %08x, its bytes give %08x: %w", want, got, ErrCorrupt)
	}
	return b[entryHeader:], nil
}

func entryChecksum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:4], castagnoli), castagnoli, b[entryHeader:])
}
