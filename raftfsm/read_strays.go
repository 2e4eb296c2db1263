package raftfsm

// After a split a shard has timers that belong to another one, until they are deleted. Counters and indexes include these
// strays, so a read relies on them only once it knows that all strays are gone.

// ownsAll says that neither tier has strays.
func (s *state) ownsAll() bool { return s.ownership.Modulus == s.cleanModulus }

// lookForStrays finds out whether the strays are gone, unless that is known. It stops at the first one.
func (f *FSM) lookForStrays(pace *pacer) {
	f.mu.Lock()
	s := f.s
	if f.poison != nil || s.ownsAll() {
		f.mu.Unlock()
		return
	}
	table, onDisk := s.table.share(), f.viewCold()
	f.mu.Unlock()
	defer f.locked(s.table.release)
	defer onDisk.close()

	part := onDisk.part
	for slot := range table.allSlots() {
		r := table.at(slot)
		isStray := table.profiles[r.profile].isTimer() && !part.contains(&table, &r)
		if isStray || !pace.next() {
			return
		}
	}
	clean := true
	if onDisk.strays {
		err := onDisk.each(summaryPrefix, func(c *coldRecord) bool {
			clean = part.has(c) && pace.next()
			return clean
		})
		clean = clean && err == nil // an error has stopped the replica
	}
	f.locked(func() {
		if clean && s.ownership.Modulus == part.Modulus {
			s.cleanModulus, s.cold.strays = part.Modulus, false
		}
	})
}
