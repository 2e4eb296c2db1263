package datadir

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/disk"
)

// PrepareReplicas makes the directories of Raft groups and records the new ones, all in one write.
func (d *Dir) PrepareReplicas(groups ...uint32) error {
	for _, group := range groups {
		if err := disk.MkdirAll(d.fsys, d.GroupDir(group), dirMode); err != nil {
			return err
		}
	}
	return d.update(func(next *Record) {
		for _, group := range groups {
			if next.phase(group) != "" {
				continue
			}
			if next.DiskNumber > 0 {
				next.markLost(group) // the disk before this one may have had it
			}
			next.setPhase(group, PhaseOpening)
		}
	})
}

// PrepareShards is PrepareReplicas for the shards that a state places on this node. It first records the state's
// version if a replica is new or on its way here, so that a replay of older states cannot delete that replica.
func (d *Dir) PrepareShards(state *metadata.State) error {
	self := d.Record().NodeID
	var groups []uint32
	err := d.update(func(next *Record) {
		for _, shard := range state.ShardsOf(self) {
			groups = append(groups, uint32(shard))
			move := state.Moves[shard]
			if slices.Contains(move.Joining, self) {
				next.MapVersion = state.Version
			}
			if next.Replicas[shard] != "" || !move.Founded && !move.Founding {
				continue
			}
			if move.Founded {
				next.markLost(uint32(shard)) // this node may have had a replica before, and voted with it
			}
			next.Replicas[shard] = PhaseOpening
			next.MapVersion = state.Version
		}
	})
	if err != nil {
		return err
	}
	return d.PrepareReplicas(groups...)
}

// MarkOpened records that a replica is fully open, and may vote from now on. Many replicas open at once, so one write
// also records those whose callers are waiting for their turn.
func (d *Dir) MarkOpened(group uint32) error {
	d.opened.Store(group, nil)
	return d.update(func(next *Record) {
		for group := range d.opened.Range {
			next.setPhase(group.(uint32), PhaseOpened)
		}
	})
}

// WasOpened reports whether a group's replica has ever been fully opened.
func (d *Dir) WasOpened(group uint32) bool { return d.Record().phase(group) == PhaseOpened }

// DeleteShard deletes the files of a closed replica, which the given version of the metadata has moved away. After a
// crash the replica is in PhaseDropped, and the call has to be repeated.
func (d *Dir) DeleteShard(shard int, version uint64) error {
	group := uint32(shard)
	d.opened.Delete(group)
	err := d.update(func(next *Record) {
		next.Replicas[shard] = PhaseDropped
		next.MapVersion = version
	})
	if err != nil {
		return err
	}
	if d.segments != nil {
		if err := d.segments.Group(group).Forget(); err != nil {
			return err
		}
	}
	path := d.GroupDir(group)
	if err := errors.Join(disk.RemoveAll(d.fsys, path), d.fsys.SyncDir(filepath.Dir(path)), d.MarkCurrent(group)); err != nil {
		return err
	}
	return d.update(func(next *Record) { delete(next.Replicas, shard) })
}

// IsPossiblyStale reports whether a group's replica may have forgotten votes or log entries.
func (d *Dir) IsPossiblyStale(group uint32) bool {
	return slices.Contains(d.Record().PossiblyStale, GroupDirName(group))
}

// IsLost reports whether a group's replica has lost everything, and has not caught up yet.
func (d *Dir) IsLost(group uint32) bool { return slices.Contains(d.Record().Lost, GroupDirName(group)) }

// MarkPossiblyStale records that a group's replica may have forgotten votes or log entries.
func (d *Dir) MarkPossiblyStale(group uint32) error {
	return d.update(func(next *Record) { next.markPossiblyStale(group) })
}

// MarkCurrent records that the replicas of these groups are neither stale nor lost.
func (d *Dir) MarkCurrent(groups ...uint32) error {
	return d.update(func(next *Record) {
		for _, group := range groups {
			isGroup := func(name string) bool { return name == GroupDirName(group) }
			next.PossiblyStale = slices.DeleteFunc(next.PossiblyStale, isGroup)
			next.Lost = slices.DeleteFunc(next.Lost, isGroup)
		}
	})
}

// DiscardLog marks a closed replica as lost, and empties its damaged log. A bolt file is kept as raft.db.damaged.
func (d *Dir) DiscardLog(group uint32) error {
	if err := d.update(func(next *Record) { next.markLost(group) }); err != nil {
		return err
	}
	if d.Record().LogStoreOf(group) == LogStoreSegment {
		return d.segments.Group(group).Forget()
	}
	file := d.LogFile(group)
	return disk.Rename(d.fsys, file, file+".damaged")
}
