package raftfsm

import (
	"fmt"
	"slices"
	"strings"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
)

// The code of commands knows the table alone: looking for a far timer brings it there. That is a read of the disk under
// the lock, during which no timer of the shard fires. So each call first fetches the timers that it names, without the
// lock. What is left under the lock are names that only Apply can work out, as that of a run, a notice or a dead
// letter, and what is beyond maxFetchBytes.
//
// A timer that stays in memory is written again by a later spill, so a call that only reads it must not keep it. A call
// therefore borrows: at its end, and at the end of each command, it gives back the timers that it has brought in and
// not changed. So however many timers a call names, it holds maxFetchBytes and one command's timers beside those that
// it changes.
//
// All unexported methods here are called with mu held.

const (
	// maxFetchTries bounds how often a fetch begins again because a spill has ended meanwhile.
	maxFetchTries = 3
	// maxFetchBytes is where a fetch ends. An entry is made to read no more (ReadSizes), but an atomic batch cannot be
	// divided, and a follower may have timers on disk that its leader has in memory.
	maxFetchBytes = 1 << 20
)

// faultIn looks for a timer in the store, under the lock. It reports whether the table may have the timer now.
func (f *FSM) faultIn(namespace, id string) bool {
	s := f.s
	if f.poison != nil || !s.far.mayHave(namespace, id) {
		return false
	}
	name := farName(namespace, id)
	var found *farRecord
	f.readLocked(func(store farstore.View) (err error) {
		found, err = getFar(store, name)
		return err
	})
	if f.poison != nil {
		return false
	}
	f.noteFetched(name, found)
	f.push()
	return found != nil
}

// noteFetched notes what the store has under a name; found is nil for nothing.
func (f *FSM) noteFetched(name string, found *farRecord) {
	switch s := f.s; {
	case found == nil:
		s.far.absent.add(name)
	case s.far.hidden[name] == 0:
		_, r := f.addToTable(found)
		s.countSpillable(&r, 1)
	}
}

// appendIfFar adds a timer to the names that are to be fetched, if it may be far.
func (s *state) appendIfFar(names []string, namespace, id string) []string {
	if id == "" || s.far.timers == 0 || !s.far.mayHave(namespace, id) || s.findInTable(namespace, id).found {
		return names
	}
	return append(names, farName(namespace, id))
}

// appendFarNamedBy adds the timers that a command names.
func (s *state) appendFarNamedBy(names []string, c *command) []string {
	switch m := c.message.(type) {
	case *logv1.Atomic:
		for i := range c.parts {
			names = s.appendFarNamedBy(names, &c.parts[i])
		}
	case *logv1.Undo:
		names = s.appendIfFar(names, JobNamespace(c.namespace, m.Job), c.id)
	case letterSelector:
		for _, key := range m.GetKeys() {
			names = s.appendIfFar(names, deadLetterNamespace(c.namespace), key)
		}
	case *logv1.Import:
		for _, key := range m.Gone {
			names = s.appendIfFar(names, key.Key, key.Value)
		}
		for _, r := range m.Records {
			names = s.appendIfFar(names, r.GetTimer().GetNamespace(), r.GetTimer().GetId())
		}
		for _, end := range m.Finished {
			names = s.appendIfFar(names, end.Namespace, end.Id)
		}
	}
	return s.appendIfFar(names, c.namespace, c.id)
}

// fetch brings the timers of some names into the table, up to maxFetchBytes, and returns the loan that has them. It lets
// go of the lock while it reads, so it comes first in a call.
func (f *FSM) fetch(names []string) loan {
	slices.Sort(names) // neighbours share the store's blocks
	s := f.s
	for try := 0; len(names) > 0 && try < maxFetchTries && f.s == s && f.poison == nil && s.far.store != nil; try++ {
		store, generation := s.far.store.View(), s.far.generation
		f.mu.Unlock()
		found, err := readForFetch(store, names)
		store.Close()
		f.mu.Lock()
		if err != nil {
			_ = f.failFar(s, err) // as in readLocked
			break
		}
		if f.s == s && s.far.generation == generation {
			borrowed := f.s.borrow()
			for i, timer := range found {
				f.noteFetched(names[i], timer)
			}
			f.push()
			return borrowed
		}
	}
	return f.s.borrow()
}

// readForFetch reads the timers of the first names; nil stands for one that the store does not have.
func readForFetch(store farstore.View, names []string) ([]*farRecord, error) {
	found, size := make([]*farRecord, 0, len(names)), 0
	for _, name := range names {
		timer, err := getFar(store, name)
		if err != nil {
			return nil, err
		}
		found = append(found, timer)
		if timer != nil {
			size += timer.size()
		}
		if size >= maxFetchBytes {
			break
		}
	}
	return found, nil
}

// giveBack ends a loan. A timer that is as it was leaves the table and loses its tombstone, so nothing is written. No
// target of such a timer is good afterwards.
func (f *FSM) giveBack(since loan) {
	c := &f.s.far
	if int(since) >= len(c.tombstones) || f.poison != nil {
		return
	}
	kept := slices.DeleteFunc(c.tombstones[since:], f.giveBackTimer)
	c.tombstones = c.tombstones[:int(since)+len(kept)]
	f.push()
}

// giveBackTimer takes the timer of a tombstone out of the table if the store has it as it is, and reports whether it did.
func (f *FSM) giveBackTimer(hidden tombstone) bool {
	s := f.s
	t := s.findInTable(splitFarName(hidden.name))
	if !t.found || t.record.revision != hidden.revision || !s.far.strays && !f.s.owns(&t.record) {
		return false
	}
	timer := s.table.farRecordOf(&t.record, hidden.at)
	if f.leader.needsSlot(t.slot, &t.record, &timer.body) || timer.sum(&s.scratch) != hidden.sum {
		return false
	}
	s.countSpillable(&t.record, -1)
	f.dropFromTable(t.slot, &timer, hidden.sum)
	if s.level >= laneLevel { // firstOfLane may have passed it meanwhile
		s.far.enterLanes(t.namespace, hidden.lanes, hidden.at.accepted)
	}
	s.far.reveal(hidden.name)
	s.far.forgetMove(hidden.name)
	return true
}

// fetchTimer is fetch for one timer.
func (f *FSM) fetchTimer(namespace, id string) loan {
	return f.fetch(f.s.appendIfFar(nil, namespace, id))
}

// fetchForApply is fetch for the commands of an entry.
func (f *FSM) fetchForApply(cmds []command) loan {
	if f.s.far.timers == 0 {
		return f.s.borrow()
	}
	if len(f.s.far.hungry) > 0 && slices.ContainsFunc(cmds, f.s.settlesFarTimer) {
		f.helpLoader()
	}
	var names []string
	for i := range cmds {
		names = f.s.appendFarNamedBy(names, &cmds[i])
	}
	return f.fetch(names)
}

// settlesFarTimer reports whether a command is the ack or the nack of a timer that may be far.
func (s *state) settlesFarTimer(c command) bool {
	switch c.message.(type) {
	case *logv1.Complete, *logv1.Retry:
		return !s.findInTable(c.namespace, c.id).found
	}
	return false
}

// fetchForLeader is fetch for the commands whose timers the leader looks at before it proposes them. A plain schedule is
// not one of them.
func (f *FSM) fetchForLeader(cmds []*Command) loan {
	if f.s.far.timers == 0 {
		return f.s.borrow()
	}
	var names []string
	for _, cmd := range cmds {
		m := cmd.GetSchedule()
		plain := m != nil && m.IfExists == ifExistsFail && !MayAnswer(cmd)
		if !plain && cmd.GetImport() == nil {
			var c command
			c.setFrom(cmd)
			names = f.s.appendFarNamedBy(names, &c)
		}
	}
	return f.fetch(names)
}

// freedShare is by how much a timer counts less in ReadSizes if its command frees it or gives it back.
const freedShare = maxFetchBytes / MaxEntryBytes

// ReadSizes says how much of an entry each command takes for the far timers that it names, so that an entry is bounded
// by what it reads. A timer that the command leaves in memory counts as if the entry carried it. ReadSizes reads
// summaries, without the lock.
func (f *FSM) ReadSizes(cmds []*Command) []int {
	sizes, names := make([]int, len(cmds)), make([][]string, len(cmds))
	var store farstore.View
	f.locked(func() {
		for i, cmd := range cmds {
			if cmd == nil || cmd.GetComplete() != nil || cmd.GetRetry() != nil || cmd.GetImport() != nil {
				continue // answers are about timers in memory, and whoever makes an Import bounds it
			}
			var c command
			c.setFrom(cmd)
			names[i] = f.s.appendFarNamedBy(nil, &c)
			if store == nil && len(names[i]) > 0 {
				store = f.s.far.store.View()
			}
		}
	})
	if store == nil {
		return sizes
	}
	defer store.Close()
	for i, cmd := range cmds {
		for _, name := range names[i] {
			// Apply reads the same key, and stops the replica if that fails.
			if summary, _ := getFarSummary(store, name); summary != nil {
				sizes[i] += summary.size()
			}
		}
		if freesTimer(cmd) {
			sizes[i] /= freedShare
		}
	}
	return sizes
}

// freesTimer reports whether the content of a timer which exists is not in memory after a command, whatever its outcome.
func freesTimer(cmd *Command) bool {
	return cmd.GetJob() == "" &&
		(cmd.GetCancel() != nil || cmd.GetMerge() != nil || cmd.GetPurge() != nil || cmd.GetSchedule() != nil && !MayAnswer(cmd))
}

// addToTable moves a visible timer from the store into the table, and returns its slot and record there. The sums and the
// counts of the state are of table and store, so they stay. Called with mu held.
func (f *FSM) addToTable(c *farRecord) (uint32, record) {
	s := f.s
	r := c.record
	r.profile = s.table.intern(s.seed, &c.profile)
	c.profile = s.table.profiles[r.profile] // with texts that last
	slot := s.table.alloc()
	s.table.set(slot, &r, &c.body)
	s.byKey.Put(s.hash(c.profile.namespace, c.body.id), slot)
	s.order.put(slot)
	s.indexRecord(&r, &c.body, 1)
	hidden := c.tombstone()
	hidden.name, hidden.revision, hidden.sum = strings.Clone(c.name), r.revision, c.sum(&s.scratch)
	s.far.count(c, hidden.sum, -1)
	s.far.noteMove(c.name)
	s.far.hide(hidden)
	f.leader.timerAdded(slot, c.key())
	f.arm(slot, &r)
	return slot, r
}

// scanLocked implements lender.
func (f *FSM) scanLocked(prefix, from string, visit func(*farRecord) bool) {
	f.readLocked(func(store farstore.View) error {
		hides := func(name string) bool { return f.s.far.hidden[name] > 0 }
		return scanFar(store, []byte(prefix+from), prefixEnd(prefix), hides, visit)
	})
}

// firstOfLane implements lender.
func (f *FSM) firstOfLane(l *lane) (id string, ok bool) {
	first := lastPosition
	f.readLocked(func(store farstore.View) error {
		return scanLane(store, l.key, l.next, func(e *laneEntry) bool {
			if ok = !f.s.far.hides(e); ok {
				id, first = strings.Clone(e.id), e.at
			}
			return !ok
		})
	})
	f.moveOn(l, first)
	l.nextWeight = 0
	return id, ok
}

// readLocked reads the store under the lock, if there is one.
func (f *FSM) readLocked(read func(farstore.View) error) {
	if f.poison != nil || f.s.far.store == nil {
		return
	}
	store := f.s.far.store.View()
	defer store.Close()
	if err := read(store); err != nil {
		_ = f.failFar(f.s, err) // whoever has looked asks for the poison before it answers
	}
}

// failFar stops the replica after the store of a state has failed. Nothing depends on a store that was replaced
// meanwhile. It returns the error for the caller. Called with mu held.
func (f *FSM) failFar(s *state, err error) error {
	err = fmt.Errorf("shard %d: read far timers: %w", f.o.Shard, err)
	if f.s == s && f.poison == nil {
		f.poison = err
		if f.o.Far.Failed != nil {
			f.o.Far.Failed(err)
		}
	}
	return err
}
