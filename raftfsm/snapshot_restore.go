package raftfsm

import (
	"cmp"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
)

// Restore replaces the state by that of a snapshot, and pushes Reset and an Arm for each timer in the order of
// (NextDue, Accepted). A snapshot that is damaged, cut short or of a newer version is refused with an error that wraps
// ErrCorrupt or ErrUnsupported, and the state stays as it was. A replica that has stopped refuses every snapshot.
//
// If the snapshot has far timers, the reader must have a method AttachedDir that returns the directory given to Attach.
func (f *FSM) Restore(r io.Reader) error {
	if f.o.Far.HasRoom != nil {
		defer f.o.Far.HasRoom(0)
	}
	s := f.newState()
	if err := (&snapshotLoader{o: &f.o, s: s, from: r}).read(); err != nil {
		s.far.closeStore()
		return fmt.Errorf("shard %d: restore: %w", f.o.Shard, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil || f.closed {
		s.far.closeStore()
		return fmt.Errorf("restore: %w", cmp.Or(f.poison, errClosed))
	}
	f.machine.setState(s)
	f.ops = append(f.ops[:0], Op{Kind: Reset})
	for slot := range s.table.length {
		if r := s.table.at(slot); !s.table.profiles[r.profile].parked {
			f.arm(slot, &r)
		}
		if len(f.ops) >= maxKeptOps {
			f.push()
		}
	}
	f.push()
	return nil
}

// Replace is Restore for a process that has no memory for two states: it drops the old one first. If the snapshot
// cannot be read there is no state left, so the replica stops.
func (f *FSM) Replace(r io.Reader) error {
	f.mu.Lock()
	if f.poison == nil {
		f.machine.setState(f.newState())
		f.ops = append(f.ops[:0], Op{Kind: Reset})
		f.push()
	}
	f.mu.Unlock()
	err := f.Restore(r)
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.poison == nil {
			f.poison = fmt.Errorf("the state was dropped for a snapshot that cannot be read: %w", err)
		}
	}
	return err
}

// maxReserve bounds what is made room for on the word of a header.
const maxReserve = 1 << 22

// snapshotLoader is a snapshot on its way in.
type snapshotLoader struct {
	o        *Options
	s        *state
	from     io.Reader
	header   *logv1.SnapshotHeader
	overflow overflow
	// last is the record before.
	last record
	// records, finished and requests count what was read.
	records, finished, requests uint64
}

// read fills the state, which is empty.
func (d *snapshotLoader) read() error {
	in, err := framing.NewReader(d.from, packedVersion)
	if err != nil {
		return err
	}
	for before := byte(0); before != kindTrailer && before != kindEnd; {
		kind, body, err := in.Next()
		if err != nil {
			return err
		}
		if rank(kind) < rank(before) || (kind == kindHeader) != (before == 0) {
			return fmt.Errorf("message of kind %d after %d: %w", kind, before, ErrCorrupt)
		}
		if rank(before) <= rank(kindFarLane) && rank(kind) > rank(kindFarLane) {
			err = d.closeFar()
		}
		if err == nil {
			err = d.message(kind, body)
		}
		if err != nil {
			return err
		}
		before = kind
	}
	if err := in.End(); err != nil {
		return err
	}
	return d.openCheckpoint()
}

func (d *snapshotLoader) message(kind byte, body []byte) error {
	if kind >= kindProfile && kind < kindEnd {
		return readable(kind, func() error { return d.packed(kind, body) })
	}
	if kind == kindTombstones {
		return eachTombstone(body, d.s.far.hide)
	}
	m := messageOf(kind)
	if m == nil {
		return fmt.Errorf("message of kind %d: %w", kind, ErrUnsupported)
	}
	if err := m.UnmarshalVT(body); err != nil {
		return fmt.Errorf("a message of the snapshot: %w: %w", err, ErrCorrupt)
	}
	if m.HasUnknown() {
		return fmt.Errorf("a message of the snapshot has an unknown field: %w", ErrUnsupported)
	}
	switch m := m.(type) {
	case *logv1.SnapshotHeader:
		return d.open(m)
	case *logv1.Record:
		return d.record(m)
	case *logv1.Finished:
		return d.finish(m)
	case *logv1.Request:
		return d.request(m)
	case *logv1.ColdQueue:
		return d.farQueue(m)
	case *logv1.ColdLane:
		return d.farLane(m)
	}
	return d.close(m.(*logv1.SnapshotTrailer))
}

func (d *snapshotLoader) open(h *logv1.SnapshotHeader) error {
	s := d.s
	d.header = h
	if err := d.o.knownLevel(h.Level); err != nil {
		return err
	}
	if h.Requests > h.RequestSequence || h.Finished > h.FinishedSequence {
		return fmt.Errorf("the header counts more than its sequences: %w", ErrCorrupt)
	}
	s.index = h.Index
	s.epoch = h.Epoch
	s.clock = h.ClockMs
	s.epochClock = h.EpochClockMs
	s.accepted = h.Accepted
	s.restored = h.RestoredMs
	s.level, s.revision = h.Level, h.Revision
	if s.level == 0 {
		s.revision = s.index
	}
	s.ownership = ownershipOf(h.Ownership)
	for i, r := range h.Epochs {
		if i > 0 && r.Epoch <= h.Epochs[i-1].Epoch || r.Epoch > h.Epoch || i >= maxEpochs {
			return fmt.Errorf("the epochs are not in order: %w", ErrCorrupt)
		}
		s.epochs = append(s.epochs, EpochStart{Epoch: r.Epoch, Node: r.Node, Begun: r.BegunMs})
		s.sum += s.epochSum(&s.epochs[i])
	}
	s.byKey.Reserve(int(min(h.Records, maxReserve)))
	s.byFinished.Reserve(int(min(h.Finished, maxReserve)))
	s.byRequest.Reserve(int(min(h.Requests, maxReserve)))
	s.requests.Skip(h.RequestSequence - h.Requests + 1)
	return nil
}

func (d *snapshotLoader) record(m *logv1.Record) error {
	s, c := d.s, m.Timer
	if err := CheckRecord(m, s.revision); err != nil {
		return err
	}
	if m.Accepted > s.accepted {
		return fmt.Errorf("a record is younger than the snapshot: %w", ErrCorrupt)
	}
	r, b := s.recordFromMessage(m)
	if d.records > 0 && compareDue(&d.last, &r) >= 0 {
		return fmt.Errorf("records are not in order: %w", ErrCorrupt)
	}
	t := s.find(c.Namespace, c.Id)
	if t.found {
		return fmt.Errorf("a timer is there twice: %w", ErrCorrupt)
	}
	s.insert(&t, &r, &b)
	d.last = r
	d.records++
	return nil
}

func (d *snapshotLoader) finish(m *logv1.Finished) error {
	s, w := d.s, &d.s.finished
	if err := checkFinished(m, s.revision); err != nil {
		return err
	}
	if m.Sequence <= w.Last() || m.Sequence > d.header.FinishedSequence || w.Len() > 0 && m.Sequence-w.First() > MaxWindow {
		return fmt.Errorf("a finished timer's sequence is %d after %d: %w", m.Sequence, w.Last(), ErrCorrupt)
	}
	t := s.find(m.Namespace, m.Id)
	if _, there := s.findFinished(&t); there || t.found {
		return fmt.Errorf("a timer is there twice: %w", ErrCorrupt)
	}
	w.Skip(m.Sequence)
	s.keepFinished(t.hash, finishedFrom(m))
	d.finished++
	return nil
}

func (d *snapshotLoader) request(m *logv1.Request) error {
	s := d.s
	if len(m.Key) != 16 || m.Revision > s.revision || d.requests == d.header.Requests {
		return fmt.Errorf("a remembered write with a key of %d bytes and revision %d: %w", len(m.Key), m.Revision, ErrCorrupt)
	}
	s.keepRequest(requestFrom(m))
	d.requests++
	return nil
}

func (d *snapshotLoader) close(m *logv1.SnapshotTrailer) error {
	h, s := d.header, d.s
	if d.records != h.Records || d.finished != h.Finished || d.requests != h.Requests ||
		m.Messages != d.records+d.finished+d.requests {
		return fmt.Errorf("%d records, %d finished and %d requests are not what the header counts: %w",
			d.records, d.finished, d.requests, ErrCorrupt)
	}
	w := &s.finished
	if w.Len() > 0 && h.FinishedSequence-w.First() > MaxWindow {
		return fmt.Errorf("the finished window is too wide: %w", ErrCorrupt)
	}
	w.Skip(h.FinishedSequence + 1)
	if err := d.endOverflow(); err != nil {
		return err
	}
	if got := s.digest(); got != m.StateHash {
		return fmt.Errorf("the state hash is %016x, the content gives %016x: %w", m.StateHash, got, ErrCorrupt)
	}
	for s.finished.Over() {
		s.forgetFinished(s.finished.First())
	}
	for s.requests.Over() {
		s.forgetRequest()
	}
	return nil
}

// InspectSnapshot gives what lies in a snapshot as messages, in order: the header, the counts of far timers, records,
// finished timers, remembered writes, the trailer. Checksums are checked; what a message says is not, nor whether this
// version knows all of its fields.
func InspectSnapshot(r io.Reader, visit func(proto.Message) error) error {
	in, err := framing.NewReader(r, packedVersion)
	if err != nil {
		return err
	}
	var v view
	for {
		kind, body, err := in.Next()
		if err == nil && kind >= kindProfile && kind < kindEnd {
			err = readable(kind, func() error { return v.messagesOf(kind, body, visit) })
			if err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		if kind == kindTombstones {
			continue
		}
		m := messageOf(kind)
		if m == nil {
			return fmt.Errorf("message of kind %d: %w", kind, ErrUnsupported)
		}
		if err := proto.Unmarshal(body, m); err != nil {
			return fmt.Errorf("a message of kind %d: %w: %w", kind, err, ErrCorrupt)
		}
		if err := visit(m); err != nil || kind == kindTrailer || kind == kindEnd {
			return err
		}
	}
}

// message is a protobuf message of a snapshot.
type message interface {
	proto.Message
	framing.Message
	UnmarshalVT(b []byte) error
	HasUnknown() bool
}

// messageOf is an empty message of a kind; nil if the kind is not known.
func messageOf(kind byte) message {
	switch kind {
	case kindHeader:
		return &logv1.SnapshotHeader{}
	case kindRecord:
		return &logv1.Record{}
	case kindFinished:
		return &logv1.Finished{}
	case kindRequest:
		return &logv1.Request{}
	case kindFarQueue:
		return &logv1.ColdQueue{}
	case kindFarLane:
		return &logv1.ColdLane{}
	case kindTrailer, kindEnd:
		return &logv1.SnapshotTrailer{}
	}
	return nil
}
