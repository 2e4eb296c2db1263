package shard

import (
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/raftfsm/farstore"
	"github.com/carillon-timers/carillon/shard/group"
)

// This file joins a replica to its node's mover, which moves far timers between memory and disk.

func (s *Shard) farOptions() raftfsm.FarOptions {
	if s.d.Mover == nil {
		return raftfsm.FarOptions{}
	}
	return raftfsm.FarOptions{
		Stores:     s.d.FarStores,
		Horizon:    s.d.Mover.Horizon().Milliseconds(),
		Failed:     s.failFar,
		WakeLoader: s.d.Mover.WakeLoader,
		Offer:      s.exec.Offer,
		IsShort:    func() bool { return s.d.Resources.CheckCapacity(raftfsm.LoadedTimers) != nil },
		HasRoom:    func(held int64) bool { return s.d.Mover.HasRoom(s.c.ID, held) },
	}
}

// hasTimersOnDisk takes no lock.
func (s *Shard) hasTimersOnDisk() bool { return s.member != nil && s.member.HasTimersOnDisk() }

// failFar stops a replica that cannot read its far timers. Its snapshots share the files of the store, so after damage
// it needs the snapshot of another replica.
func (s *Shard) failFar(err error) { s.Fail(s.asDamage(err)) }

// asDamage turns an error about a damaged store into the group's; any other stays as it is.
func (s *Shard) asDamage(err error) error {
	if !errors.Is(err, farstore.ErrDamaged) {
		return err
	}
	s.member.CountDamage()
	return &group.DamagedError{Path: s.c.Dir, Cause: err, Snapshots: true}
}

// leaveMover ends the moving of timers, and gives up the store.
func (s *Shard) leaveMover() {
	if s.member != nil {
		s.member.Leave()
		s.fsm.Close()
	}
}

// checkRead is called after a read of the table. One that has failed on the disk has not seen all timers.
func (s *Shard) checkRead() error {
	if err := s.fsm.Err(); err != nil {
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	return nil
}

// ReadSizes implements group.Reader.
func (m machine) ReadSizes(cmds []*raftfsm.Command) []int {
	if !m.s.hasTimersOnDisk() {
		return nil // most shards have none, and their calls need not wait for the table's lock
	}
	return m.s.fsm.ReadSizes(cmds)
}

// SpillsAreBehind reports whether spillable timers come into this node's memory faster than they go to its disk.
func (s *Shard) SpillsAreBehind() bool { return s.d.Mover != nil && s.d.Mover.IsBehind() }

// catchUpAge is how old an entry is at least that a replica applies because it catches up.
const catchUpAge = 2 * time.Second

// paceFollower lets a follower wait for the spills while it catches up, or while memory is short. It is called after each
// entry. The size of an entry does not tell what it adds: a nack has a few bytes, and may bring a large timer from disk.
func (s *Shard) paceFollower(clock int64, entryBytes int, tableBytes int64) {
	grown := int(tableBytes - s.tableBytes)
	s.tableBytes = tableBytes
	if s.member == nil || s.Epoch() != 0 {
		return
	}
	isShort := func(of raftfsm.Growth) bool { return s.d.Resources.CheckCapacity(of) != nil }
	switch isOld := s.d.Now().UnixMilli()-clock > catchUpAge.Milliseconds(); {
	case !isOld && !isShort(raftfsm.LoadedTimers):
	case s.Leader() == s.c.Node && !isShort(raftfsm.PassingTimers): // it is elected, and all timers of the shard wait for it
	default:
		s.member.CatchingUp(max(entryBytes, grown))
	}
}
