package raftfsm

import "github.com/carillon-timers/carillon/raftfsm/farstore"

// farView is the far timers as they were at one instant, to be read without the lock beside a shared view of the
// table. Its methods are for one goroutine at a time.
type farView struct {
	f *FSM
	s *state
	// store is nil if there were no far timers, or if they are not to be read.
	store      farstore.View
	tombstones []tombstone
	// hidden has the names of the tombstones, once it is needed.
	hidden map[string]bool

	timers int
	sum    uint64
	queues map[queueKey]farCounts
	// unindexed is the cursor of that lane. No timer wakes or is due before firstWake.
	unindexed position
	firstWake int64
	// cursors are those of the other lanes, for a snapshot or a scrub only.
	cursors map[laneKey]position
	// counters are those of the queues, in the view of a snapshot only.
	counters map[queueKey]*queueCounters
	// part is what the shard owned; strays is that of farTimers.
	part   Part
	strays bool
}

// describeFar is a view that knows the counts and the tombstones, but cannot read. Called with mu held.
func (f *FSM) describeFar() *farView {
	c := &f.s.far
	v := &farView{f: f, s: f.s, part: f.s.part()}
	if c.timers == 0 {
		return v
	}
	v.tombstones = c.tombstones
	v.timers = c.timers
	v.sum = c.sum
	v.unindexed = c.unindexed.next
	v.firstWake = c.firstWake(f.leader.nowIn(DefaultNamespace))
	v.strays = c.strays
	v.queues = make(map[queueKey]farCounts, len(c.queues))
	for key, counts := range c.queues {
		v.queues[key] = *counts
	}
	return v
}

// viewFar returns a view that must be closed. Called with mu held, on a replica that has not stopped.
func (f *FSM) viewFar() *farView {
	v := f.describeFar()
	if v.timers > 0 {
		v.store = f.s.far.store.View()
	}
	return v
}

func (v *farView) close() {
	if v.store != nil {
		v.store.Close()
		v.store = nil
	}
}

func (v *farView) hides(name string) bool {
	if v.hidden == nil {
		v.hidden = make(map[string]bool, len(v.tombstones))
		for _, t := range v.tombstones {
			v.hidden[t.name] = true
		}
	}
	return v.hidden[name]
}

// scan visits the timers with keys from one on and below another, until visit returns false. A timer is valid until
// visit returns.
func (v *farView) scan(from, below []byte, visit func(*farRecord) bool) error {
	if v.timers == 0 {
		return nil
	}
	return v.fail(scanFar(v.store, from, below, v.hides, visit))
}

// each is scan for all keys with a prefix.
func (v *farView) each(prefix string, visit func(*farRecord) bool) error {
	return v.scan([]byte(prefix), prefixEnd(prefix), visit)
}

// get reads the timer of a name; nil if there is none.
func (v *farView) get(name string) (*farRecord, error) {
	if v.timers == 0 || v.hides(name) {
		return nil, nil
	}
	c, err := getFar(v.store, name)
	return c, v.fail(err)
}

// fail stops the replica if a read has failed.
func (v *farView) fail(err error) error {
	if err != nil {
		v.f.locked(func() { err = v.f.failFar(v.s, err) })
	}
	return err
}

// foundNoStrays notes that a scan of all timers has met none of another shard.
func (v *farView) foundNoStrays() {
	v.f.locked(func() {
		if v.f.s == v.s && v.f.s.part() == v.part {
			v.s.far.strays = false
		}
	})
}

// scanFar is farstore.View.Scan for timers. It leaves out the names for which hides, which may be nil, returns true.
func scanFar(store farstore.View, from, below []byte, hides func(name string) bool, visit func(*farRecord) bool) error {
	var c farRecord
	var unreadable error
	err := store.Scan(from, below, func(key, value []byte) bool {
		switch {
		case hides != nil && hides(nameInKey(key)):
			return true
		case key[0] == tagPrefix[0]:
			unreadable = c.readTagged(store, key)
		default:
			unreadable = c.read(key, value)
		}
		return unreadable == nil && visit(&c)
	})
	if unreadable != nil {
		return unreadable
	}
	return err
}

// has is contains for a far record.
func (p Part) has(c *farRecord) bool {
	id := c.body.id
	if c.profile.isDeadLetter() {
		id, _ = c.body.death()
	}
	return p.Has(TenantOf(c.profile.namespace), id)
}

// readerOf returns a reader whose table is a view of far timers. The code that filters and shows timers reads them
// through it as it reads the table, with noSlot for their slot: the leader remembers nothing of a far timer. It is
// called, and the reader is used, with mu held.
func (f *FSM) readerOf(v *view) *reader {
	if f.viewReader == nil {
		live := &liveState{s: new(state)}
		f.viewReader = &reader{liveState: live, leader: &leader{liveState: live, o: &f.o}}
	}
	s := f.viewReader.s
	s.table.view = *v
	s.shard = f.s.shard
	s.epoch = f.s.epoch
	s.clock = f.s.clock
	s.level = f.s.level
	s.restored = f.s.restored
	s.ownership = f.s.ownership
	l := f.viewReader.leader
	l.dispatchEpoch = f.leader.dispatchEpoch
	l.epoch = f.leader.epoch
	l.revisionBeforeEpoch = f.leader.revisionBeforeEpoch
	return f.viewReader
}

// newestReader says how to read the timer in a slot of a shared view of a state's table; past is the view's readerOf. What
// the leader remembers of a slot counts as long as the timer is in it. Called with mu held.
func (f *FSM) newestReader(past *reader, of *state, slot uint32) (*reader, uint32, record) {
	shared := &past.s.table.view
	r := shared.at(slot)
	if f.s == of && f.s.table.hasSameRecord(slot, shared, &r) {
		return &f.reader, slot, f.s.table.at(slot)
	}
	return past, noSlot, r
}

// farDue is the true due time of a far timer that is not frozen. It is called without the lock.
func (f *FSM) farDue(c *farRecord) int64 {
	if !c.profile.extra || decodeHeader(c.body.extra).leeway() == 0 {
		return c.record.nextDue
	}
	var v view
	r := v.add(c)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.readerOf(&v).leader.trueDue(noSlot, &r, v.header(&r))
}
