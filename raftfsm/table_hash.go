package raftfsm

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// The state hash is the wrapped sum of XXH64 over each record, finished timer and remembered write in a canonical form,
// mixed with the counters. So it follows each change at the cost of that change, does not depend on slots, and is equal
// on replicas at one index.

// recordSum is timerSum for a timer of the table.
func (s *state) recordSum(r *record, c *body) uint64 {
	return timerSum(&s.scratch, &s.table.profiles[r.profile], r, c)
}

// timerSum is the timer's part of the state hash. In its canonical form pairs are as they lie in a blob, and none are
// a zero. That of a plain timer is as it was before there were others.
func timerSum(scratch *[]byte, p *profile, r *record, c *body) uint64 {
	b := append((*scratch)[:0], 1)
	if len(c.extra) > 0 || p.retry.MaxAttempts > 0 {
		b[0] = 4
		b = wire.AppendNumbers(wire.AppendText(b, wire.AsText(c.extra)), uint64(p.retry.MaxAttempts))
	}
	b = wire.AppendText(wire.AppendText(wire.AppendText(wire.AppendText(b, p.namespace), c.id), p.queue), p.contentType)
	b = wire.AppendText(b, c.lastError)
	for _, pairs := range [2][]byte{c.headers, c.labels} {
		if len(pairs) == 0 {
			b = append(b, 0)
		}
		b = append(b, pairs...)
	}
	b = wire.AppendNumbers(b, uint64(p.retry.Lease), uint64(p.retry.InitialBackoff), uint64(p.retry.MaxBackoff),
		math.Float64bits(p.retry.Multiplier), uint64(c.due), uint64(r.nextDue),
		r.accepted, r.revision, uint64(r.attempt), uint64(c.created))
	b = append(b, c.payload...)
	*scratch = b
	return xxhash.Sum64(b)
}

func (s *state) finishedSum(seq uint64, it *finishedItem) uint64 {
	firing := uint64(0)
	if it.firing {
		firing = 1
	}
	b := append(s.scratch[:0], 2, byte(len(it.namespace)), byte(len(it.id)))
	b = append(append(append(b, it.namespace...), it.id...), it.queue...)
	b = wire.AppendNumbers(b, seq, it.revision, uint64(it.due), uint64(it.created), uint64(it.at), uint64(it.attempt),
		uint64(it.state), firing)
	if len(it.life) > 0 {
		b = append(wire.AppendNumbers(b, uint64(len(it.life))), it.life...)
		b[0] = 5
	}
	s.scratch = b
	return xxhash.Sum64(b)
}

func (s *state) requestSum(seq uint64, it *requestItem) uint64 {
	b := append(s.scratch[:0], 3)
	b = wire.AppendNumbers(b, seq, it.key[0], it.key[1], it.revision, uint64(it.due), uint64(it.at), uint64(it.answer))
	b = it.appendOutcome(b)
	s.scratch = b
	return xxhash.Sum64(b)
}

func (s *state) epochSum(r *EpochStart) uint64 {
	b := append(s.scratch[:0], 6)
	b = wire.AppendNumbers(b, r.Epoch, uint64(r.Begun))
	b = append(b, r.Node...)
	s.scratch = b
	return xxhash.Sum64(b)
}

// digest is the hash of the whole state. At level 0 it is that of versions without levels.
func (s *state) digest() uint64 {
	var buffer [96]byte
	b := wire.AppendNumbers(buffer[:0], s.sum, s.index, s.epoch, uint64(s.clock), uint64(s.epochClock), s.accepted,
		s.finished.Last(), s.requests.Last(), uint64(s.records()), uint64(s.finished.Len()))
	if s.level > 0 {
		b = wire.AppendNumbers(b, uint64(s.level), s.revision)
	}
	if m := s.ownership.message(); m != nil {
		owns, _ := m.MarshalVT() // numbers cannot fail
		b = append(b, owns...)
	}
	return xxhash.Sum64(b)
}
