package farmover

import (
	"context"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// FlushTombstones deletes from the store all that tombstones hide, however little that is. It moves no timers.
func (m *Member) FlushTombstones(ctx context.Context) error {
	if m.table.FarStats().Tombstones == 0 {
		return nil
	}
	err := context.Canceled // unless the replica is present
	m.whilePresent(ctx, func(ctx context.Context) {
		pacer := pace.New(ctx, pace.Config{IsBehind: m.mover.spillsAreBehind})
		err = m.alone(ctx, func() error {
			_, err := m.table.Spill(ctx, raftfsm.SpillLimits{}, progress{Pacer: pacer, log: m.log})
			return err
		})
	})
	return err
}
