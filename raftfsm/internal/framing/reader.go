package framing

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
)

// Reader reads the messages of a snapshot. An error about the bytes wraps ErrCorrupt or ErrUnsupported.
type Reader struct {
	in       *bufio.Reader
	checksum uint32
	chunk    []byte // buffer
	rest     []byte // what is left of the chunk
}

// NewReader reads the magic, and refuses a format version that is not from 1 to newest.
func NewReader(r io.Reader, newest uint32) (*Reader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	var head [len(snapshotMagic) + 4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, readError("the magic", err)
	}
	if string(head[:len(snapshotMagic)]) != snapshotMagic {
		return nil, fmt.Errorf("the magic is %q: %w", head[:len(snapshotMagic)], ErrCorrupt)
	}
	if version := binary.LittleEndian.Uint32(head[len(snapshotMagic):]); version < 1 || version > newest {
		return nil, fmt.Errorf("snapshot format version %d: %w", version, ErrUnsupported)
	}
	return &Reader{in: in}, nil
}

// Next returns the next message. Its bytes are good until the next call.
func (r *Reader) Next() (kind byte, body []byte, err error) {
	if len(r.rest) == 0 {
		if err := r.nextChunk(); err != nil {
			return 0, nil, err
		}
	}
	kind = r.rest[0]
	size, n := binary.Uvarint(r.rest[1:])
	if n <= 0 || size > uint64(len(r.rest)-1-n) {
		return 0, nil, fmt.Errorf("a message is longer than its chunk: %w", ErrCorrupt)
	}
	body = r.rest[1+n : 1+n+int(size)]
	r.rest = r.rest[1+n+int(size):]
	return kind, body, nil
}

// End is called after the last message, and refuses anything behind it.
func (r *Reader) End() error {
	switch _, err := r.in.ReadByte(); {
	case len(r.rest) > 0 || err == nil:
		return fmt.Errorf("bytes behind the trailer: %w", ErrCorrupt)
	case !errors.Is(err, io.EOF):
		return readError("the end", err)
	}
	return nil
}

func (r *Reader) nextChunk() error {
	var head [chunkHeader]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return readError("a chunk header", err)
	}
	size := int(binary.LittleEndian.Uint32(head[:]))
	if size == 0 || size > chunkBytes+MaxMessageBytes {
		return fmt.Errorf("a chunk of %d bytes: %w", size, ErrCorrupt)
	}
	r.chunk = slices.Grow(r.chunk[:0], chunkHeader+size)[:chunkHeader+size]
	copy(r.chunk, head[:])
	if _, err := io.ReadFull(r.in, r.chunk[chunkHeader:]); err != nil {
		return readError("a chunk", err)
	}
	r.checksum = chunkChecksum(r.checksum, r.chunk)
	if want := binary.LittleEndian.Uint32(head[4:]); r.checksum != want {
		return fmt.Errorf("a chunk's checksum is %08x, its bytes give %08x: %w", want, r.checksum, ErrCorrupt)
	}
	r.rest = r.chunk[chunkHeader:]
	return nil
}

func readError(what string, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("cut short in %s: %w", what, ErrCorrupt)
	}
	return fmt.Errorf("read %s: %w", what, err)
}
