package raftfsm

import (
	"encoding/binary"
	"math/bits"
	"strings"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The answer to each write with a request ID is remembered for the retention in a window (state.requests), so that a
// client which repeats the write gets the same answer.

// refusalsLevel is the feature level from which a remembered write has a code and a detail, and so can be a refusal.
const refusalsLevel = 4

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

// mix goes on with the hash. It multiplies by the prime 2^88 + 0x13b.
func (h *requestKey) mix(text string) {
	high, low := h[0], h[1]
	for i := range len(text) {
		low ^= uint64(text[i])
		carry, lower := bits.Mul64(low, 0x13b)
		high, low = high*0x13b+carry+low<<24, lower
	}
	h[0], h[1] = high, low
}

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

// findRequest returns a remembered write within the retention.
func (s *state) findRequest(key requestKey) (requestItem, bool) {
	place := key.place()
	for ref, at, ok := s.byRequest.First(place); ok; ref, at, ok = s.byRequest.Next(place, at) {
		seq := s.requests.Sequence(ref)
		if b := s.requests.At(seq); requestKeyOf(b) != key {
			continue
		}
		if it := requestOf(s.requests.At(seq)); !s.isOverRetention(it.at) {
			return it, true
		}
	}
	return requestItem{}, false
}

// result is the answer to a write that comes again.
func (it *requestItem) result(kind resultKind) Result {
	r := Result{Code: it.code, Revision: it.revision, Detail: strings.Clone(it.detail)}
	r.unpack(kind, it.due, it.answer)
	return r
}

// rememberRequest keeps the answer to a write.
func (s *state) rememberRequest(it *requestItem) {
	s.keepRequest(it)
	for s.requests.Over() {
		s.forgetRequest()
	}
}

// keepRequest puts a write behind the last in the window, whatever the limit.
func (s *state) keepRequest(it *requestItem) {
	s.scratch = it.append(s.scratch[:0])
	seq := s.requests.Push(s.scratch)
	s.byRequest.Put(it.key.place(), uint32(seq))
	s.sum += s.requestSum(seq, it)
}

func (s *state) forgetRequest() {
	seq := s.requests.First()
	it := requestOf(s.requests.At(seq))
	s.byRequest.Remove(it.key.place(), uint32(seq))
	s.sum -= s.requestSum(seq, &it)
	s.requests.Drop(seq)
}

func (s *state) requestSum(seq uint64, it *requestItem) uint64 {
	b := append(s.scratch[:0], 3)
	b = wire.AppendNumbers(b, seq, it.key[0], it.key[1], it.revision, uint64(it.due), uint64(it.at), uint64(it.answer))
	b = it.appendOutcome(b)
	s.scratch = b
	return xxhash.Sum64(b)
}

func requestMessage(it requestItem) *logv1.Request {
	key := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, it.key[0]), it.key[1])
	return &logv1.Request{
		Key:      key,
		Revision: it.revision,
		DueMs:    it.due,
		Answer:   it.answer,
		AtMs:     it.at,
		Code:     uint32(it.code),
		Detail:   it.detail,
	}
}

func requestFrom(m *logv1.Request) *requestItem {
	key := requestKey{binary.BigEndian.Uint64(m.Key), binary.BigEndian.Uint64(m.Key[8:])}
	return &requestItem{
		key:      key,
		revision: m.Revision,
		due:      m.DueMs,
		answer:   m.Answer,
		at:       m.AtMs,
		code:     Code(m.Code),
		detail:   m.Detail,
	}
}
