package raftfsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/raftfsm/internal/recent"
)

// The machine's only clock is that of the log: the time that the leader has written into each entry.

// now is the time for the timer of the command that is being applied.
func (s *state) now() int64 { return cmp.Or(s.testClock, s.clock) }

// stillMillis is how long the clock of the log stands still at most. If it is further ahead, a leader's clock was
// wrong: it comes back to the present one's, from feature level 1 on.
const stillMillis = 1000

// advanceClock sets the clock of the log to that of an entry.
func (s *state) advanceClock(clock int64) {
	if s.level == 0 || s.clock-clock <= stillMillis {
		s.clock = max(s.clock, clock)
		return
	}
	s.clock, s.epochClock, s.restored = clock, min(s.epochClock, clock), min(s.restored, clock)
	s.rewindWindows()
	s.epochs = slices.Clone(s.epochs)
	for i := range s.epochs {
		r := &s.epochs[i]
		s.sum -= s.epochSum(r)
		r.Begun = min(r.Begun, clock)
		s.sum += s.epochSum(r)
	}
}

// rewindWindows dates back to now the finished timers and requests that a wrong clock has dated later. They are then
// remembered no longer than the rest.
func (s *state) rewindWindows() {
	finished, requests := s.finished, s.requests
	s.finished, s.requests = recent.NewList(s.maxFinished), recent.NewList(s.maxRequests)
	_ = finished.Each(func(seq uint64, item []byte) error {
		it := finishedOf(item)
		s.sum -= s.finishedSum(seq, &it)
		l := it.decodeLife()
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

// openEpoch begins an epoch. entryClock is that of the entry, as its leader wrote it.
func (sm *machine) openEpoch(epoch uint64, entryClock int64) {
	sm.observer.epochOpening(entryClock)
	sm.s.epoch = epoch
	sm.s.epochClock = sm.s.clock
}

// maxEpochs is how many epochs are remembered.
const maxEpochs = 64

// rememberEpoch remembers who opened an epoch.
func (s *state) rememberEpoch(epoch uint64, node string) {
	n := len(s.epochs)
	if n > 0 && s.epochs[n-1].Epoch >= epoch {
		return
	}
	old := s.epochs
	if n == maxEpochs {
		s.sum -= s.epochSum(&old[0])
		old = old[1:]
	}
	s.epochs = append(slices.Clone(old), EpochStart{Epoch: epoch, Node: strings.Clone(node), Begun: s.clock})
	s.sum += s.epochSum(&s.epochs[len(s.epochs)-1])
}

// dropExpired drops what is over its retention.
func (s *state) dropExpired(commands int) {
	quota := expireBase + expirePerCommand*commands
	s.expireSideRecords(quota)
	for n := quota; n > 0 && s.finished.Len() > 0 && s.isOverRetention(s.finishedAt(s.finished.First()).at); n-- {
		s.forgetFinished(s.finished.First())
	}
	for n := quota; n > 0 && s.requests.Len() > 0 && s.isOverRetention(requestOf(s.requests.At(s.requests.First())).at); n-- {
		s.forgetRequest()
	}
}
