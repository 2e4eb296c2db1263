package raftfsm

// A snapshot may come from a node with more memory. Once its timers have used up the room that this node has
// (FarOptions.HasRoom), the rest goes to the store as it is read. Those are the timers that are due last.

// overflowStepBytes is about how much memory the timers of one write take.
const overflowStepBytes = 4 << 20

// overflow is the timers of a snapshot that wait to be written to the store.
type overflow struct {
	view    view
	records []record
	bytes   int64
	// begun is true once the room was used up. failed is true after a write has failed: the rest then stays in memory,
	// since a replica whose disk is full must still start.
	begun, failed bool
}

// isOverflowing reports whether the next timers are not to be taken over as a slab.
func (d *snapshotLoader) isOverflowing() bool {
	hasRoom := d.o.Far.HasRoom
	if !d.overflow.begun && hasRoom != nil && d.s.level >= laneLevel && d.s.horizon > 0 {
		d.overflow.begun = !hasRoom(d.s.heldBytes())
	}
	return d.overflow.begun
}

// overflowTimers takes over a run of timers one by one.
func (d *snapshotLoader) overflowTimers(body []byte) error {
	s, o := d.s, &d.overflow
	run := view{slabs: [][]byte{nil, body}, profiles: s.table.profiles}
	for at := 0; at < len(body); {
		r := record{where: placeOf(1, at)}
		in := run.inner(r.where)
		r.read(in)
		if err := d.countTimer(&r); err != nil {
			return err
		}
		at += blobSize(len(in))
		timer := run.farRecordOf(&r, position{})
		if o.failed || !run.maySpill(&r, s.level) || !s.part().contains(&run, &r) {
			s.insertRestored(&timer)
			continue
		}
		o.records, o.bytes = append(o.records, o.view.add(&timer)), o.bytes+timer.weight()
	}
	if o.bytes < overflowStepBytes {
		return nil
	}
	return d.flushOverflow()
}

// insertRestored copies a timer of a snapshot into the table.
func (s *state) insertRestored(c *farRecord) {
	r, slot := c.record, s.table.alloc()
	r.profile = s.table.intern(s.seed, &c.profile)
	s.write(slot, &r, &c.body)
	s.byKey.Put(s.hash(c.profile.namespace, c.body.id), slot)
	s.order.await(s.table.length)
}

// flushOverflow writes the timers that wait, and deletes what the tombstones of the snapshot hide.
func (d *snapshotLoader) flushOverflow() error {
	s, o := d.s, &d.overflow
	if len(o.records) == 0 {
		return nil
	}
	if err := d.openCheckpoint(); err != nil {
		return err
	}
	timers, changes := make([]farRecord, len(o.records)), newStoreChanges(len(o.records), s.level, func() {})
	for i := range o.records {
		r := &o.records[i]
		timers[i] = o.view.farRecordOf(r, o.view.positionOf(r, s.level))
		changes.set(&timers[i])
	}
	for i := range s.far.tombstones {
		changes.delete(&s.far.tombstones[i])
	}
	var err error
	if s.far.store == nil {
		s.far.store, err = d.o.Far.Stores.Create()
	}
	if err == nil {
		err = changes.writeTo(s.far.store)
	}
	*o = overflow{begun: true, failed: err != nil}
	for i := range timers {
		if o.failed {
			s.insertRestored(&timers[i])
		} else {
			s.countOverflowed(&timers[i])
		}
	}
	if !o.failed {
		s.far.tombstones, s.far.hidden = nil, map[string]int32{}
	}
	return nil
}

// countOverflowed counts a timer of a snapshot that has been written to the store.
func (s *state) countOverflowed(c *farRecord) {
	sum := c.sum(&s.scratch)
	s.sum += sum
	s.far.count(c, sum, 1)
	s.far.enterLanes(c.profile.namespace, c.lanePlaces(), c.record.accepted)
	s.countFarIn(c.queue(), c.counts(1))
}

// endOverflow writes the last timers, and lets go of the profiles that only they had.
func (d *snapshotLoader) endOverflow() error {
	if !d.overflow.begun {
		return nil
	}
	err := d.flushOverflow()
	t := &d.s.table
	for n := 0; n < len(t.index.refs); n++ {
		if t.index.refs[n] == 0 {
			t.index.refs[n]++
			t.releaseProfile(uint32(n))
		}
	}
	return err
}
