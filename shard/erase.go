package shard

import (
	"context"

	"github.com/carillon-timers/carillon/raftfsm"
)

// This file is the shard's part of an erasure, which group.Group.Erase runs.

// HasCommands implements group.Erasable.
func (machine) HasCommands(data []byte) bool { return raftfsm.HasCommands(data) }

// EraseFiles implements group.Erasable for the store of far timers.
func (m machine) EraseFiles(ctx context.Context) error {
	if m.s.member == nil {
		return nil
	}
	if err := m.s.member.FlushTombstones(ctx); err != nil {
		return err
	}
	return m.s.fsm.CompactStore(ctx)
}

// keepsExpired reports whether the table has long had something that only an entry drops, such as an undo copy with
// the payload of a cancelled timer.
func (s *Shard) keepsExpired() bool {
	return s.c.EraseWithin > 0 && s.fsm.HasExpired(s.d.Now().Add(-s.c.PadAge()).UnixMilli())
}
