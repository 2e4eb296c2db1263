package replica

import (
	"context"
	"errors"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/shard/group"
)

func (m *Manager) newMetadataSupervisor() *supervisor {
	name := datadir.GroupName(metadata.Group)
	return &supervisor{
		m:       m,
		group:   metadata.Group,
		name:    name,
		log:     m.log.With("group", name),
		holders: func() []string { return m.state().MemberIDs() },
	}
}

// JoinMetadataGroup has this node's replica of the metadata group opened and kept open. The node that creates the
// cluster passes the first members, and every other node nil. It may be called once.
func (m *Manager) JoinMetadataGroup(founders []string) error {
	if err := m.deps.DataDir.PrepareReplicas(metadata.Group); err != nil {
		return err
	}
	m.metadataFounders <- founders
	return nil
}

// RunMetadata supervises the replica of the metadata group, from JoinMetadataGroup on. If its log is damaged beyond
// repair, the error stops the node, which could otherwise vote twice in one term.
func (m *Manager) RunMetadata(ctx context.Context) error {
	var founders []string
	select {
	case founders = <-m.metadataFounders:
	case <-ctx.Done():
		return nil
	}
	var damagedLog error
	err := m.metadata.supervise(ctx, func(ctx context.Context) error {
		damagedLog = nil // it was repaired, or this would not run again
		err := m.runMetadataOnce(ctx, founders)
		if isDamagedLog(err) {
			damagedLog = err
		}
		return err
	})
	return errors.Join(damagedLog, err)
}

func (m *Manager) runMetadataOnce(ctx context.Context, founders []string) error {
	if err := m.deps.DataDir.ForgetOldMetadataLog(); err != nil {
		m.log.Warn("failed to remove the metadata group's old log", "error", err)
	}
	return m.metadata.run(ctx, opening{
		firstServers: firstServers(founders, m.config.MetadataVoters),
		open: func(config group.Config, deps group.Deps) (raftGroup, error) {
			deps.Logger = m.metadata.log
			return m.deps.Metadata.Open(config, deps)
		},
	})
}

// MetadataFailure says why the replica of the metadata group stays closed. It is "" unless that has failed.
func (m *Manager) MetadataFailure() string { return m.metadata.failure.get() }

// MetadataClosedReason says why the replica of the metadata group is not open. It is just nodereport.NotOpen if the
// replica has neither stopped nor waits for anything.
func (m *Manager) MetadataClosedReason() string { return m.metadata.closedReason() }
