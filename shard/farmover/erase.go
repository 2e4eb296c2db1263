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
		_, err = m.table.Spill(ctx, raftfsm.SpillLimits{}, progress{Pacer: pacer, log: m.log})
	})
	return err
}

// serialTable is a Table whose spills wait for each other, since those of FlushTombstones come from another goroutine.
type serialTable struct {
	Table
	// spilling is full during a spill.
	spilling chan struct{}
}

func newSerialTable(table Table) serialTable {
	return serialTable{Table: table, spilling: make(chan struct{}, 1)}
}

func (t serialTable) Spill(ctx context.Context, limits raftfsm.SpillLimits, progress raftfsm.Progress) (int, error) {
	select {
	case t.spilling <- struct{}{}:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	defer func() { <-t.spilling }()
	return t.Table.Spill(ctx, limits, progress)
}
