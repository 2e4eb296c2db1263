package node

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/node/internal/fdlimit"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/replica"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
	"github.com/carillon-timers/carillon/shard/group"
)

// openDataDir locks the data directory, checks it against the config, and opens the store of the Raft logs.
func (n *Node) openDataDir() error {
	var err error
	n.dataDir, err = datadir.Open(cmp.Or(n.deps.Disk, disk.OS), n.config.Dir, n.config.ID)
	if err != nil {
		return err
	}
	if err := n.checkClusterID(); err != nil {
		return err
	}
	if err := n.loadTestClocks(); err != nil {
		return err
	}
	err = n.dataDir.SetClusterName(n.config.Cluster)
	if otherName, ok := errors.AsType[*datadir.ClusterNameError](err); ok {
		return invalid("Cluster", strconv.Quote(n.config.Cluster), otherName.Error())
	}
	if err != nil {
		return err
	}
	logConfig := datadir.LogConfig{Store: n.config.LogStore}
	if simulated := n.deps.Simulation; simulated != nil {
		logConfig.SegmentBytes = int(simulated.SegmentBytes)
	}
	if err := n.dataDir.OpenLog(logConfig, n.log); err != nil {
		return err
	}
	if stored := n.dataDir.Record(); stored.ClusterID != "" {
		return n.checkShards(stored.Shards)
	}
	return nil
}

func (n *Node) buildFarTimers() {
	n.farTimers = fartimers.New(fartimers.Config{
		Mover:       n.config.moverConfig(),
		MemoryLimit: n.resources.Memory().Limit.Bytes,
		OpenFiles:   fdlimit.ForFarStores(fdlimit.Limit()),
	}, fartimers.Deps{
		Shards:    n.shardStatuses,
		Memory:    func() memory.Level { return n.resources.Memory().Level },
		Disk:      n.dataDir.FS(),
		Now:       n.now,
		Monotonic: n.mono,
		Logger:    n.log,
	})
}

func (n *Node) buildReplicas() {
	groups := group.DefaultConfig()
	groups.HeartbeatTimeout = n.config.HeartbeatTimeout
	groups.ElectionTimeout = n.config.ElectionTimeout
	groups.LeaseTimeout = n.config.LeaseTimeout
	groups.ApplyTimeout = max(groups.ApplyTimeout, groups.ElectionTimeout) // a shard refuses to open with less
	groups.StopTimeout = n.config.StopTimeout / drainParts
	if n.followerDelay != 0 {
		groups.CommitTimeout = n.followerDelay
	}
	if n.config.AppendEntries != 0 {
		groups.MaxAppendEntries = n.config.AppendEntries
	}
	if simulated := n.deps.Simulation; simulated != nil {
		groups.TrailingBytes = cmp.Or(simulated.TrailingBytes, groups.TrailingBytes)
	}
	config := replica.Config{
		Group:           groups,
		MetadataVoters:  MaxDirectoryVoters,
		TransferTimeout: n.config.StopTimeout / transferParts,
	}
	n.replicas = replica.New(config, replica.Deps{
		DataDir:      n.dataDir,
		Metadata:     n.metadata,
		Peers:        n.peers,
		Reports:      n.reports,
		Network:      n.mux,
		Liveness:     n.liveness,
		Gossip:       n.gossip,
		SetUpShard:   n.setUpShard,
		ReleaseShard: n.releaseShard,
		MayLead:      func() bool { return !n.stopping.Load() && n.clock.Healthy() },
		BeforePlacing: func(state *metadata.State) error {
			if err := n.checkShards(state.Shards); err != nil {
				return err
			}
			return n.limits.RememberRules(state)
		},
		AfterPlacing: func(state *metadata.State) { n.membership.AnnounceCluster(state.ClusterID) },
		Go:           n.goroutines.Go,
		Now:          n.now,
		Monotonic:    n.mono,
		Logger:       n.log,
	})
}

// setUpShard connects a shard that is being opened to the node's other components.
func (n *Node) setUpShard(common group.Config) (replica.ShardSetup, error) {
	id := int(common.ID)
	config := shard.DefaultConfig()
	config.Config = common
	config.Boot = n.boot
	config.EraseWithin = n.config.eraseWithin()
	config.ClocksApart = 2 * n.config.ClockGuard // one clock may be ahead of the median, and another behind it
	config.SnapshotEntries = uint64(n.config.SnapshotEntries)
	config.ReadAheadBytes = n.resources.ReadAheadBytes(cmp.Or(n.clusterView().Layout().Count, DefaultShards))
	if n.config.MaxPending != 0 {
		config.MaxPending = n.config.MaxPending
	}
	setup := replica.ShardSetup{
		Config: config,
		Deps: shard.Deps{
			Loop:            n.loops[id%len(n.loops)],
			Deliverer:       n.dispatcher,
			Delivered:       n.router.TimerDelivered,
			Zones:           n.zones,
			Level:           n.clusterView().Level,
			Skips:           &n.skips,
			Notices:         &n.notices,
			Limiter:         n.limits,
			Meter:           &n.meter,
			Calendar:        n.calendars.Days,
			CalendarsLoaded: n.recurring.CalendarsLoaded,
			AdmitRuns:       n.recurring.AdmitRuns,
			TestClock:       n.testClock(),
			Resources:       n.resources.ForShard(id),
		},
		Closed: func() { n.dispatcher.Forget(uint32(id)) },
	}
	err := n.farTimers.Connect(config, &setup.Deps)
	return setup, err
}

// releaseShard frees the files of a shard that has moved away, or whose node stops. Neither may wait for a backup.
func (n *Node) releaseShard(id int) {
	n.backups.ReleaseShard(id)
	n.farTimers.Release(id)
}

// checkClusterID refuses a data directory that belongs to another cluster than the pinned one.
func (n *Node) checkClusterID() error {
	pinned, stored := n.config.ClusterID, n.dataDir.ClusterID()
	if pinned == "" || stored == "" || stored == pinned {
		return nil
	}
	reason := fmt.Sprintf("the data directory %s belongs to cluster %s; to join the given cluster, start with an empty one",
		n.config.Dir, stored)
	return invalid("ClusterID", strconv.Quote(pinned), reason)
}

// checkShards refuses a config that names another number of shards than the cluster was created with.
func (n *Node) checkShards(created int) error {
	if n.config.Shards == 0 || n.config.Shards == created {
		return nil
	}
	return fmt.Errorf("the cluster has %d shards, not counting splits, and this node was given %d: say %d or nothing",
		created, n.config.Shards, created)
}

// wantShards is the number of shards with which this node would create a cluster.
func (n *Node) wantShards() int {
	if n.config.Shards == 0 {
		return DefaultShards
	}
	return n.config.Shards
}
