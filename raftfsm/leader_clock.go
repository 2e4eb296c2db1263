package raftfsm

import (
	"slices"

	"github.com/carillon-timers/carillon/raftfsm/internal/recent"
)

// Two times go into an entry. The leader's own clock is what delays, recurring timers and back-offs count from. The
// clock of the entry is the log's: it stands still while the leader's is a little behind the entry before, as after a
// change of leaders, so that what is remembered stays in order.

// stillMillis is how long the clock of the log stands still at most. If it is further ahead, a leader's clock was
// wrong: it comes back to the present one's, from feature level 1 on.
const stillMillis = 1000

// setClocks sets the two times for the commands that are prepared next.
func (l *leader) setClocks(now int64) {
	last := max(l.clock, l.told)
	l.now, l.clock = now, now
	l.latest = max(l.latest, now)
	if now < last && last-now <= stillMillis {
		l.clock = last
	}
}

// logClock is the clock of the log when the entry that is prepared is applied.
func (l *leader) logClock() int64 {
	if l.o.TestClock != nil {
		return l.now
	}
	if l.s.level == 0 {
		return max(l.s.clock, l.clock)
	}
	return l.clock
}

// advanceClock sets the clock of the log to that of an entry.
func (s *state) advanceClock(clock int64) {
	if s.level == 0 || s.clock-clock <= stillMillis {
		s.clock = max(s.clock, clock)
		return
	}
	s.clock, s.epochClock = clock, min(s.epochClock, clock)
	s.rewindWindows()
	s.epochs = slices.Clone(s.epochs)
	for i := range s.epochs {
		r := &s.epochs[i]
		s.sum -= s.epochSum(r)
		r.Begun = min(r.Begun, clock)
		s.sum += s.epochSum(r)
	}
}

// rewindWindows makes what was remembered later than now, by a clock that was wrong, be of now: so it is remembered as
// long as the rest.
func (s *state) rewindWindows() {
	finished, requests := s.finished, s.requests
	s.finished, s.requests = recent.NewList(s.maxFinished), recent.NewList(s.maxRequests)
	_ = finished.Each(func(seq uint64, item []byte) error {
		it := finishedOf(item)
		s.sum -= s.finishedSum(seq, &it)
		l := it.known()
		it.at = min(it.at, s.clock)
		it.life = l.append(nil, it.at)
		s.finished.Skip(seq)
		s.finished.Push(it.append(nil))
		s.sum += s.finishedSum(seq, &it)
		return nil
	})
	s.finished.Skip(finished.Last() + 1)
	s.requests.Skip(requests.First())
	_ = requests.Each(func(seq uint64, item []byte) error {
		it := requestOf(item)
		s.sum -= s.requestSum(seq, &it)
		it.at = min(it.at, s.clock)
		s.requests.Push(it.append(nil))
		s.sum += s.requestSum(seq, &it)
		return nil
	})
}
