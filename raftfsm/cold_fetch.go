package raftfsm

import (
	"slices"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// The code of commands knows the table alone: looking for a cold timer brings it there. That is a read of the disk under
// the lock, during which no timer of the shard fires. So each call first fetches the timers that it names, without the
// lock. What is left under the lock are names that only Apply can work out, as that of a run or of a notice.
//
// All methods here are called with mu held.

// maxFetchTries bounds how often a fetch begins again because a spill has ended meanwhile.
const maxFetchTries = 3

// recentNames is a set that forgets: it has at least the last recentNamesKept names, and at most twice as many.
type recentNames struct{ young, old map[string]struct{} }

const recentNamesKept = 2 * MaxEntryCommands

func (r *recentNames) has(name string) bool {
	_, young := r.young[name]
	_, old := r.old[name]
	return young || old
}

func (r *recentNames) add(name string) {
	if len(r.young) >= recentNamesKept {
		r.young, r.old = r.old, r.young
		clear(r.young)
	}
	if r.young == nil {
		r.young = map[string]struct{}{}
	}
	r.young[name] = struct{}{}
}

// mayHave says that only the store can tell whether a timer that is not in the table exists.
func (c *coldTier) mayHave(namespace, id string) bool {
	if c.namespaces[namespace] == nil || c.store == nil {
		return false
	}
	c.key = append(append(append(append(c.key[:0], summaryPrefix...), namespace...), 0), id...)
	name := nameInKey(c.key)
	return c.store.MayHave(c.key) && !c.absent.has(name) && c.hidden[name] == 0
}

// faultIn looks for a timer in the store, under the lock. It says whether the table may have the timer now.
func (f *FSM) faultIn(namespace, id string) bool {
	s := f.s
	if f.poison != nil || !s.cold.mayHave(namespace, id) {
		return false
	}
	name := coldName(namespace, id)
	store := s.cold.store.View()
	defer store.Close()
	found, err := getCold(store, name)
	if err != nil {
		_ = f.failCold(s, err) // whoever has looked asks for the poison before it answers
		return false
	}
	f.takeFetched(name, found)
	f.push()
	return found != nil
}

// takeFetched notes what the store has under a name; found is nil for nothing.
func (f *FSM) takeFetched(name string, found *coldRecord) {
	switch s := f.s; {
	case found == nil:
		s.cold.absent.add(name)
	case s.cold.hidden[name] == 0:
		r := f.bringIn(found)
		s.countFar(&r, 1)
	}
}

// want adds a timer to the names that are to be fetched, if it may be cold.
func (s *state) want(names []string, namespace, id string) []string {
	if id == "" || s.cold.timers == 0 || !s.cold.mayHave(namespace, id) || s.findInTable(namespace, id).pending {
		return names
	}
	return append(names, coldName(namespace, id))
}

// wantFor adds the timers that a command names.
func (s *state) wantFor(names []string, c *command) []string {
	switch m := c.message.(type) {
	case *logv1.Atomic:
		for i := range c.parts {
			names = s.wantFor(names, &c.parts[i])
		}
	case *logv1.Import:
		for _, key := range m.Gone {
			names = s.want(names, key.Key, key.Value)
		}
		for _, r := range m.Records {
			names = s.want(names, r.GetTimer().GetNamespace(), r.GetTimer().GetId())
		}
		for _, end := range m.Finished {
			names = s.want(names, end.Namespace, end.Id)
		}
	}
	return s.want(names, c.namespace, c.id)
}

// fetch brings the timers of some names into the table. It lets go of the lock while it reads, so it comes first in a
// call.
func (f *FSM) fetch(names []string) {
	if len(names) == 0 {
		return
	}
	slices.Sort(names) // neighbours share the store's blocks
	s, found := f.s, make([]*coldRecord, len(names))
	for try := 0; try < maxFetchTries && f.s == s && f.poison == nil && s.cold.store != nil; try++ {
		store, generation := s.cold.store.View(), s.cold.generation
		f.mu.Unlock()
		var err error
		for i := 0; i < len(names) && err == nil; i++ {
			found[i], err = getCold(store, names[i])
		}
		store.Close()
		f.mu.Lock()
		if err != nil {
			_ = f.failCold(s, err) // as in faultIn
			return
		}
		if f.s == s && s.cold.generation == generation {
			for i, name := range names {
				f.takeFetched(name, found[i])
			}
			f.push()
			return
		}
	}
}

// fetchTimer is fetch for one timer.
func (f *FSM) fetchTimer(namespace, id string) { f.fetch(f.s.want(nil, namespace, id)) }

// fetchForApply is fetch for the commands of an entry.
func (f *FSM) fetchForApply(cmds []command) {
	if f.s.cold.timers == 0 {
		return
	}
	var names []string
	for i := range cmds {
		names = f.s.wantFor(names, &cmds[i])
	}
	f.fetch(names)
}

// fetchForLeader is fetch for the commands whose timers the leader looks at before it proposes them. A plain schedule is
// not one of them.
func (f *FSM) fetchForLeader(cmds []*Command) {
	if f.s.cold.timers == 0 {
		return
	}
	var names []string
	for _, cmd := range cmds {
		m := cmd.GetSchedule()
		plain := m != nil && m.IfExists == ifExistsFail && !MayAnswer(cmd)
		if !plain && cmd.GetImport() == nil {
			var c command
			c.of(cmd)
			names = f.s.wantFor(names, &c)
		}
	}
	f.fetch(names)
}
