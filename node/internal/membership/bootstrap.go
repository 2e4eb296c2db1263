package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/ring"
)

// propose starts a cluster if this node has the lowest ID of exactly as many nodes as are expected, and all agree.
func (j *joiner) propose(ctx context.Context, peers map[string]gossip.Peer) error {
	want := j.config.Bootstrap
	var founders, disagreements []string
	level := j.self.Level
	for _, id := range stringset.Keys(peers) {
		p := peers[id]
		if p.Expect == 0 {
			continue
		}
		founders = append(founders, id)
		level = min(level, p.Level)
		if p.Expect != want.Expect || p.Shards != want.Shards {
			disagreements = append(disagreements, fmt.Sprintf("%s expects %d nodes and %d shards", id, p.Expect, p.Shards))
		}
	}
	switch {
	case len(disagreements) > 0:
		return j.wait("cannot create the cluster: "+strings.Join(disagreements, ", "),
			"expect", want.Expect,
			"shards", want.Shards)
	case len(founders) != want.Expect:
		return j.wait("waiting for the nodes that create the cluster", "expect", want.Expect, "seen", founders)
	case founders[0] != j.self.ID:
		return j.wait("waiting for "+founders[0]+" to create the cluster", "nodes", founders)
	}
	replicas := want.Replicas
	if replicas == 0 {
		replicas = want.DefaultReplicas
	}
	cluster := datadir.Cluster{
		ID:        datadir.NewUUID(),
		Shards:    want.Shards,
		Level:     level,
		Bootstrap: &datadir.Bootstrap{Proposer: j.self.ID, Nodes: founders, Replicas: replicas, Level: level},
	}
	err := j.deps.DataDir.JoinCluster(cluster)
	if errors.Is(err, datadir.ErrOtherCluster) {
		return errWait // this node has just given its promise to another proposer
	}
	if err != nil {
		return err
	}
	j.deps.Logger.Info("bootstrapping cluster", "cluster", cluster.ID, "nodes", founders, "shards", cluster.Shards)
	return j.bootstrap(ctx)
}

// bootstrap gives the metadata group its first configuration, but only when every founder has its promise on disk. It can
// therefore be repeated after a crash.
func (j *joiner) bootstrap(ctx context.Context) error {
	stored := j.deps.DataDir.Record()
	if _, err := j.collectPromises(ctx, stored); err != nil {
		return j.wait("waiting for the nodes that create the cluster to agree: "+err.Error(), "cluster", stored.ClusterID)
	}
	return j.deps.Replicas.JoinMetadataGroup(stored.Bootstrap.Nodes)
}

// collectPromises asks every founder to bind itself to the cluster, and returns the founders as members.
func (m *Manager) collectPromises(ctx context.Context, stored *datadir.Record) ([]metadata.Member, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	proposal := &logv1.Pledge{
		ClusterId: stored.ClusterID,
		Proposer:  stored.Bootstrap.Proposer,
		Nodes:     stored.Bootstrap.Nodes,
		Shards:    uint32(stored.Shards),
		Replicas:  uint32(stored.Bootstrap.Replicas),
		Level:     stored.Bootstrap.Level,
	}
	promised, errs := loop.All(proposal.Nodes, func(node string) (metadata.Member, error) {
		return m.askPromise(ctx, node, proposal)
	})
	var founders []metadata.Member
	var refusals []error
	for i, node := range proposal.Nodes {
		founder := promised[node]
		founder.Voter = i < metadata.MaxVoters
		founders = append(founders, founder)
		refusals = append(refusals, errs[node])
	}
	return founders, errors.Join(refusals...)
}

func (m *Manager) askPromise(ctx context.Context, node string, proposal *logv1.Pledge) (metadata.Member, error) {
	if node == m.self.ID {
		return m.self, nil
	}
	promise, err := callByAddress(ctx, m, node, peerrpc.Bootstrap, proposal)
	if err != nil {
		return metadata.Member{}, fmt.Errorf("%s: %w", node, err)
	}
	var founder metadata.Member
	if promise.Member != nil {
		founder = metadata.MemberFromProto(promise.Member)
	}
	if founder.ID != node {
		return metadata.Member{}, fmt.Errorf("%s: the answer is from %q", node, founder.ID)
	}
	if founder.Level < proposal.Level {
		return metadata.Member{}, tooOldError(founder, proposal.Level)
	}
	return founder, nil
}

// serveBootstrap gives this node's promise. It is on disk before the answer leaves, and no second cluster ever gets one.
func (m *Manager) serveBootstrap(_ context.Context, from peerrpc.Caller, proposal *logv1.Pledge) (*logv1.PledgeGiven, error) {
	if err := m.promise(proposal); err != nil {
		m.deps.Logger.Warn("bootstrap proposal refused", "from", from.Node, "cluster", proposal.ClusterId, "error", err)
		if errors.Is(err, datadir.ErrOtherCluster) {
			err = peerrpc.Refuse(err)
		}
		return nil, err
	}
	m.wakeJoiner.Notify()
	return &logv1.PledgeGiven{Member: m.self.Proto()}, nil
}

func (m *Manager) promise(proposal *logv1.Pledge) error {
	if err := m.checkProposal(proposal); err != nil {
		return err
	}
	return m.deps.DataDir.JoinCluster(datadir.Cluster{
		ID:     proposal.ClusterId,
		Shards: int(proposal.Shards),
		Level:  proposal.Level,
		Bootstrap: &datadir.Bootstrap{
			Proposer: proposal.Proposer,
			Nodes:    proposal.Nodes,
			Replicas: int(proposal.Replicas),
			Level:    proposal.Level,
		},
	})
}

func (m *Manager) checkProposal(p *logv1.Pledge) error {
	own, want, id := m.deps.DataDir.ClusterID(), m.config.Bootstrap, m.self.ID
	wellFormed := p.ClusterId != "" &&
		p.Shards >= 1 && p.Shards <= metadata.MaxShards &&
		slices.Contains(p.Nodes, id) &&
		slices.Contains(p.Nodes, p.Proposer)
	switch {
	case own != "" && own == p.ClusterId:
		return nil // asked again
	case !wellFormed:
		return errors.New("malformed bootstrap proposal")
	case want.Expect != len(p.Nodes):
		return fmt.Errorf("%s expects %d nodes, not %d", id, want.Expect, len(p.Nodes))
	case want.Replicas != 0 && want.Replicas != int(p.Replicas):
		return fmt.Errorf("%s expects %d replicas (--copies), not %d", id, want.Replicas, p.Replicas)
	case want.Shards != int(p.Shards):
		return fmt.Errorf("%s expects %d shards, not %d", id, want.Shards, p.Shards)
	default:
		return m.deps.Checks.Bootstrap(p.ClusterId)
	}
}

// createCluster commits the first state. The leader need not be the proposer, so it asks for the promises again, which
// also tell it the founders' disks and addresses.
func (m *Manager) createCluster(ctx context.Context, leader *metadata.Replica) error {
	stored := m.deps.DataDir.Record()
	if stored.Bootstrap == nil {
		return metadata.ErrUnformed
	}
	founders, err := m.collectPromises(ctx, stored)
	if err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	placement, err := ring.Place(stored.Bootstrap.Nodes, stored.Shards, stored.Bootstrap.Replicas)
	if err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	first := &logv1.CreateCluster{
		ClusterId: stored.ClusterID,
		Shards:    uint32(stored.Shards),
		Replicas:  uint32(stored.Bootstrap.Replicas),
		Level:     m.self.Level,
	}
	for _, founder := range founders {
		first.Level = min(first.Level, founder.Level)
	}
	hosts := ring.Hosts{Nodes: stored.Bootstrap.Nodes, Domains: ring.Domains{}}
	for _, founder := range founders {
		member := founder.StoredAt(first.Level)
		first.Members = append(first.Members, member.Proto())
		hosts.Domains[member.ID] = member.FailureDomain
	}
	for _, nodes := range ring.Replan(placement, hosts, stored.Bootstrap.Replicas) {
		first.Placement = append(first.Placement, &logv1.ShardReplicas{Nodes: nodes})
	}
	err = leader.Create(ctx, first)
	if errors.Is(err, metadata.ErrFormed) {
		return nil
	}
	return err
}
