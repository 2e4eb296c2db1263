package raftfsm

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/wire"
)

// What a command looks at was most likely looked at by nobody for long, so it is in no cache. The functions here load
// what the commands of an entry need before the first is applied, in loops that are short, so that the processor waits
// for many cache lines at once; one command after the other, it would wait for each.

// readAhead finds the places of all timers and requests in the indexes, and loads what lies there.
func (sm *machine) readAhead(e *entry) {
	s, sum, cmds, requests := sm.s, uint64(0), e.commands, 0
	for i := range cmds {
		c := &cmds[i]
		c.hash = s.hash(c.namespace, c.id)
		if len(c.requestID) > 0 {
			c.request = c.requestKey()
			requests++
		}
	}
	for i := range cmds {
		sum += s.byKey.Prefetch(cmds[i].hash)
	}
	if requests > 0 {
		sum += s.readRequestsAhead(cmds, uint64(requests))
	}
	ends := 0
	if s.finished.Len() > 0 {
		for i := range cmds {
			sum += s.byFinished.Prefetch(cmds[i].hash)
		}
	}
	for i := range cmds {
		c := &cmds[i]
		c.guess, c.guessed = s.byKey.Guess(c.hash)
		if c.guessed {
			ends++
		}
	}
	if ends > 0 {
		sum += sm.readTimersAhead(cmds, ends)
	}
	sm.touched = sum
}

// readTimersAhead loads the timers that there may be, and the places of what so many ends push out of the window.
func (sm *machine) readTimersAhead(cmds []command, ends int) (sum uint64) {
	s := sm.s
	for i := range cmds {
		if c := &cmds[i]; c.guessed {
			sum += uint64(s.table.where(c.guess))
		}
	}
	for i := range cmds {
		if c := &cmds[i]; c.guessed {
			sum += s.table.touchAll(s.table.where(c.guess))
		}
	}
	return sum + s.readFinishedAhead(uint64(ends))
}

// readRequestsAhead loads the places of the requests, and those of what so many push out of the window.
func (s *state) readRequestsAhead(cmds []command, n uint64) (sum uint64) {
	for i := range cmds {
		if c := &cmds[i]; len(c.requestID) > 0 {
			sum += s.byRequest.Prefetch(c.request.place())
		}
	}
	w := &s.requests
	for seq := w.First(); seq+w.Limit() <= w.Last()+n && seq <= w.Last(); seq++ {
		sum += s.byRequest.Prefetch(requestKeyOf(w.At(seq)).place())
	}
	return sum
}

// readFinishedAhead loads the places of what so many timers that end push out of the window.
func (s *state) readFinishedAhead(n uint64) (sum uint64) {
	w := &s.finished
	for seq := w.First(); w.Len() > 0 && seq+w.Limit() <= w.Last()+n && seq <= w.Last(); seq++ {
		if !w.IsGap(seq) {
			namespace, id, _ := s.finishedTexts(seq)
			sum += s.byFinished.Prefetch(s.hash(wire.AsText(namespace), wire.AsText(id)))
		}
	}
	return sum
}

// prefetchForPrepare loads the timers of the commands that Prepare and Answer look at most.
func (l *leader) prefetchForPrepare(cmds []*Command) {
	s, sum := l.s, uint64(0)
	hashes := l.hashes[:0]
	for _, c := range cmds {
		switch k := c.Kind.(type) {
		case *logv1.Command_Complete:
			hashes = append(hashes, s.hash(space(k.Complete.Namespace), k.Complete.Id))
		case *logv1.Command_Schedule:
			if k.Schedule.Touch != nil {
				hashes = append(hashes, s.hash(space(k.Schedule.Namespace), k.Schedule.Id))
			}
		case *logv1.Command_Cancel:
			hashes = append(hashes, s.hash(space(k.Cancel.Namespace), k.Cancel.Id))
		}
	}
	l.hashes = hashes
	for _, hash := range hashes {
		sum += s.byKey.Prefetch(hash)
	}
	slots := l.slots[:0]
	for _, hash := range hashes {
		if slot, ok := s.byKey.Guess(hash); ok {
			slots = append(slots, slot)
		}
	}
	l.slots = slots
	l.touched = sum + s.table.load(slots, (*view).touch)
}
