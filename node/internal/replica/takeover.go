package replica

import (
	"context"
	"sync"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/group"
)

// Raft notices a missing leader only after a heartbeat timeout, and no timer of the shard fires meanwhile. Often the
// loss is known sooner: the leader's process refuses connections, or the leader says that it has resigned. Then the
// follower whose turn it is starts an election at once.

// takeOverTimeout bounds such a shortcut. After that the heartbeat timeouts have done the job.
const takeOverTimeout = 4 * group.TakeOverTurn

// newHeartbeats connects the heartbeats, which all groups share, to the peer port.
func (m *Manager) newHeartbeats() *group.Heartbeats {
	heartbeats := group.NewHeartbeats(group.HeartbeatConfig{
		Lease:     m.config.Group.LeaseTimeout,
		Monotonic: m.deps.Monotonic,
		MayLead:   m.deps.MayLead,
		Send: func(ctx context.Context, node string, heartbeat []byte) ([]byte, error) {
			return peerrpc.Heartbeat.CallGroup(ctx, m.deps.Peers, node, 0, heartbeat)
		},
	})
	peerrpc.Heartbeat.Handle(m.deps.Peers, func(_ context.Context, from peerrpc.Caller, heartbeat []byte) ([]byte, error) {
		return heartbeats.Answer(from.Node, heartbeat)
	})
	return heartbeats
}

// RunHeartbeats sends the heartbeats of all groups. It must run for as long as any replica does.
func (m *Manager) RunHeartbeats(ctx context.Context) error { return m.heartbeats.Run(ctx) }

// PeerGone takes over the groups that a node led. Call it only when the node's process is known to be gone: a timeout
// proves nothing.
func (m *Manager) PeerGone(node string) {
	if !m.deps.MayLead() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), takeOverTimeout)
	defer cancel()
	groups := []uint32{metadata.Group}
	for _, r := range m.All() {
		groups = append(groups, r.group)
	}
	var takeOvers sync.WaitGroup
	for _, id := range groups {
		if running := m.runningGroup(id); running != nil {
			takeOvers.Go(func() { running.PeerLost(ctx, node) })
		}
	}
	takeOvers.Wait()
}

// announceResignation tells the group's other replicas that this node no longer leads, though nobody else was elected.
func (s *supervisor) announceResignation() {
	for _, node := range stringset.Without(s.holders(), s.m.self) {
		s.m.deps.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), takeOverTimeout)
			defer cancel()
			// A node that is not told waits for its heartbeat timeout.
			_, _ = peerrpc.Resigned.CallGroup(ctx, s.m.deps.Peers, node, s.group, peerrpc.None{})
		})
	}
}

func (m *Manager) serveResigned(ctx context.Context, from peerrpc.Caller, _ peerrpc.None) (peerrpc.None, error) {
	if running := m.runningGroup(from.Group); running != nil && m.deps.MayLead() {
		running.PeerLost(ctx, from.Node)
	}
	return peerrpc.None{}, nil
}
