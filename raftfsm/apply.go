package raftfsm

import (
	"fmt"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Apply applies the log entry at the index and pushes the ops that follow from it. An error means that this replica
// must stop: the entry is damaged, from a newer version, or out of order (it wraps ErrCorrupt or ErrUnsupported).
// Nothing of it is applied, and every later call returns the same error. The same holds if a cold timer cannot be read,
// but then a part of the entry may be applied.
func (f *FSM) Apply(index uint64, data []byte) (Applied, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.poison != nil {
		return Applied{}, f.poison
	}
	r := f.takeBuffers()
	defer f.returnBuffers(r)
	e := &r.in
	err := e.read(data)
	if err == nil {
		err = f.o.knownLevel(e.Level)
	}
	if err != nil {
		return Applied{}, f.fail("apply entry %d: %w", index, err)
	}
	if index <= f.s.index {
		return Applied{}, f.fail("apply entry %d: entry %d has been applied: %w", index, f.s.index, ErrCorrupt)
	}
	defer f.giveBack(f.fetchForApply(e.commands))
	var a Applied
	if f.poison == nil {
		a = f.machine.applyEntry(index, e)
	}
	if f.poison != nil {
		f.ops = f.ops[:0]
		return Applied{}, f.poison
	}
	if !a.Stale {
		f.leader.entryApplied(e.ClockMs)
	}
	f.push()
	return a, nil
}

// applyEntry is Apply of a sound entry.
func (sm *machine) applyEntry(index uint64, e *entry) Applied {
	s := sm.s
	s.index = index
	a := Applied{Index: index, Epoch: e.Epoch, Proposer: e.Proposer, Sequence: e.Sequence, Begin: e.Begin != nil}
	a.takeResults(len(e.commands))
	sm.readAhead(e)
	if e.Epoch < s.epoch {
		a.Stale, a.Clock = true, s.clock
		for i := range e.commands {
			a.Results[i] = Result{Code: StaleEpoch, Detail: fmt.Sprintf("epoch %d is over, it is %d", e.Epoch, s.epoch)}
			sm.observer.releaseLocks(e.Epoch, &e.commands[i])
		}
		return a
	}
	s.level = max(s.level, e.Level)
	s.advanceClock(e.ClockMs)
	s.revision = max(s.revision, index-1)
	if a.Begin || e.Epoch > s.epoch {
		sm.openEpoch(e.Epoch, e.ClockMs)
	}
	if s.level == 0 {
		s.revision = index // all changes of the entry share it
	}
	if a.Begin {
		s.rememberEpoch(e.Epoch, e.Begin.Node)
	}
	a.Clock = s.clock
	sm.buried, sm.looked = 0, 0
	s.expire(e.commandsIn())
	for i := range e.commands {
		sm.applyCommand(e.Epoch, &e.commands[i], &a.Results[i])
		switch e.commands[i].message.(type) {
		case *logv1.Complete, *logv1.Retry:
			a.Delivered = true
		}
	}
	sm.s.table.compact()
	return a
}

// openEpoch begins an epoch. entryClock is that of the entry, as its leader wrote it.
func (sm *machine) openEpoch(epoch uint64, entryClock int64) {
	sm.observer.epochOpening(entryClock)
	sm.s.epoch = epoch
	sm.s.epochClock = sm.s.clock
}

// applyCommand applies one command; the result is zero before.
func (sm *machine) applyCommand(epoch uint64, c *command, result *Result) {
	defer sm.s.giveBack(sm.s.borrow())
	if r := sm.s.refuseFenced(c); r != nil {
		*result = *r
		sm.observer.releaseLocks(epoch, c)
		return
	}
	sm.s.testClock = c.testClock
	if c.job != "" {
		sm.applyForJob(epoch, c, result)
		return
	}
	switch m := c.message.(type) {
	case *logv1.Schedule:
		sm.schedule(c, m, result)
		sm.observer.releaseLocks(epoch, c)
	case *logv1.Reschedule:
		*result = sm.reschedule(c, m)
	case *logv1.Redrive:
		*result = sm.eachLetter(c, m, sm.redriveOne)
	case *logv1.Purge:
		*result = sm.purge(c, m)
	case *logv1.KeyUse:
		*result = sm.recordKeyUse(m)
	case *logv1.Gate:
		*result = sm.applyFence(m)
	case *logv1.Import:
		*result = sm.applyImport(m)
	case *logv1.Merge:
		*result = sm.merge(c, m)
	case *logv1.Atomic:
		*result = sm.atomic(epoch, c)
	default:
		*result = sm.applyFound(epoch, c)
	}
	if result.inFlight {
		result.Answer = AnswerFiring
	}
}

// applyFound applies a command to a timer that it names and that is there, as a rule.
func (sm *machine) applyFound(epoch uint64, c *command) Result {
	t := target{namespace: c.namespace, id: c.id, hash: c.hash}
	sm.s.look(&t)
	unlocked := c.lock != 0 && sm.observer.unlockDelivery(epoch, c.lock, t)
	paused := t.pending && sm.s.table.profiles[t.record.profile].parked
	var r Result
	switch m := c.message.(type) {
	case *logv1.Cancel:
		r = sm.cancel(&t, c, m)
	case *logv1.Complete:
		r = sm.complete(&t, m)
	case *logv1.Retry:
		r = sm.retry(&t, m)
	case *logv1.Pause:
		r = sm.pause(&t, c, m)
	case *logv1.Resume:
		r = sm.resume(&t, c, m)
	case *logv1.Advance:
		r = sm.advance(&t, m)
	case *logv1.Expire:
		r = sm.expire(&t, m)
	case *logv1.Miss:
		r = sm.miss(&t, m)
	case *logv1.Undo:
		r = sm.undo(&t, c, m)
	}
	switch {
	case sm.s.level >= ownChangesLevel && c.firesNothing():
		sm.s.keepUndoable(&t)
	case paused && c.keepsJobPause():
		sm.s.refreshPauseCopy(&t)
	}
	if unlocked {
		sm.armUnchanged(&t)
	}
	return r
}

// releaseLocks ends the delivery locks of a command and of its parts, and arms the slots that have no lock left.
func (l *leader) releaseLocks(epoch uint64, c *command) {
	for i := range c.parts {
		l.releaseLocks(epoch, &c.parts[i])
	}
	if c.lock == 0 {
		return
	}
	defer l.s.giveBack(l.s.borrow())
	t := l.s.find(c.namespace, c.id)
	if l.unlockDelivery(epoch, c.lock, t) {
		l.armUnchanged(&t)
	}
}
