package framing

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// A snapshot is a magic, the format version (little endian, 32 bits) and chunks. A chunk is its length, CRC32C, and so
// many bytes of messages; the checksum goes over the chunk's length and bytes and all chunks before it, so that none
// can be lost or moved. A message is a kind, its length as a uvarint, and its bytes.
const (
	snapshotMagic = "CARISNAP"
	chunkHeader   = 8
	// chunkBytes is where a chunk ends.
	chunkBytes = 256 << 10
	// MaxMessageBytes bounds a message: a reader refuses a chunk that is longer than chunkBytes by more.
	MaxMessageBytes = 1 << 20
	// messagesBetweenRests take some 0.3 ms.
	messagesBetweenRests = 256
)

// Writer writes a snapshot, a whole chunk at a time. After an error it writes nothing, and each method returns that error.
type Writer struct {
	w        io.Writer
	rest     func()
	chunk    []byte // begins with room for its header
	checksum uint32
	written  int64
	messages int
	err      error
}

// NewWriter begins a snapshot. rest is called after each fraction of a millisecond of work.
func NewWriter(w io.Writer, version uint32, rest func()) *Writer {
	writer := &Writer{w: w, rest: rest, chunk: make([]byte, chunkHeader, chunkHeader+chunkBytes)}
	writer.write(binary.LittleEndian.AppendUint32([]byte(snapshotMagic), version))
	return writer
}

// Rest lets others run between two steps of the caller's own work.
func (w *Writer) Rest() { w.rest() }

// Message writes a protobuf message.
func (w *Writer) Message(kind byte, m Message) error {
	w.messages++
	if w.messages%messagesBetweenRests == 0 {
		w.rest()
	}
	if _, err := m.MarshalToSizedBufferVT(w.reserve(kind, m.SizeVT())); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return w.err
}

// Bytes writes a message that is encoded already.
func (w *Writer) Bytes(kind byte, b []byte) error {
	copy(w.reserve(kind, len(b)), b)
	return w.err
}

// Flush ends the present chunk. It must be called after the last message.
func (w *Writer) Flush() error {
	binary.LittleEndian.PutUint32(w.chunk, uint32(len(w.chunk)-chunkHeader))
	w.checksum = chunkChecksum(w.checksum, w.chunk)
	binary.LittleEndian.PutUint32(w.chunk[4:], w.checksum)
	w.write(w.chunk)
	w.chunk = w.chunk[:chunkHeader]
	return w.err
}

// Written is the number of bytes so far.
func (w *Writer) Written() int64 { return w.written }

// reserve is where the bytes of a message go.
func (w *Writer) reserve(kind byte, size int) []byte {
	if len(w.chunk) > chunkHeader && len(w.chunk)+size > chunkBytes {
		_ = w.Flush() // the caller returns w.err
	}
	w.chunk = binary.AppendUvarint(append(w.chunk, kind), uint64(size))
	start := len(w.chunk)
	w.chunk = slices.Grow(w.chunk, size)[:start+size]
	return w.chunk[start:]
}

func (w *Writer) write(b []byte) {
	if w.err != nil {
		return
	}
	n, err := w.w.Write(b)
	w.written += int64(n)
	if err != nil {
		w.err = fmt.Errorf("write snapshot: %w", err)
	}
}

func chunkChecksum(before uint32, chunk []byte) uint32 {
	return crc32.Update(crc32.Update(before, castagnoli, chunk[:4]), castagnoli, chunk[chunkHeader:])
}

// Run joins small items into messages of one kind.
type Run struct {
	// Items are those of the next message. The caller appends one after each Reserve.
	Items []byte

	w     *Writer
	kind  byte
	limit int
}

// NewRun returns a run whose messages end at so many bytes. A larger item is a message of its own.
func (w *Writer) NewRun(kind byte, limit int) *Run { return &Run{w: w, kind: kind, limit: limit} }

// Reserve makes room for one more item.
func (r *Run) Reserve(size int) error {
	if len(r.Items)+size > r.limit {
		return r.Flush()
	}
	return nil
}

// Flush writes the items that wait.
func (r *Run) Flush() error {
	if len(r.Items) == 0 {
		return r.w.err
	}
	err := r.w.Bytes(r.kind, r.Items)
	r.Items = r.Items[:0]
	r.w.rest()
	return err
}
