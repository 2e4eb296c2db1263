package executor

// A queue without settings has no Throttle, so its deliveries take no permits. When it is given a limit, the deliveries
// that are in flight must count at once: otherwise a full set of new ones would start beside them.

// CountInFlight gives a permit to each delivery of the Throttle's queue that is in flight on a shard of the loops. Only
// the first call does anything, and the others wait for it. The node calls it before it claims or yields a share, and
// under no lock of an Exec.
func (t *Throttle) CountInFlight(stream Queue, loops []*Loop) {
	t.counted.Do(func() {
		for _, l := range loops {
			for _, e := range *l.execs.Load() {
				e.mu.Lock()
				e.countInFlight(stream, t)
				e.mu.Unlock()
			}
		}
		t.countedAll.Store(true)
	})
}

// countEarly counts this shard's deliveries for a Take that comes before CountInFlight. That makes the limits of a key
// exact if the key is a hash tag. The Throttle may be nil. The caller holds mu.
func (e *Exec) countEarly(stream Queue, throttle *Throttle) {
	if throttle != nil && !throttle.countedAll.Load() {
		e.countInFlight(stream, throttle)
	}
}

// countInFlight gives a permit to each delivery of the queue that has none of this Throttle. The caller holds mu.
func (e *Exec) countInFlight(stream Queue, throttle *Throttle) {
	// A permit whose answer goes unnoticed would last for its whole lease. An answer that was prepared before this line
	// shows below as a locked or changed timer; a later one finds Throttled true, and waits in Answered.
	e.permitted.Add(1)
	defer e.permitted.Add(-1)

	var slots []uint32
	e.slots.each(stateInFlight, func(slot uint32, s *slotState) {
		if !s.lapsed && queueOf(s.record).Stream() == stream {
			slots = append(slots, slot)
		}
	})
	if len(slots) == 0 {
		return
	}
	now := e.loop.clock.read()
	for i, info := range e.o.Table.Describe(slots, nil) {
		s := e.slots.get(slots[i])
		ref := s.ref(slots[i])
		settled := !info.OK || info.Locked || info.Ref != ref
		if settled || e.permits[ref].throttle == throttle {
			continue
		}
		e.release(ref, used) // the queue may have had settings earlier, with another Throttle
		p := permit{throttle: throttle, queue: queueOf(s.record), key: e.o.Table.Key(ref.Slot)}
		throttle.inherit(p.key)
		throttle.started(p.key, e.loop.clock.instant(min(now.since, now.sinceAt(s.dispatchedAt()))))
		e.grant(ref, p)
		e.indexPermit(ref, answerTo(s.record))
	}
}
