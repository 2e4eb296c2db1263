package membership

import (
	"context"
	"errors"
	"fmt"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

// applicant is a node that asks to be admitted.
type applicant struct {
	// Member is the record that the node would have.
	metadata.Member
	// previous is the record that its ID has now, if any.
	previous metadata.Member
	// replacesDisk is true if the ID is a member's, and the disk is not.
	replacesDisk bool
}

// serveRegister admits the caller. An error with peerrpc.ErrRefused ends the caller; after any other it asks again.
func (m *Manager) serveRegister(
	ctx context.Context, from peerrpc.Caller, asked *logv1.DirectoryMember,
) (*logv1.Registered, error) {
	node := metadata.MemberFromProto(asked)
	admitted, err := m.admit(ctx, node)
	if err != nil {
		m.deps.Logger.Debug("node not admitted", "node", node.ID, "from", from.Node, "error", err)
	}
	if errors.Is(err, metadata.ErrDiskChanged) {
		err = peerrpc.Refuse(err)
	}
	return admitted, err
}

// admit makes a node a member, and a non-voter of the metadata group. Only the leader can. Any other member refuses what
// can never be admitted, and otherwise names the leader.
func (m *Manager) admit(ctx context.Context, node metadata.Member) (*logv1.Registered, error) {
	if err := m.deps.Checks.NodeID(node.ID); err != nil {
		return nil, fmt.Errorf("%w: %w", peerrpc.ErrRefused, err)
	}
	replica := m.deps.Metadata.Replica()
	if replica == nil {
		return nil, shard.ErrUnavailable
	}
	state := m.deps.Metadata.State()
	a, err := newApplicant(state, node)
	if err != nil {
		return nil, err
	}
	leader := replica.Leader()
	if leader == "" && a.replacesDisk {
		return nil, fmt.Errorf("%s is known with another disk; it is admitted when a majority without it has elected a "+
			"leader of the metadata group. If most members have lost their data for good, see carillon recover --help", a.ID)
	}
	if !replica.Holds() {
		return nil, &shard.NotLeaderError{Leader: leader}
	}
	if err := m.checkAsLeader(state, a); err != nil {
		return nil, err
	}
	if a.replacesDisk {
		m.deps.Logger.Warn("a node has lost its disk; admitting it with the new one",
			"node", a.ID,
			"disk", a.Disk,
			"lost", a.previous.Disk)
	}
	if err := replica.PutMember(ctx, a.Member); err != nil {
		return nil, err
	}
	if err := replica.AddNonvoter(ctx, a.ID); err != nil {
		return nil, err
	}
	m.deps.Logger.Info("node admitted", "node", a.ID, "peer", a.Peer)
	return &logv1.Registered{
		ClusterId:  state.ClusterID,
		Shards:     uint32(state.Shards),
		Level:      state.Level,
		DiskNumber: a.DiskNumber,
	}, nil
}

// newApplicant completes a node's record from the state, and refuses a node that this cluster can never admit. What the
// node says about its own vote and disk number does not count.
func newApplicant(state *metadata.State, node metadata.Member) (applicant, error) {
	previous, known := state.Members[node.ID]
	a := applicant{Member: node, previous: previous, replacesDisk: known && previous.Disk != node.Disk}
	if a.replacesDisk && state.Level == 0 { // older versions do not know how to replace a disk
		return applicant{}, datadir.DiskChangedError(node.ID, previous.Disk, node.Disk)
	}
	if node.Level < state.Level {
		return applicant{}, fmt.Errorf("%w: %w", peerrpc.ErrRefused, tooOldError(node, state.Level))
	}
	if known {
		a.Voter = previous.Voter
		a.DiskNumber = previous.NextDiskNumber(node.Disk)
	} else {
		a.Voter = false
		a.DiskNumber = state.Removed[node.ID]
	}
	return a, nil
}

func (m *Manager) checkAsLeader(state *metadata.State, a applicant) error {
	if err := m.checkAddresses(a.Member); err != nil {
		return err
	}
	switch {
	case !state.Formed():
		return metadata.ErrUnformed
	case m.deps.Replicas.RecoveryPending(state) || state.Departures[a.ID] == metadata.Removing:
		return errors.New("nodes that are lost are being removed first")
	case a.replacesDisk:
		return m.checkReplacement(a.previous, a.Member)
	default:
		return nil
	}
}

// checkAddresses refuses a node that advertises the address of another running node: nobody could reach that member.
func (m *Manager) checkAddresses(node metadata.Member) error {
	taken := func(kind, addr, owner string) error {
		return fmt.Errorf("%w: its %s address %s is that of %s: give each node an address of its own",
			peerrpc.ErrRefused, kind, addr, owner)
	}
	for _, other := range m.deps.Gossip.Peers() {
		switch {
		case other.ID == node.ID:
		case node.Client != "" && node.Client == other.Client:
			return taken("client", node.Client, other.ID)
		case node.Peer != "" && node.Peer == other.Peer:
			return taken("peer", node.Peer, other.ID)
		}
	}
	return nil
}
