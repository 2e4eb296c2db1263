package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
)

// watchTargetEvery is how often a leadership transfer looks whether its target is still there.
const watchTargetEvery = 20 * time.Millisecond

// TransferLeaderships gives away all leaderships of this node, within Config.TransferTimeout. successor names the node
// for each shard, or "" if there is none. A transfer is abandoned if its target goes away.
func (m *Manager) TransferLeaderships(ctx context.Context, successor func(state *metadata.State, shard int) string) {
	ctx, cancel := context.WithTimeout(ctx, m.config.TransferTimeout)
	defer cancel()
	state := m.state()
	var transfers sync.WaitGroup
	for id, open := range m.OpenShards() {
		if !open.Status().Leading {
			continue
		}
		target := successor(state, id)
		if target == "" {
			continue
		}
		transfer, endTransfer := context.WithCancel(ctx)
		transfers.Go(func() {
			defer endTransfer()
			if err := open.Transfer(transfer, target); err != nil {
				m.log.Info("failed to transfer leadership", "shard", id, "to", target, "error", err)
			}
		})
		transfers.Go(func() {
			defer endTransfer()
			for transfer.Err() == nil && m.deps.Liveness.Alive(target) {
				loop.Sleep(transfer, watchTargetEvery)
			}
		})
	}
	m.transferMetadataLeadership(ctx)
	transfers.Wait()
}

func (m *Manager) transferMetadataLeadership(ctx context.Context) {
	metadataReplica := m.deps.Metadata.Replica()
	stays := func(node string) bool { return node != m.self && m.deps.Liveness.Alive(node) }
	if metadataReplica == nil || !slices.ContainsFunc(m.state().MemberIDs(), stays) {
		return
	}
	// A follower refuses, which is not worth a log line.
	if err := metadataReplica.Transfer(ctx, ""); err != nil && metadataReplica.Epoch() != 0 {
		m.metadata.log.Info("failed to transfer leadership", "error", err)
	}
}
