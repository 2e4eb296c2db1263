package membership

import (
	"context"
	"errors"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

const (
	// reconcileEvery is how often the leader compares the members with gossip, besides when gossip changes.
	reconcileEvery = 500 * time.Millisecond
	// leaseEvery is how often a leader without a lease looks again. A first start waits for this.
	leaseEvery = 10 * time.Millisecond
)

// lead reconciles whenever this node leads the metadata group.
func (m *Manager) lead(ctx context.Context) error {
	gossipChanged := loop.NewSignal()
	m.deps.Gossip.OnChange(gossipChanged)
	m.deps.Metadata.RunAsLeader(ctx, func(ctx context.Context, leader *metadata.Replica) {
		logged := "" // each failure is logged once
		for ctx.Err() == nil {
			if !leader.Holds() {
				loop.Sleep(ctx, leaseEvery)
				continue
			}
			switch err := m.reconcile(ctx, leader); {
			case err == nil:
				logged = ""
			case err.Error() != logged && ctx.Err() == nil:
				logged = err.Error()
				m.deps.Logger.Warn("failed to reconcile membership", "error", err)
			}
			pause := reconcileEvery
			if !m.deps.Metadata.State().Formed() {
				pause = retryEvery
			}
			loop.Wait(ctx, pause, gossipChanged)
		}
	})
	return nil
}

// reconcile creates the cluster if it does not exist. Otherwise it brings the members and the feature level up to date.
func (m *Manager) reconcile(ctx context.Context, leader *metadata.Replica) error {
	state := m.deps.Metadata.State()
	if !state.Formed() {
		return m.createCluster(ctx, leader)
	}
	return errors.Join(m.updateMembers(ctx, leader, state), m.raiseLevel(ctx, leader))
}

// updateMembers records the addresses, versions and failure domains with which members have restarted.
func (m *Manager) updateMembers(ctx context.Context, leader *metadata.Replica, state *metadata.State) error {
	var errs []error
	for id, process := range m.deps.Gossip.Peers() {
		recorded, known := state.Members[id]
		inOtherCluster := process.Cluster != "" && process.Cluster != state.ClusterID
		if !known || recorded.Disk != process.Disk || inOtherCluster {
			continue // only admission makes a member
		}
		if process.KnownLevel() < state.Level {
			errs = append(errs, tooOldError(process.Member, state.Level))
			continue
		}
		current := process.StoredAt(state.Level)
		current.Level = max(current.Level, state.Level) // a finalized upgrade overrides the node's hold
		current.Voter = recorded.Voter
		current.DiskNumber = recorded.DiskNumber
		if current != recorded {
			errs = append(errs, leader.PutMember(ctx, current))
		}
	}
	return errors.Join(errs...)
}
