package node

import (
	"github.com/carillon-timers/carillon/node/internal/fence"
	"github.com/carillon-timers/carillon/node/internal/membership"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
)

func (n *Node) buildFence() {
	n.fence = fence.New(fence.Config{Node: n.config.ID, PinnedCluster: n.config.ClusterID}, fence.Deps{
		DataDir:      n.dataDir,
		Gossip:       n.gossip,
		State:        n.state,
		Connected:    n.mux.Hears,
		RunsAsMember: n.liveness.RunsAsMember,
		Monotonic:    n.mono,
		Logger:       n.log,
	})
}

func (n *Node) buildMembership() {
	n.membership = membership.New(membership.Config{
		Self:          n.self(),
		KnownLevel:    n.knownLevel,
		Join:          n.config.Join,
		PinnedCluster: n.config.ClusterID,
		Bootstrap: membership.BootstrapConfig{
			Expect:          n.config.BootstrapExpect,
			Wait:            n.config.BootstrapWait,
			Shards:          n.wantShards(),
			Replicas:        n.config.Copies,
			DefaultReplicas: ReplicasPerShard,
		},
	}, membership.Deps{
		DataDir:  n.dataDir,
		Metadata: n.metadata,
		Peers:    n.peers,
		Reports:  n.reports,
		Gossip:   n.gossip,
		Liveness: n.liveness,
		Replicas: n.replicas,
		Checks: membership.Checks{
			Bootstrap: n.fence.CheckBootstrap,
			Reachable: n.checkReach,
			Shards:    n.checkShards,
			NodeID:    validNodeID,
		},
		Monotonic: n.mono,
		Logger:    n.log,
	})
}

func (n *Node) buildMetadata() {
	n.reports = nodereport.New(nodereport.Deps{Peers: n.peers, Running: n.liveness.Running, Logger: n.log})
	n.metadata = metadata.New(metadata.Deps{
		Peers:         n.peers,
		MembersBelow:  n.liveness.MembersBelow,
		LevelHeld:     n.levelHeld,
		Spread:        n.reports.Spread,
		CheckWritable: n.fence.CheckMetadata,
	})
}

// state is the cluster's metadata, as far as this node has heard. Components that are built before its store get it
// through this method.
func (n *Node) state() *metadata.State { return n.metadata.State() }

// self is this node as it introduces itself to the others.
func (n *Node) self() metadata.Member {
	return metadata.Member{
		ID:            n.config.ID,
		Boot:          n.boot,
		Disk:          n.dataDir.Record().DiskUUID,
		Version:       n.config.Version,
		Addrs:         n.ports.Advertised(),
		Level:         n.offeredLevel(),
		FailureDomain: n.config.FailureDomain,
	}
}

// offeredLevel is the feature level to which this node lets the cluster rise by itself. A node that holds the level
// offers less than it knows. Leaders of any version then treat it like a node that has not been upgraded, also while it
// is down, and nothing is stored that an older version could not read.
func (n *Node) offeredLevel() uint32 {
	held := uint32(n.config.HoldFeatureLevel)
	if held == 0 || held < n.dataDir.Record().Level {
		return n.knownLevel
	}
	return min(held, n.knownLevel)
}

// logLevelHold says at the start what becomes of Config.HoldFeatureLevel.
func (n *Node) logLevelHold() {
	held, reached := uint32(n.config.HoldFeatureLevel), n.dataDir.Record().Level
	switch {
	case n.offeredLevel() < n.knownLevel:
		n.log.Info("holding the feature level until carillon cluster finalize", "level", held)
	case held != 0 && held < reached:
		n.log.Warn("ignoring --hold-feature-level, because the cluster is above it; remove the option",
			"held", held, "level", reached)
	}
}

// levelHeld reports whether a running member holds the feature level.
func (n *Node) levelHeld() bool { return len(membership.LevelHolders(n.state(), n.gossip.Peers())) > 0 }
