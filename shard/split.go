package shard

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// A split gives half of the timers to a new shard, and the answers to their deliveries go there, too. So the parent
// lists what is in flight of that half when it cuts it off, and the new shard takes that over in the step in which it
// opens.

// Cut applies the command that cuts a half off, and returns what is in flight of the half: the new shard is to Expect
// it. The permits count here as well until ReleaseHalf.
func (s *Shard) Cut(ctx context.Context, cut *raftfsm.Command, half raftfsm.Part) (Outstanding, error) {
	resume := s.quiesce(ctx)
	defer resume()
	// Deliveries are listed before the cut, because the executor forgets timers that the shard does not own. Permits
	// are listed after it, because an answer may end one until then.
	listedAt := s.d.Monotonic()
	inFlight := s.exec.InFlight(half)
	results, err := s.Propose(ctx, []*raftfsm.Command{cut})
	if err == nil {
		err = ErrOf(results[0])
	}
	if err != nil {
		return Outstanding{}, err
	}
	inFlight.Age(s.d.Monotonic().Sub(listedAt).Milliseconds())
	inFlight.Permits = s.exec.InFlight(half).Permits
	return Outstanding{InFlight: inFlight, FromParent: true}, nil
}

// ReleaseHalf ends the permits of a half, if it is cut off.
func (s *Shard) ReleaseHalf(half raftfsm.Part) {
	if s.fsm.Ownership().Modulus >= half.Modulus {
		s.exec.ReleasePermits(half)
	}
}

// awaitsSplit reports whether this replica has not opened as the new shard of a split. One that lags has not even begun to
// adopt.
func (s *Shard) awaitsSplit() bool {
	owns := s.fsm.Ownership()
	return owns.Adopting || owns.Modulus == 0
}

func (s *Shard) expectsFromParent() bool {
	o := s.expected.Load()
	return o != nil && o.FromParent
}

// expectFromParent keeps what is in flight of the parent's half until the shard opens. It holds s.applying, so that the
// shard cannot open between the check and the store.
func (s *Shard) expectFromParent(o *Outstanding) {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.awaitsSplit() && !s.expectsFromParent() { // a later attempt of the split knows less than the one that made the cut
		s.expected.Store(o)
	}
}

// forgetParent drops that list after a snapshot in which the shard is open already. Another replica has taken it over.
func (s *Shard) forgetParent() {
	s.applying.Lock()
	defer s.applying.Unlock()
	o := s.expected.Load()
	if o != nil && o.FromParent && !s.awaitsSplit() {
		s.expected.CompareAndSwap(o, nil)
	}
}

// applyAndAdopt applies an entry. If that opens the new shard of a split, it takes over what is in flight before
// anything is dispatched. The caller holds s.applying.
func (s *Shard) applyAndAdopt(entry *raft.Log) (raftfsm.Applied, error) {
	if !s.fsm.Ownership().Adopting {
		return s.fsm.Apply(entry.Index, entry.Data)
	}
	resume := s.exec.Suspend()
	defer resume()
	applied, err := s.fsm.Apply(entry.Index, entry.Data)
	if err != nil || s.fsm.Ownership().Adopting {
		return applied, err
	}
	var inFlight executor.InFlight
	o := s.expected.Load()
	if o != nil && o.FromParent {
		defer s.expected.CompareAndSwap(o, nil)
		if s.fsm.TakeOverFromParent(o.Tokens()) {
			o.Age(s.d.Monotonic().Sub(o.at).Milliseconds())
			inFlight = o.InFlight
		}
	}
	s.exec.Adopt(inFlight)
	return applied, nil
}

// What a new replica takes of memory when it is empty, and for each remembered write, about.
const emptyReplicaBytes, rememberedWriteBytes = 256 << 10, 64

// SplitBytes is about the memory that a split of this replica takes. Half of its timers in memory are there twice until
// the split is over. The new replica stays, with a copy of all remembered writes.
func (s *Shard) SplitBytes() (passing, lasting int64) {
	stats := s.fsm.Stats()
	return stats.Far.TableBytes / 2, emptyReplicaBytes + int64(stats.Requests)*rememberedWriteBytes
}
