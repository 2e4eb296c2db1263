package raftfsm

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// A timer that has finished leaves the table. It is remembered for the retention in a window (state.finished), so that
// a Get or a late Cancel can say how it ended.

// finishedItem is a finished timer. Its texts and bytes belong to somebody else: its window, a slab.
type finishedItem struct {
	namespace, id, queue string
	revision             uint64
	due, created, at     int64
	attempt              uint32
	state                State
	firing               bool
	// life is what life.append wrote.
	life []byte
}

// finishedFiring is set in the state of a timer whose cancel answered FIRING.
const finishedFiring = 1 << 7

// append writes an item as it lies in the window: a byte for the length of each text, the texts, the state, numbers,
// the life.
func (it *finishedItem) append(b []byte) []byte {
	b = append(b, byte(len(it.namespace)), byte(len(it.id)), byte(len(it.queue)), byte(it.state))
	if it.firing {
		b[len(b)-1] |= finishedFiring
	}
	b = append(append(append(b, it.namespace...), it.id...), it.queue...)
	b = binary.AppendUvarint(binary.AppendVarint(b, it.at), it.revision)
	b = binary.AppendVarint(binary.AppendVarint(b, it.at-it.due), it.at-it.created)
	return append(binary.AppendUvarint(b, uint64(it.attempt)), it.life...)
}

// finishedTexts cuts an item behind its texts.
func finishedTexts(b []byte) (namespace, id, queue, rest []byte) {
	i := 4 + int(b[0])
	j := i + int(b[1])
	k := j + int(b[2])
	return b[4:i], b[i:j], b[j:k], b[k:]
}

func finishedOf(b []byte) finishedItem {
	it := finishedItem{state: State(b[3] &^ finishedFiring), firing: b[3]&finishedFiring != 0}
	namespace, id, queue, b := finishedTexts(b)
	it.namespace = wire.AsText(namespace)
	it.id = wire.AsText(id)
	it.queue = wire.AsText(queue)
	it.at, b = wire.CutVarint(b)
	it.revision, b = wire.CutUvarint(b)
	due, b := wire.CutVarint(b)
	created, b := wire.CutVarint(b)
	attempt, b := wire.CutUvarint(b)
	it.due = it.at - due
	it.created = it.at - created
	it.attempt = uint32(attempt)
	it.life = b
	return it
}

// life is what is known of the deliveries of a finished timer: when the last was dispatched and under which epoch, and
// how many due times of a recurring timer were settled; 0 if that is not known.
type life struct {
	dispatched int64
	epoch      uint64
	fired      int64
	// deadRuns counts those of fired that ended as dead letters.
	deadRuns int64
	// failures are the attempts that failed.
	failures []*logv1.Failure
	// health is that of the timer at its end; nil if none was kept.
	health *logv1.Health
	// firstCreated is that of a timer which was redriven.
	firstCreated int64
	// unanswered is true if the last run was sent at most once and its outcome is unknown.
	unanswered bool
	// testEnd is when it ended by a test clock, which is what readers see; 0 in real time.
	testEnd int64
}

// maxFinishedFailureBytes is how much is kept of what each failed attempt of a finished timer said.
const maxFinishedFailureBytes = 100

// decodeLife is the life of an item.
func (it *finishedItem) decodeLife() life {
	if len(it.life) == 0 {
		return life{}
	}
	ago, b := wire.CutVarint(it.life)
	epoch, b := wire.CutUvarint(b)
	fired, b := wire.CutVarint(b)
	x := decodeExtra(b)
	l := life{
		epoch:        epoch,
		fired:        fired,
		deadRuns:     x.GetRepeat().GetDeadRuns(),
		failures:     x.GetFailures(),
		health:       x.GetHealth(),
		firstCreated: x.GetFirstCreatedMs(),
		unanswered:   x.GetAwaitsAnswer(),
		testEnd:      x.GetReceipt().GetTestClockMs(),
	}
	if ago != 0 {
		l.dispatched = it.at + 1 - ago
	}
	return l
}

// needsExtra reports whether the life has what only few have.
func (l life) needsExtra() bool {
	return len(l.failures) > 0 || l.deadRuns > 0 || l.health != nil || l.firstCreated != 0 || l.unanswered || l.testEnd != 0
}

// append writes the life of an item that ended at an instant; nothing if nothing is known. It is part of the state
// hash.
func (l life) append(b []byte, at int64) []byte {
	if l.dispatched == 0 && l.epoch == 0 && l.fired == 0 && !l.needsExtra() {
		return b
	}
	ago := int64(0)
	if l.dispatched != 0 {
		ago = at + 1 - l.dispatched
		if ago == 0 {
			ago = 1 // dispatched a millisecond after it ended by the clock of the log
		}
	}
	b = binary.AppendVarint(binary.AppendUvarint(binary.AppendVarint(b, ago), l.epoch), l.fired)
	if !l.needsExtra() {
		return b
	}
	x := &logv1.Extra{Health: l.health, FirstCreatedMs: l.firstCreated, AwaitsAnswer: l.unanswered}
	if l.testEnd != 0 {
		x.Receipt = &logv1.Finished{TestClockMs: l.testEnd}
	}
	if l.deadRuns > 0 {
		x.Repeat = &logv1.Repeat{DeadRuns: l.deadRuns}
	}
	for _, f := range l.failures {
		x.Failures = append(x.Failures, &logv1.Failure{
			AtMs:     f.AtMs,
			Epoch:    f.Epoch,
			HandedMs: f.HandedMs,
			Error:    cutError(f.Error, maxFinishedFailureBytes),
			Lapsed:   f.Lapsed,
		})
	}
	return append(b, encodeExtra(x)...)
}

// findFinished returns the sequence of a finished timer, also of one that is over its retention and not dropped yet.
func (s *state) findFinished(t *target) (uint64, bool) {
	if s.finished.Len() == 0 {
		return 0, false
	}
	for ref, at, ok := s.byFinished.First(t.hash); ok; ref, at, ok = s.byFinished.Next(t.hash, at) {
		seq := s.finished.Sequence(ref)
		if namespace, id, _ := s.finishedTexts(seq); string(id) == t.id && string(namespace) == t.namespace {
			return seq, true
		}
	}
	return 0, false
}

func (s *state) finishedTexts(seq uint64) (namespace, id, queue []byte) {
	namespace, id, queue, _ = finishedTexts(s.finished.At(seq))
	return namespace, id, queue
}

func (s *state) finishedAt(seq uint64) finishedItem { return finishedOf(s.finished.At(seq)) }

// finishedItem returns a finished timer within the retention.
func (s *state) finishedItem(t *target) *finishedItem {
	seq, ok := s.findFinished(t)
	if !ok {
		return nil
	}
	it := s.finishedAt(seq)
	if s.isOverRetention(it.at) {
		return nil
	}
	return &it
}

// finishedOrReceipt is finishedItem that also looks among the receipts.
func (s *state) finishedOrReceipt(t *target) *finishedItem {
	it := s.finishedItem(t)
	if it == nil && s.sideRecords.count > 0 {
		return s.receipt(t.namespace, t.id)
	}
	return it
}

// finish remembers a timer that is finished, and forgets the oldest beyond the limit.
func (s *state) finish(t *target, how State, firing bool, l life) {
	r := &t.record
	c := s.table.body(r)
	l.testEnd = s.testEnd()
	var buffer [64]byte
	it := finishedItem{
		namespace: t.namespace,
		id:        t.id,
		queue:     s.table.profiles[r.profile].queue,
		revision:  s.revision,
		due:       c.due,
		created:   c.created,
		at:        s.clock,
		attempt:   r.attempt,
		state:     how,
		firing:    firing,
		life:      l.append(buffer[:0], s.clock),
	}
	s.keepFinished(t.hash, &it)
	if keep := retentionOf(c.extra); keep != nil || s.sideRecords.count > 0 {
		s.keepReceipt(s.finished.Last(), keep)
	}
	for s.finished.Over() {
		s.forgetFinished(s.finished.First())
	}
}

// testEndLevel is the feature level from which a finished timer has the time of its test clock.
const testEndLevel = 5

// testEnd is what a timer that finishes now keeps of its test clock; 0 in real time.
func (s *state) testEnd() int64 {
	if s.level < testEndLevel {
		return 0
	}
	return s.testClock
}

// keepFinished puts a finished timer behind the last in the window, whatever the limit.
func (s *state) keepFinished(hash uint64, it *finishedItem) {
	s.scratch = it.append(s.scratch[:0])
	seq := s.finished.Push(s.scratch)
	s.byFinished.Put(hash, uint32(seq))
	s.sum += s.finishedSum(seq, it)
}

// forgetFinished drops a finished timer.
func (s *state) forgetFinished(seq uint64) {
	it := s.finishedAt(seq)
	s.byFinished.Remove(s.hash(it.namespace, it.id), uint32(seq))
	s.sum -= s.finishedSum(seq, &it)
	s.finished.Drop(seq)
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

func finishedMessage(seq uint64, it finishedItem) *logv1.Finished {
	l := it.decodeLife()
	return &logv1.Finished{
		Namespace:      it.namespace,
		Id:             it.id,
		State:          uint32(it.state),
		Revision:       it.revision,
		Attempt:        it.attempt,
		DueMs:          it.due,
		CreatedMs:      it.created,
		FinishedMs:     it.at,
		Queue:          it.queue,
		Firing:         it.firing,
		Sequence:       seq,
		HandedMs:       l.dispatched,
		Epoch:          l.epoch,
		Fired:          l.fired,
		DeadRuns:       l.deadRuns,
		Failures:       l.failures,
		Health:         l.health,
		FirstCreatedMs: l.firstCreated,
		Unanswered:     l.unanswered,
		TestClockMs:    l.testEnd,
	}
}

func finishedFrom(m *logv1.Finished) *finishedItem {
	failures := m.Failures[:min(len(m.Failures), maxFailures)]
	l := life{
		dispatched:   m.HandedMs,
		epoch:        m.Epoch,
		fired:        m.Fired,
		deadRuns:     m.DeadRuns,
		failures:     failures,
		health:       m.Health,
		firstCreated: m.FirstCreatedMs,
		unanswered:   m.Unanswered,
		testEnd:      m.TestClockMs,
	}
	return &finishedItem{
		namespace: m.Namespace,
		id:        m.Id,
		queue:     m.Queue,
		revision:  m.Revision,
		due:       m.DueMs,
		created:   m.CreatedMs,
		at:        m.FinishedMs,
		attempt:   m.Attempt,
		state:     State(m.State),
		firing:    m.Firing,
		life:      l.append(nil, m.FinishedMs),
	}
}
