package node

import (
	"github.com/carillon-timers/carillon/node/internal/backup"
	"github.com/carillon-timers/carillon/node/internal/backup/schedule"
	"github.com/carillon-timers/carillon/node/internal/rebalance"
	"github.com/carillon-timers/carillon/node/internal/resources"
)

func (n *Node) buildResources() {
	n.resources = resources.New(resources.Config{
		Node:         n.config.ID,
		Dir:          n.config.Dir,
		MinFreeBytes: int64(n.config.MinFreeMiB) << 20,
		MemoryLimit:  n.config.MemoryLimit,
	}, resources.Deps{
		Gossip: n.gossip,
		State:  n.state,
		Shards: func() map[int]resources.Shard {
			shards := map[int]resources.Shard{}
			for id, open := range n.replicas.OpenShards() {
				shards[id] = sizedShard{open}
			}
			return shards
		},
		ReclaimLog: func() {
			if log := n.dataDir.Segments(); log != nil {
				log.Reclaim()
			}
		},
		Disk:                 n.dataDir.FS(),
		DiskSpace:            n.deps.DiskSpace,
		MemoryInUse:          n.deps.MemoryInUse,
		MemoryOutsideRuntime: func() int64 { return n.farTimers.CacheOutsideHeap() }, // that is built later
		Logger:               n.log,
	})
}

func (n *Node) buildBackups() {
	n.backups = backup.New(backup.Config{
		HoldTimeout: n.config.ElectionTimeout / 2,
		ClockGuard:  n.config.ClockGuard,
	}, backup.Deps{
		Peers:    n.peers,
		Metadata: n.metadata,
		Reports:  n.reports,
		Router:   n.router,
		Shard: func(id int) (backup.Shard, bool) {
			open := n.replicas.Shard(id)
			return open, open != nil
		},
		Zones:  n.zones,
		Now:    n.now,
		Logger: n.log,
	})
}

func (n *Node) buildBackupSchedule() error {
	if n.config.Backups.To == "" {
		return nil
	}
	config, err := n.config.Backups.config()
	if err != nil {
		return err
	}
	n.backupSchedule = schedule.New(config, schedule.Deps{
		Peers:        n.peers,
		RunningPeers: n.liveness.RunningPeers,
		ClusterID:    n.dataDir.ClusterID,
		Ready:        func() bool { return n.health.Check() == nil },
		Backup:       n.backups.Backup,
		Now:          n.now,
		Monotonic:    n.mono,
		Logger:       n.log,
	})
	return nil
}

func (n *Node) buildRebalancer() {
	n.rebalancer = rebalance.New(rebalance.Config{
		SettleTime:       n.config.BalanceAfter,
		ReplaceDeadAfter: n.config.ReplaceDeadAfter,
	}, rebalance.Deps{
		Peers:     n.peers,
		Metadata:  n.metadata,
		Reports:   n.reports,
		Liveness:  n.liveness,
		Gossip:    n.gossip,
		Router:    n.router,
		Replicas:  n.replicas,
		Resources: n.resources,
		Shard: func(id int) (rebalance.Shard, bool) {
			open := n.replicas.Shard(id)
			return open, open != nil
		},
		CanLead:       n.clockSync.CanLead,
		FinishRestore: n.backups.Finish,
		Stopping:      n.stopping.Load,
		Monotonic:     n.mono,
		Logger:        n.log,
	})
}
