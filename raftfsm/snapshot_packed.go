package raftfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/raftfsm/internal/framing"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// Between header and trailer, version 2 of a snapshot has
//
//	profiles        one message each, in the order of their bytes: they are numbered from 0
//	timers          by (next due, accepted): runs of blobs as table_record.go describes them, the slots
//	                numbered from 0. A run becomes a slab
//	finished timers runs of: uvarint sequence, uvarint length, item as in its window
//	writes          the same, without the sequence
//
// so a reader copies, and neither decodes a message nor allocates for a timer. Equal states still give equal bytes.

// append writes the flags; namespace, queue and content type, each behind its length; and the numbers of the retry
// policy, 8 bytes each.
func (p *profile) append(b []byte) []byte {
	b = wire.AppendText(wire.AppendText(wire.AppendText(append(b, p.flags()), p.namespace), p.queue), p.contentType)
	r := &p.retry
	return wire.AppendNumbers(b, uint64(r.Lease), uint64(r.InitialBackoff), uint64(r.MaxBackoff),
		math.Float64bits(r.Multiplier), uint64(r.MaxAttempts))
}

func profileOf(b []byte) profile {
	var p profile
	p.setFlags(b[0])
	p.namespace, b = wire.CutText(b[1:])
	p.queue, b = wire.CutText(b)
	p.contentType, b = wire.CutText(b)
	number := func(i int) uint64 { return binary.LittleEndian.Uint64(b[8*i:]) }
	p.retry = RetryPolicy{
		Lease:          int64(number(0)),
		InitialBackoff: int64(number(1)),
		MaxBackoff:     int64(number(2)),
		Multiplier:     math.Float64frombits(number(3)),
		MaxAttempts:    uint32(number(4)),
	}
	return p
}

// writeStep is how many timers are written at a stretch, some 0.3 ms.
const writeStep = 256

func (s *Snapshot) writePacked(w *framing.Writer) error {
	items, used := s.sorted(w.Rest)
	numbers := s.writeProfiles(w, used)
	timers := w.NewRun(kindTimers, maxSlab)
	for i, item := range items {
		in := s.view.inner(item.where)
		head := in[:2+int(in[1])]
		profile, rest := wire.CutUvarint(in[len(head):])
		number := uint64(numbers[profile])
		size := len(head) + wire.UvarintLen(number) + len(rest)
		if err := timers.Reserve(blobSize(size)); err != nil {
			return err
		}
		b := binary.AppendUvarint(binary.LittleEndian.AppendUint32(timers.Items, uint32(i)), uint64(size))
		timers.Items = append(binary.AppendUvarint(append(b, head...), number), rest...)
		if i%writeStep == 0 {
			w.Rest()
		}
	}
	if err := timers.Flush(); err != nil {
		return err
	}
	ends := w.NewRun(kindEnds, maxSlab)
	err := s.finished.Each(func(seq uint64, item []byte) error {
		err := ends.Reserve(2*binary.MaxVarintLen64 + len(item))
		ends.Items = wire.AppendText(binary.AppendUvarint(ends.Items, seq), wire.AsText(item))
		return err
	})
	if err == nil {
		err = ends.Flush()
	}
	if err != nil {
		return err
	}
	writes := w.NewRun(kindWrites, maxSlab)
	err = s.requests.Each(func(_ uint64, item []byte) error {
		err := writes.Reserve(binary.MaxVarintLen64 + len(item))
		writes.Items = wire.AppendText(writes.Items, wire.AsText(item))
		return err
	})
	if err == nil {
		err = writes.Flush()
	}
	return err
}

// writeProfiles writes those that are used, and returns the numbers under which they are known from there on.
func (s *Snapshot) writeProfiles(w *framing.Writer, used []bool) (numbers []uint32) {
	type packed struct {
		number int
		bytes  []byte
	}
	var all []packed
	for n, is := range used {
		if is {
			all = append(all, packed{n, s.view.profiles[n].append(nil)})
		}
	}
	slices.SortFunc(all, func(a, b packed) int { return bytes.Compare(a.bytes, b.bytes) })
	numbers = make([]uint32, len(used))
	for i, p := range all {
		numbers[p.number] = uint32(i)
		_ = w.Bytes(kindProfile, p.bytes) // the next write returns the same error
	}
	return numbers
}

// eachItem gives the items of a run of finished timers or writes, and their sequences if they have some.
func eachItem(kind byte, b []byte, f func(seq uint64, item []byte) error) error {
	for len(b) > 0 {
		seq := uint64(0)
		if kind == kindEnds {
			seq, b = wire.CutUvarint(b)
		}
		var item string
		item, b = wire.CutText(b)
		if err := f(seq, []byte(item)); err != nil {
			return err
		}
	}
	return nil
}

// readable makes an error of the panic in which the reading of a message of version 2 ends that nobody wrote so, though
// its checksum is right.
func readable(kind byte, read func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("a message of kind %d: %v: %w", kind, p, ErrCorrupt)
		}
	}()
	return read()
}

// packed takes over a message of version 2.
func (d *snapshotLoader) packed(kind byte, body []byte) error {
	s := d.s
	switch kind {
	case kindProfile:
		s.table.addProfile(profileOf(body))
		return nil
	case kindTimers:
		if d.isOverflowing() {
			return d.overflowTimers(body)
		}
		return d.timers(body)
	case kindEnds:
		return eachItem(kind, body, d.end)
	}
	return eachItem(kind, body, func(_ uint64, item []byte) error {
		it := requestOf(item)
		if it.revision > s.revision || d.requests == d.header.Requests {
			return fmt.Errorf("a remembered write of revision %d: %w", it.revision, ErrCorrupt)
		}
		s.keepRequest(&it)
		d.requests++
		return nil
	})
}

// timers makes a run a slab of the table.
func (d *snapshotLoader) timers(body []byte) error {
	s, t := d.s, &d.s.table
	slab := t.addSlab(len(body))
	t.slabs[slab] = append(t.slabs[slab], body...)
	t.heap.used += int64(len(body))
	for at := 0; at < len(body); {
		r := record{where: placeOf(slab, at)}
		in := t.inner(r.where)
		r.read(in)
		if err := d.countTimer(&r); err != nil {
			return err
		}
		slot := t.alloc()
		if slot != blobSlot(body[at:]) {
			return fmt.Errorf("timer %d has number %d: %w", slot, blobSlot(body[at:]), ErrCorrupt)
		}
		*t.writable(slot) = r.where
		t.index.refs[r.profile]++
		c := bodyOf(in)
		s.byKey.Put(s.hash(t.profiles[r.profile].namespace, c.id), slot)
		s.countIn(&r, &c)
		at += blobSize(len(in))
	}
	s.order.await(t.length)
	return nil
}

// countTimer counts the next timer of a run.
func (d *snapshotLoader) countTimer(r *record) error {
	if d.records > 0 && compareDue(&d.last, r) >= 0 || r.revision > d.s.revision || r.accepted > d.s.accepted {
		return fmt.Errorf("timers are not in order, or younger than the snapshot: %w", ErrCorrupt)
	}
	d.last = *r
	d.records++
	return nil
}

// end takes over a finished timer.
func (d *snapshotLoader) end(seq uint64, item []byte) error {
	w, it := &d.s.finished, finishedOf(item)
	if seq <= w.Last() || seq > d.header.FinishedSequence || w.Len() > 0 && seq-w.First() > MaxWindow || it.revision > d.s.revision {
		return fmt.Errorf("a finished timer's sequence is %d after %d: %w", seq, w.Last(), ErrCorrupt)
	}
	w.Skip(seq)
	d.s.keepFinished(d.s.hash(it.namespace, it.id), &it)
	d.finished++
	return nil
}

// messagesOf are the messages that version 1 would have in the place of one of version 2. Profiles come before the
// timers that name them.
func (v *view) messagesOf(kind byte, body []byte, visit func(proto.Message) error) error {
	switch kind {
	case kindProfile:
		v.profiles = append(v.profiles, profileOf(slices.Clone(body)))
		return nil
	case kindEnds:
		return eachItem(kind, body, func(seq uint64, item []byte) error { return visit(finishedMessage(seq, finishedOf(item))) })
	case kindWrites:
		return eachItem(kind, body, func(_ uint64, item []byte) error { return visit(requestMessage(requestOf(item))) })
	}
	v.slabs = [][]byte{nil, body}
	for at := 0; at < len(body); {
		r := record{where: placeOf(1, at)}
		in := v.inner(r.where)
		r.read(in)
		if err := visit(new(recordMessage).of(v, &r)); err != nil {
			return err
		}
		at += blobSize(len(in))
	}
	return nil
}
