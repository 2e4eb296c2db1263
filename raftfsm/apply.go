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
		a = f.applyEntry(index, e)
	}
	if f.poison != nil {
		f.ops = f.ops[:0]
		return Applied{}, f.poison
	}
	f.push()
	return a, nil
}

// applyEntry is Apply of a sound entry. Called with mu held.
func (f *FSM) applyEntry(index uint64, e *entry) Applied {
	s := f.s
	s.index = index
	a := Applied{Index: index, Epoch: e.Epoch, Proposer: e.Proposer, Sequence: e.Sequence, Begin: e.Begin != nil}
	a.takeResults(len(e.commands))
	f.readAhead(e)
	if e.Epoch < s.epoch {
		a.Stale, a.Clock = true, s.clock
		for i := range e.commands {
			a.Results[i] = Result{Code: StaleEpoch, Detail: fmt.Sprintf("epoch %d is over, it is %d", e.Epoch, s.epoch)}
			f.unlockOnly(e.Epoch, &e.commands[i])
		}
		return a
	}
	s.level = max(s.level, e.Level)
	s.advanceClock(e.ClockMs)
	if !f.leadersMayOverlap(s.clock) {
		f.changedInOverlap = nil
	}
	opens := a.Begin || e.Epoch > s.epoch
	s.enter(opens)
	if opens {
		s.begin(e.Epoch, e.ClockMs)
	}
	s.told = e.ClockMs
	if a.Begin {
		s.rememberEpoch(e.Epoch, e.Begin.Node)
	}
	a.Clock = s.clock
	f.buried, f.looked = 0, 0
	s.expire(e.commandsIn())
	for i := range e.commands {
		f.applyCommand(e.Epoch, &e.commands[i], &a.Results[i])
		switch e.commands[i].message.(type) {
		case *logv1.Complete, *logv1.Retry:
			a.Delivered = true
		}
	}
	f.s.table.compact()
	return a
}

// applyCommand applies one command; the result is zero before.
func (f *FSM) applyCommand(epoch uint64, c *command, result *Result) {
	defer f.giveBack(f.borrow())
	if r := f.refuseFenced(c); r != nil {
		*result = *r
		f.unlockOnly(epoch, c)
		return
	}
	f.s.testClock = c.testClock
	if c.job != "" {
		f.applyForJob(epoch, c, result)
		return
	}
	switch m := c.message.(type) {
	case *logv1.Schedule:
		f.schedule(c, m, result)
		f.unlockOnly(epoch, c)
	case *logv1.Reschedule:
		*result = f.reschedule(c, m)
	case *logv1.Redrive:
		*result = f.eachLetter(c, m, f.redriveOne)
	case *logv1.Purge:
		*result = f.purge(c, m)
	case *logv1.KeyUse:
		*result = f.recordKeyUse(m)
	case *logv1.Gate:
		*result = f.applyFence(m)
	case *logv1.Import:
		*result = f.applyImport(m)
	case *logv1.Merge:
		*result = f.merge(c, m)
	case *logv1.Atomic:
		*result = f.atomic(epoch, c)
	default:
		*result = f.applyFound(epoch, c)
	}
	if result.inFlight {
		result.Answer = AnswerFiring
	}
}

// applyFound applies a command to a timer that it names and that is there, as a rule.
func (f *FSM) applyFound(epoch uint64, c *command) Result {
	t := target{namespace: c.namespace, id: c.id, hash: c.hash}
	f.s.look(&t)
	unlocked := f.lead.unlockDelivery(epoch, c.lock, &t)
	paused := t.pending && f.s.table.profiles[t.record.profile].parked
	var r Result
	switch m := c.message.(type) {
	case *logv1.Cancel:
		r = f.cancel(&t, c, m)
	case *logv1.Complete:
		r = f.complete(&t, m)
	case *logv1.Retry:
		r = f.retry(&t, m)
	case *logv1.Pause:
		r = f.pause(&t, c, m)
	case *logv1.Resume:
		r = f.resume(&t, c, m)
	case *logv1.Advance:
		r = f.advance(&t, m)
	case *logv1.Expire:
		r = f.expire(&t, m)
	case *logv1.Miss:
		r = f.miss(&t, m)
	case *logv1.Undo:
		r = f.undo(&t, c, m)
	}
	switch {
	case f.s.level >= ownChangesLevel && c.firesNothing():
		f.s.keepUndoable(&t)
	case paused && c.keepsJobPause():
		f.s.refreshPauseCopy(&t)
	}
	if unlocked {
		f.armUnchanged(&t)
	}
	return r
}

// armUnchanged arms the slot of a timer whose delivery lock has ended and which stayed as it was.
func (f *FSM) armUnchanged(t *target) {
	if f.s.unchanged(t) {
		r := f.s.table.at(t.slot) // as it is now: what was changed may lie where it lay before
		f.arm(t.slot, &r)
	}
}

// unlockOnly ends the delivery lock of a command that is not applied.
func (f *FSM) unlockOnly(epoch uint64, c *command) {
	for i := range c.parts {
		p := &c.parts[i]
		p.hash = f.s.hash(p.namespace, p.id)
		f.unlockOnly(epoch, p)
	}
	if c.lock == 0 {
		return
	}
	defer f.giveBack(f.borrow())
	t := f.s.findHash(c.namespace, c.id, c.hash)
	if f.lead.unlockDelivery(epoch, c.lock, &t) {
		f.armUnchanged(&t)
	}
}
