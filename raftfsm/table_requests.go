package raftfsm

import (
	"encoding/binary"
	"math/bits"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// refusalsLevel is the feature level from which a remembered write has a code and a detail, and so can be a refusal.
const refusalsLevel = 4

// requestItem is a remembered write: its key, and its answer.
type requestItem struct {
	key      requestKey
	revision uint64
	due, at  int64
	answer   uint32
	code     Code
	// detail belongs to somebody else: its window, a Result.
	detail string
}

// append writes an item as it lies in the window: the key, then numbers. Most answers are 0, and some have no due time.
// Code and detail follow only if one of them is set.
func (it *requestItem) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, it.key[0]), it.key[1])
	b = binary.AppendUvarint(binary.AppendVarint(b, it.at), it.revision)
	if it.due == 0 {
		b = binary.AppendUvarint(b, uint64(it.answer)<<1)
	} else {
		b = binary.AppendVarint(binary.AppendUvarint(b, uint64(it.answer)<<1|1), it.due-it.at)
	}
	return it.appendOutcome(b)
}

// appendOutcome writes code and detail; nothing for a plain success, whose bytes and hash stay those of earlier levels.
func (it *requestItem) appendOutcome(b []byte) []byte {
	if it.code == OK && it.detail == "" {
		return b
	}
	return append(binary.AppendUvarint(b, uint64(it.code)), it.detail...)
}

func requestKeyOf(b []byte) requestKey {
	return requestKey{binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:])}
}

func requestOf(b []byte) requestItem {
	it := requestItem{key: requestKeyOf(b)}
	it.at, b = wire.CutVarint(b[16:])
	it.revision, b = wire.CutUvarint(b)
	answer, b := wire.CutUvarint(b)
	it.answer = uint32(answer >> 1)
	if answer&1 != 0 {
		var due int64
		due, b = wire.CutVarint(b)
		it.due = it.at + due
	}
	if len(b) > 0 {
		code, detail := wire.CutUvarint(b)
		it.code, it.detail = Code(code), wire.AsText(detail)
	}
	return it
}

// Kinds in the key of a remembered write. They are part of the snapshot's meaning and never change.
const (
	requestSchedule   = 1
	requestCancel     = 2
	requestReschedule = 3
	requestPause      = 4
	requestResume     = 5
	requestFireNow    = 6
	requestRedrive    = 7
	requestPurge      = 8
)

// requestKey is the high and the low half of FNV-128a over the kind, the namespace, a zero byte, the ID, a zero byte
// and the request ID; neither name can hold a zero byte.
type requestKey [2]uint64

// place is where the write is in the index.
func (h requestKey) place() uint64 { return (h[1] ^ h[1]>>32 ^ h[0]) * 0x9E3779B97F4A7C15 }

// requestParts are the kind and the names in the key of a command; those of a kind that has no request ID mean nothing.
func (c *command) requestParts() (kind byte, namespace, id string) {
	namespace, id = c.namespace, c.id
	switch m := c.message.(type) {
	case *logv1.Schedule:
		kind = requestSchedule
	case *logv1.Cancel:
		kind = requestCancel
	case *logv1.Reschedule:
		kind = requestReschedule
		if m.Now {
			kind = requestFireNow
		}
	case *logv1.Pause:
		kind = requestPause
	case *logv1.Resume:
		kind = requestResume
	case *logv1.Redrive:
		kind, namespace, id = requestRedrive, deadLetterNamespace(namespace), ""
	case *logv1.Purge:
		kind, namespace, id = requestPurge, deadLetterNamespace(namespace), ""
	}
	return kind, namespace, id
}

// requestKey is the key of a command with a request ID.
func (c *command) requestKey() requestKey {
	kind, namespace, id := c.requestParts()
	h := requestKey{0x6c62272e07bb0142, 0x62b821756295c58d}
	h.over(string([]byte{kind}))
	h.over(namespace)
	h.over("\x00")
	h.over(id)
	h.over("\x00")
	h.over(wire.AsText(c.requestID))
	return h
}

// over goes on with the hash. It multiplies by the prime 2^88 + 0x13b.
func (h *requestKey) over(text string) {
	high, low := h[0], h[1]
	for i := range len(text) {
		low ^= uint64(text[i])
		carry, lower := bits.Mul64(low, 0x13b)
		high, low = high*0x13b+carry+low<<24, lower
	}
	h[0], h[1] = high, low
}
