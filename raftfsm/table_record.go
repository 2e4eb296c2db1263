package raftfsm

import (
	"encoding/binary"
	"slices"
	"unsafe"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A pending timer is one blob in a slab, without pointers; its slot holds the place of the blob alone. So what is known
// of a timer lies together, in two or three cache lines. What many timers share (namespace, queue, content type, retry
// policy) is a profile. A blob is
//
//	slot         4 bytes, little endian
//	size         uvarint, of what follows
//	flags        1 byte
//	ID           1 byte of length, text
//	profile      uvarint
//	revision     uvarint
//	accepted     uvarint
//	next due     varint
//	attempt      uvarint, with flagAttempt
//	next - due   varint, with flagMoved
//	next - made  varint; made is when the timer was created
//	headers      uvarint of pairs, each two texts with a uvarint of length; with flagHeaders
//	labels       the same; with flagLabels
//	last error   uvarint of length, text; with flagError
//	extra        uvarint of length, the bytes of logv1.Extra as MarshalVT writes them; with flagExtra
//	payload      the rest
//
// and is never changed, so whoever has the slab may read on while others write.

// record is the part of a blob that is looked at most, as it was when it was read.
type record struct {
	nextDue            int64
	accepted, revision uint64
	// where is the blob's place; 0 marks a free slot.
	where            place
	attempt, profile uint32
}

// body is what a blob holds. Its texts and bytes belong to somebody else: a slab, a log entry.
type body struct {
	id           string
	due, created int64
	// headers and labels are pairs as they lie in a blob; empty if there are none.
	headers, labels []byte
	lastError       string
	extra           []byte
	payload         []byte
}

const (
	flagMoved = 1 << iota
	flagHeaders
	flagLabels
	flagError
	flagExtra
	flagAttempt
)

// inner is the size of a body with its record in their blob, without slot and size.
func (c *body) inner(r *record) int {
	n := 2 + len(c.id) + wire.UvarintLen(uint64(r.profile)) + wire.UvarintLen(r.revision) + wire.UvarintLen(r.accepted) +
		wire.VarintLen(r.nextDue) + wire.VarintLen(r.nextDue-c.created) + len(c.headers) + len(c.labels) + len(c.payload)
	if r.attempt != 0 {
		n += wire.UvarintLen(uint64(r.attempt))
	}
	if c.due != r.nextDue {
		n += wire.VarintLen(r.nextDue - c.due)
	}
	if c.lastError != "" {
		n += wire.UvarintLen(uint64(len(c.lastError))) + len(c.lastError)
	}
	if len(c.extra) > 0 {
		n += wire.UvarintLen(uint64(len(c.extra))) + len(c.extra)
	}
	return n
}

// blobSize is the size of a blob whose inner size is n.
func blobSize(n int) int { return 4 + wire.UvarintLen(uint64(n)) + n }

// put writes the body and its record over the bytes of their blob.
func (c *body) put(b []byte, slot uint32, r *record, inner int) {
	b = binary.LittleEndian.AppendUint32(b[:0], slot)
	b = binary.AppendUvarint(b, uint64(inner))
	flags := len(b)
	b = append(b, 0, byte(len(c.id)))
	b = append(b, c.id...)
	b = binary.AppendUvarint(b, uint64(r.profile))
	b = binary.AppendUvarint(b, r.revision)
	b = binary.AppendUvarint(b, r.accepted)
	b = binary.AppendVarint(b, r.nextDue)
	if r.attempt != 0 {
		b[flags] |= flagAttempt
		b = binary.AppendUvarint(b, uint64(r.attempt))
	}
	if c.due != r.nextDue {
		b[flags] |= flagMoved
		b = binary.AppendVarint(b, r.nextDue-c.due)
	}
	b = binary.AppendVarint(b, r.nextDue-c.created)
	if len(c.headers) > 0 {
		b[flags] |= flagHeaders
		b = append(b, c.headers...)
	}
	if len(c.labels) > 0 {
		b[flags] |= flagLabels
		b = append(b, c.labels...)
	}
	if c.lastError != "" {
		b[flags] |= flagError
		b = wire.AppendText(b, c.lastError)
	}
	if len(c.extra) > 0 {
		b[flags] |= flagExtra
		b = wire.AppendText(b, wire.AsText(c.extra))
	}
	_ = append(b, c.payload...)
}

// blobSlot and blobInner are the slot of the blob that begins with b, and what is behind its size.
func blobSlot(b []byte) uint32 { return binary.LittleEndian.Uint32(b) }

func blobInner(b []byte) []byte {
	if n := b[4]; n < 0x80 {
		return b[5 : 5+int(n)]
	}
	n, used := binary.Uvarint(b[4:])
	return b[4+used : 4+used+int(n)]
}

// blobID is the ID in the inner part of a blob.
func blobID(in []byte) []byte { return in[2 : 2+int(in[1])] }

// blobProfile is the profile in the inner part of a blob.
func blobProfile(in []byte) uint32 {
	v, _ := wire.CutUvarint(in[2+int(in[1]):])
	return uint32(v)
}

// read reads the record in the inner part of a blob. The rest is that of its body.
func (r *record) read(in []byte) (rest []byte) {
	flags, b := in[0], in[2+int(in[1]):]
	v, b := wire.CutUvarint(b)
	r.profile = uint32(v)
	r.revision, b = wire.CutUvarint(b)
	r.accepted, b = wire.CutUvarint(b)
	r.nextDue, b = wire.CutVarint(b)
	r.attempt = 0
	if flags&flagAttempt != 0 {
		v, b = wire.CutUvarint(b)
		r.attempt = uint32(v)
	}
	return b
}

// bodyOf reads the body in the inner part of a blob.
func bodyOf(in []byte) body {
	var r record
	flags, id := in[0], blobID(in)
	in = r.read(in)
	c := body{id: wire.AsText(id), due: r.nextDue}
	var ago int64
	if flags&flagMoved != 0 {
		ago, in = wire.CutVarint(in)
		c.due = r.nextDue - ago
	}
	ago, in = wire.CutVarint(in)
	c.created = r.nextDue - ago
	if flags&flagHeaders != 0 {
		c.headers, in = wire.CutPairs(in)
	}
	if flags&flagLabels != 0 {
		c.labels, in = wire.CutPairs(in)
	}
	if flags&flagError != 0 {
		c.lastError, in = wire.CutText(in)
	}
	if flags&flagExtra != 0 {
		var text string
		text, in = wire.CutText(in)
		c.extra = unsafe.Slice(unsafe.StringData(text), len(text))
	}
	c.payload = in[:len(in):len(in)]
	return c
}

// build is the timer for a reader, who may keep it: nothing in it lies in the table.
func (v *view) build(r *record) *Record {
	in := slices.Clone(v.inner(r.where))
	p, c := &v.profiles[r.profile], bodyOf(in)
	out := &Record{
		Namespace:   p.namespace,
		ID:          c.id,
		Queue:       p.queue,
		ContentType: p.contentType,
		Retry:       p.retry,
		Due:         c.due,
		NextDue:     r.nextDue,
		Accepted:    r.accepted,
		Revision:    r.revision,
		Attempt:     r.attempt,
		Created:     c.created,
		LastError:   c.lastError,
		Extra:       c.more(),
		Headers:     wire.ReadPairs(c.headers, nil),
		Labels:      wire.ReadPairs(c.labels, nil),
	}
	if len(c.payload) > 0 {
		out.Payload = c.payload
	}
	return out
}
