package raftfsm

import (
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A restore and a split both fill a shard with timers through its log, and meanwhile no timer may have two owners. So
// the shard is fenced: one Gate command closes it, Imports fill it, and another Gate opens it. A closed shard neither
// fires nor changes timers, and an open shard refuses Imports of timers.

// fenceLevel is the feature level of Gate and Import.
const fenceLevel = 2

// Steps of a Gate. The numbers are in the log.
const (
	// FenceClose closes an empty shard for a restore, or empties one that an earlier restore has closed. FenceOpen ends
	// that restore; FenceDiscard does so without what has come.
	FenceClose uint32 = iota + 1
	FenceOpen
	FenceDiscard
	// FenceAdopt closes and empties the new shard of a split; Revision of its result is the number of the copy, or 0 if
	// FenceOpen has come already.
	FenceAdopt
	// FenceCut has the shard that is split give its half up, for ever. The timers stay as they are until Imports name
	// them as gone.
	FenceCut
)

// refuseFenced refuses a command that is not this shard's to apply.
func (s *state) refuseFenced(c *command) *Result {
	o := &s.ownership
	if !o.Closed && o.Modulus == 0 {
		return nil
	}
	switch c.message.(type) {
	case *logv1.Gate, *logv1.Import:
		return nil
	}
	if len(c.parts) > 0 {
		c = &c.parts[0]
	}
	switch {
	case o.Adopting || c.id != "" && !s.part().Has(c.namespace, c.id):
		return &Result{Code: Moved, Shards: o.Shards}
	case o.Closed:
		return &Result{Code: Closed}
	}
	return nil
}

func supersededFill(copy uint64) Result {
	return *invalid("copy", "attempt %d to fill the shard was ended by another", copy)
}

// applyFence applies a step; each may come twice, and late.
func (sm *machine) applyFence(m *logv1.Gate) Result {
	o := sm.s.ownership
	switch {
	case sm.s.level < fenceLevel:
		return Result{Code: StaleEpoch, Detail: "the shard has not risen to the feature level yet"}
	case m.Step == FenceCut:
		sm.s.far.strays = sm.s.far.strays || m.Modulus > o.Modulus && sm.s.far.timers > 0
		o.Modulus, o.Shards = max(o.Modulus, m.Modulus), max(o.Shards, m.Shards)
	case m.Step == FenceOpen:
		return sm.openFence(m)
	case m.Step == FenceAdopt && o.Modulus != 0 && !o.Adopting:
		return Result{}
	case m.Step != FenceDiscard && !o.Closed && sm.s.records() > sm.s.sideRecords.count:
		return Result{Code: AlreadyExists}
	case m.Step == FenceAdopt:
		sm.discardImported()
		o = Ownership{Modulus: m.Modulus, Shards: m.Shards, Closed: true, Adopting: true, copy: o.copy + 1}
	case m.Step != FenceClose && m.Step != FenceDiscard:
		return *invalid("step", "%d; 1 to %d are allowed", m.Step, FenceCut)
	case m.Copy < o.copy || o.Adopting:
		return supersededFill(m.Copy)
	case m.Copy > o.copy || m.Step == FenceDiscard:
		sm.discardImported()
		o.Closed = m.Step == FenceClose
		o.copy = m.Copy
		o.sequence = 0
	}
	sm.s.ownership = o
	return Result{Revision: o.copy}
}

// discardImported drops what Imports have brought to a shard that is closed.
func (sm *machine) discardImported() {
	old := sm.s
	if old.ownership.sequence == 0 {
		return
	}
	s := newState(old.stateConfig)
	s.index = old.index
	s.epoch = old.epoch
	s.clock = old.clock
	s.epochClock = old.epochClock
	s.level = old.level
	s.revision = old.revision
	s.seed = old.seed
	s.epochs = old.epochs
	for i := range s.epochs {
		s.sum += s.epochSum(&s.epochs[i])
	}
	sm.setState(s)
}

// openFence counts as the beginning of an epoch: what is due may be out already, from the shard that had it.
func (sm *machine) openFence(m *logv1.Gate) Result {
	s, o := sm.s, &sm.s.ownership
	switch {
	case !o.Closed:
		return Result{}
	case m.Copy != o.copy:
		return supersededFill(m.Copy)
	case s.epoch <= m.Epoch:
		return Result{Code: StaleEpoch, Detail: "tokens would not grow under this epoch"}
	case o.Adopting:
		o.copy = 0 // restores count by themselves
		s.restored = m.RestoredMs
	case s.level >= recoveryLevel:
		s.restored = s.now()
	}
	o.Closed = false
	o.Adopting = false
	o.sequence = 0
	s.revision = max(s.revision, m.Revision)
	sm.openEpoch(s.epoch, s.clock)
	items := make([]dueItem, 0, s.table.count())
	s.table.each(func(r *record) { items = append(items, dueItem{r.nextDue, r.accepted, r.where}) })
	slices.SortFunc(items, byDue)
	for _, item := range items {
		slot := s.table.slotOf(&record{where: item.where})
		r := s.table.at(slot)
		sm.arm(slot, &r)
	}
	return Result{}
}

// applyImport applies an Import. The result says how many timers the shard then has.
func (sm *machine) applyImport(m *logv1.Import) Result {
	s := sm.s
	switch o := &s.ownership; {
	case m.Copy == 0:
		for _, key := range m.Gone {
			borrowed := sm.s.borrow()
			if t := s.find(key.Key, key.Value); t.found && !sm.s.owns(&t.record) {
				sm.evict(key.Key, key.Value)
			}
			sm.s.giveBack(borrowed)
		}
	case !o.Closed || m.Copy != o.copy || m.Sequence > o.sequence+1:
		return supersededFill(m.Copy)
	case m.Sequence > o.sequence:
		if r := validImport(m); r != nil {
			return *r
		}
		o.sequence, s.revision = m.Sequence, max(s.revision, m.Revision)
		for _, key := range m.Gone {
			sm.evict(key.Key, key.Value)
		}
		for _, r := range m.Records {
			sm.importRecord(r)
		}
		sm.importFinishedAndRequests(m)
	}
	return Result{ShardTimers: int64(s.records() - s.sideRecords.count)}
}

// evict leaves no trace of a timer, and returns its place.
func (sm *machine) evict(namespace, id string) target {
	t := sm.s.find(namespace, id)
	if t.found {
		sm.s.remove(&t)
		sm.observer.timerRemoved(t.slot, t.key())
		sm.disarm(t.slot)
	} else if seq, ok := sm.s.findFinished(&t); ok {
		sm.s.forgetFinished(seq)
	}
	return target{namespace: namespace, id: id, hash: t.hash}
}

func (sm *machine) importRecord(m *logv1.Record) {
	s := sm.s
	if !s.ownership.Adopting && m.Timer.Extra != nil {
		sm.recordReturn(&target{}, &edit{extra: m.Timer.Extra})
	}
	r, b := s.recordFromMessage(m)
	if !s.ownership.Adopting { // those of several shards come together
		r.accepted = s.accepted + 1
		if m.Timer.Extra.GetDead() != nil {
			r.revision = s.revise()
			b.id = letterKey(r.revision, 1)
		}
	}
	s.accepted = max(s.accepted, r.accepted)
	t := sm.evict(m.Timer.Namespace, b.id)
	s.insert(&t, &r, &b)
	sm.observer.timerAdded(t.slot, t.key())
}

func (sm *machine) importFinishedAndRequests(m *logv1.Import) {
	s := sm.s
	for _, end := range m.Finished {
		end.FinishedMs = min(end.FinishedMs, s.clock)
		s.keepFinished(sm.evict(end.Namespace, end.Id).hash, finishedFrom(end))
		for s.finished.Over() {
			s.forgetFinished(s.finished.First())
		}
	}
	for _, write := range m.Requests {
		write.AtMs = min(write.AtMs, s.clock)
		s.rememberRequest(requestFrom(write))
	}
}

// validImport refuses what a snapshot could not be read with.
func validImport(m *logv1.Import) *Result {
	for _, r := range m.Records {
		if err := CheckRecord(r, m.Revision); err != nil {
			return invalid("records", "%v", err)
		}
	}
	for _, end := range m.Finished {
		if err := checkFinished(end, m.Revision); err != nil {
			return invalid("finished", "%v", err)
		}
	}
	for _, write := range m.Requests {
		if len(write.Key) != 16 || write.Revision > m.Revision {
			return invalid("requests", "a key of %d bytes, and revision %d", len(write.Key), write.Revision)
		}
	}
	return nil
}
