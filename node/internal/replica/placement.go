package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// askLatestEvery is the pause between two attempts to ask the metadata group's leader.
	askLatestEvery = 100 * time.Millisecond
	// firstTermsEvery is how often the leaders' terms are checked while the metadata does not change.
	firstTermsEvery = 500 * time.Millisecond
)

// followPlacement opens and deletes replicas as the committed metadata says. The replicas that were open here before
// are opened at once, because a shard's own Raft knows whether they still count.
func (m *Manager) followPlacement(ctx context.Context) error {
	for _, id := range m.deps.DataDir.Record().OpenedGroups() {
		if id != metadata.Group {
			m.add(int(id), nil)
		}
	}
	for {
		state, changed := m.deps.Metadata.Watch()
		if state.Formed() {
			if err := m.applyState(ctx, state); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// applyState brings the data directory and the replicas in line with one state of the metadata.
func (m *Manager) applyState(ctx context.Context, state *metadata.State) error {
	record := m.deps.DataDir.Record()
	member, isMember := state.Members[m.self]
	switch {
	case state.ClusterID != record.ClusterID:
		return fmt.Errorf("the metadata is that of cluster %s, but this node belongs to %s", state.ClusterID, record.ClusterID)
	case state.Removed[m.self] > record.DiskNumber:
		return metadata.ErrRemoved
	case member.DiskNumber < record.DiskNumber:
		return nil // the metadata group is replaying the time before this disk
	case isMember && member.Disk != record.DiskUUID:
		return datadir.DiskChangedError(m.self, member.Disk, record.DiskUUID)
	}
	if err := m.retireFormerDisks(state, record); err != nil {
		return err
	}
	if err := m.deps.BeforePlacing(state); err != nil {
		return err
	}
	if err := m.deps.DataDir.SaveMembers(state); err != nil {
		return err
	}
	if err := m.place(ctx, state); err != nil {
		return err
	}
	m.deps.AfterPlacing(state)
	return m.recovery.Finish(state)
}

// retireFormerDisks makes this node ignore the disks that other nodes have lost, and those of removed nodes.
func (m *Manager) retireFormerDisks(state *metadata.State, record *datadir.Record) error {
	current := map[string]uint64{}
	maps.Copy(current, state.Removed)
	for node, member := range state.Members {
		current[node] = member.DiskNumber
	}
	for node, number := range current {
		if node == m.self || number <= record.Disks[node] {
			continue
		}
		if err := m.guard.RetireDisksBefore(node, number); err != nil {
			return err
		}
	}
	return nil
}

// place opens the replicas that a state gives to this node, and deletes those that it has moved away.
func (m *Manager) place(ctx context.Context, state *metadata.State) error {
	record := m.deps.DataDir.Record()
	// After a start the metadata group replays its history. An old state would delete a replica that has come since.
	if state.Version < record.MapVersion {
		return nil
	}
	// An older copy of a data directory sees the founding of a shard again, and must not take part in it twice.
	placedHere := state.ShardsOf(m.self)
	wouldFound := func(id int) bool { return record.Replicas[id] == "" && state.Moves[id].Founding }
	if slices.ContainsFunc(placedHere, wouldFound) && !m.isLatest(ctx, state) {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(record.Replicas)) {
		movedAway := state.Moves[id].Founded && !slices.Contains(placedHere, id)
		if movedAway || record.Replicas[id] == datadir.PhaseDropped {
			if err := m.delete(ctx, id, state.Version); err != nil {
				return fmt.Errorf("delete the replica of shard %d: %w", id, err)
			}
		}
	}
	if err := m.deps.DataDir.PrepareShards(state); err != nil {
		return err
	}
	for _, id := range placedHere {
		m.add(id, state.Founders(id))
	}
	return nil
}

// isLatest waits until it knows whether a state is the latest one.
func (m *Manager) isLatest(ctx context.Context, state *metadata.State) bool {
	for ctx.Err() == nil && m.state().Version == state.Version {
		if latest, err := m.deps.Metadata.Latest(ctx); err == nil {
			return latest.Version == state.Version
		}
		loop.Sleep(ctx, askLatestEvery)
	}
	return false
}

// delete closes a replica and deletes its files.
func (m *Manager) delete(ctx context.Context, id int, version uint64) error {
	if err := m.remove(ctx, id); err != nil {
		return err
	}
	m.guard.Forget(uint32(id))
	if err := m.deps.DataDir.DeleteShard(id, version); err != nil {
		return err
	}
	m.log.Info("replica moved away; files deleted", "shard", id)
	return nil
}

// serveReconfigure takes one step of a move, in a group that this node leads.
func (m *Manager) serveReconfigure(ctx context.Context, from peerrpc.Caller, step *logv1.Step) (peerrpc.None, error) {
	running := m.runningGroup(from.Group)
	switch {
	case running == nil:
		return peerrpc.None{}, shard.ErrUnavailable
	case step.HandOver:
		return peerrpc.None{}, running.Transfer(ctx, step.Node)
	default:
		return peerrpc.None{}, running.Reconfigure(ctx, step.Index, group.Change(step.Change), step.Node)
	}
}

// errBelowFirstTerm stops a replica so that it is reopened at once, in a higher term.
var errBelowFirstTerm = errors.New("its group goes on in a later term")

// enforceFirstTerms reopens the replicas that lead below their shard's first term. Delivery tokens contain the term, and
// must keep growing after a restore or a split. A term can be raised only while Raft does not run.
func (m *Manager) enforceFirstTerms(ctx context.Context) {
	for ctx.Err() == nil {
		state, changed := m.deps.Metadata.Watch()
		for id, firstTerm := range state.FirstTerms {
			open := m.Shard(id)
			if open == nil {
				continue
			}
			if epoch := open.Epoch(); epoch != 0 && epoch < firstTerm {
				open.Fail(errBelowFirstTerm)
			}
		}
		loop.Wait(ctx, firstTermsEvery, changed)
	}
}
