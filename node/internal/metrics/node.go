package metrics

import (
	"slices"

	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
)

// nodeTable has the metrics that are not per shard or per queue.
func nodeTable(s *Snapshot) table {
	return slices.Concat(
		processTable(s),
		clusterTable(&s.Cluster),
		statusTable(&s.Cluster),
		timerTable(s),
		resourceTable(s),
		farTimerTable(&s.FarTimers),
		backupTable(s),
		logTable(s),
		clientTable(&s.Clients),
		peerTable(&s.Peers),
		webhookTable(&s.Webhooks),
	)
}

func processTable(s *Snapshot) table {
	var loops executor.LoopStats
	for _, loop := range s.Loops {
		loops.Turns += loop.Turns
		loops.Sleeps += loop.Sleeps
		loops.Panics += loop.Panics
		loops.ClockSteps += loop.ClockSteps
	}
	// The loops see small steps, but not those that no other node has confirmed.
	stepsBack := max(loops.ClockSteps, s.ClockStepsBack)
	panics := labeled{"client": s.Clients.Panics, "peer": s.Peers.Panics, "webhook": s.Webhooks.Panics}
	var t table
	t.add("build_info", labeled{s.Version: labeled{s.Node: 1}},
		"Always 1. The labels give the version and the node ID.", "version", "node")
	t.add("time_zones_timestamp_seconds", labeled{s.Zones.Release(): s.Zones.Date().Unix()},
		"When this node's IANA time zone database was built, in Unix time. The label gives its release.", "release")
	t.add("ready", s.Ready,
		"1 if the node is ready: it belongs to a cluster, and its replicas have caught up with their leaders.")
	t.add("data_directory_missing", s.DataDirMissing,
		"1 if files in the data directory were deleted or replaced while the node was running.")
	t.add("tls_expiry_seconds", s.CertLeft, "Time until the node's certificate expires, or 0 without TLS.")
	t.add("tls_expires_soon", s.CertExpiresSoon, "1 if it is time to renew the node's certificate.")
	t.add("connections_refused_total", toLabeled(s.RefusedConnections),
		"Connections closed before their first call. Reasons: certificate (the handshake failed), plain (no TLS), "+
			"slow, many.", "reason")
	t.add("loop_turns_total", loops.Turns, "Iterations of the timer loops.")
	t.add("loop_sleeps_total", loops.Sleeps, "Times that a timer loop went to sleep.")
	t.add("loop_panics_total", loops.Panics, "Panics in callbacks of the timer loops. Each one is a bug.")
	t.add("erasure_overdue_seconds", s.ErasureOverdue,
		"How much longer than --erase-within a deleted payload may have been in this node's files. 0 while the bound holds.")
	t.add("clock_offset_seconds", s.ClockOffset, "How far this node's wall clock is ahead of the median of all nodes.")
	t.add("clock_steps_back_total", stepsBack, "Times that the wall clock was seen to jump backwards.")
	t.add("panics_total", panics, "Panics in request handlers. Each one is a bug.", "port")
	return t
}

func clusterTable(c *Cluster) table {
	phases := labeled{
		"loading":    c.Restore == metadata.RestoreLoading,
		"held":       c.Restore == metadata.RestoreHeld,
		"opening":    c.Restore == metadata.RestoreOpening,
		"discarding": c.Restore == metadata.RestoreDiscarding,
	}
	var t table
	t.add("cluster_info", labeled{c.ID: labeled{c.Name: 1}},
		"Always 1. The labels give the cluster's ID and name. The ID is empty until the node has joined a cluster.",
		"cluster_id", "cluster_name")
	t.add("feature_level", c.Level, "The cluster's feature level.")
	t.add("feature_level_supported", c.KnownLevel, "The highest feature level that this node's version knows.")
	t.add("members", c.Members, "Members of the cluster.")
	t.add("member_up", toLabeled(c.Running), "1 if the member runs with its data, as this node sees it.", "node")
	t.add("members_alive", c.Gossiping, "Nodes that gossip sees, including this one.")
	t.add("map_version", c.MapVersion, "Version of the member list and shard map that this node has applied.")
	t.add("directory_leader", c.LeadsMetadata, "1 if this node leads the metadata group.")
	t.add("directory_has_leader", c.MetadataLeader != "", "1 if this node knows the leader of the metadata group.")
	t.add("directory_failed", c.MetadataFailed,
		"1 if this node's metadata replica has stopped at a log entry that it cannot read.")
	t.add("feature_level_held", c.LevelHeld,
		"1 while --hold-feature-level keeps the feature level from rising, so that the upgrade can be rolled back.")
	t.add("restore_phase", phases,
		"1 for the current phase of a restore: loading, held, opening or discarding. In every phase, writes are "+
			"refused and no timer fires.", "phase")
	t.add("second_cluster", c.SecondCluster,
		"1 if this node has created its own cluster while another cluster dials it as a member. It then refuses "+
			"writes.")
	t.add("duplicate_node_id", c.DuplicateID, "1 if a second process has lately tried to join under this node's ID.")
	t.add("peers_unreachable", c.Unreachable,
		"Running members that this node cannot dial. It connects to them through a third node if it can.")
	t.add("gossip_foreign_total", c.ForeignGossip,
		"Gossip messages ignored because they were about nodes of another cluster.")
	return t
}

func timerTable(s *Snapshot) table {
	skipped := labeled{
		"overlap": s.Skips.Overlap.Load(),
		"misfire": s.Skips.Misfire.Load(),
		"merged":  s.Skips.Merged.Load(),
		"late":    s.Skips.Late.Load(),
		"expired": s.Skips.Expired.Load(),
	}
	notices := labeled{}
	for kind := range s.Notices {
		notices[raftfsm.NoticeKind(kind).String()] = s.Notices[kind].Load()
	}
	refused := labeled{"timers": s.Limits.RefusedTimers, "bytes": s.Limits.RefusedBytes, "rate": s.Limits.RefusedRate}
	var t table
	t.add("calls_forwarded_total", s.Forwarded, "Calls forwarded to the leader of their shard.")
	t.add("calls_retried_total", s.Retried,
		"Attempts that were not applied and were retried, later or on another node.")
	t.add("propose_seconds", latency(s.ProposalLatency),
		"Time to commit and apply a write on a shard that this node leads. Acks are left out, because they wait to be "+
			"batched.")
	t.add("lateness_seconds", latency(s.Totals.DispatchLateness),
		"Time from a timer's due time to its first delivery, including the wait for a consumer.")
	t.add("wheel_lateness_seconds", latency(s.Totals.WheelLateness),
		"Time from a timer's due time until the timing wheel releases it, for first deliveries.")
	t.add("due_times_skipped_total", skipped,
		"Due times skipped on the shards that this node leads. Reasons: overlap (a delivery was in flight), misfire "+
			"(missed, with the policy none), merged (covered by another delivery), late, expired.", "reason")
	t.add("notices_total", notices, "Notices created on the shards that this node leads.", "kind")
	t.add("dead_letters_dropped_total", s.Skips.Letters.Load(),
		"Old dead letters of recurring timers dropped on the shards that this node leads. Each timer keeps its newest "+
			"100.")
	t.add("quota_refused_total", refused, "New timers refused by a namespace's quota: timers, bytes or rate.", "quota")
	t.add("quota_held_total", s.Limits.Held, "Times that due timers had to wait for their namespace's delivery rate.")
	t.add("at_most_once_lost_total", toLabeled(s.Unsent.Lost),
		"At-most-once timers that were completed but never sent. The log names each one. Reasons: expired, "+
			"namespace_deleted, consumer_gone, node_stopped, outcome_unknown (it may still arrive).", "reason")
	t.add("at_most_once_unsent", s.Unsent.Waiting,
		"At-most-once timers that are completed and wait in this node's memory for a consumer.")
	return t
}

func resourceTable(s *Snapshot) table {
	var t table
	t.add("disk_free_bytes", s.Disk.FreeBytes, "Free space on the disk of the data directory.")
	t.add("disk_low", s.Disk.Low(), "1 while free disk space is below --min-free. New timers are then refused.")
	t.add("memory_limit_bytes", s.Memory.Limit.Bytes,
		"Memory that the node may use: --memory-limit, or else the lowest of the cgroup limit, GOMEMLIMIT and the "+
			"machine's memory. 0 if unknown.")
	t.add("memory_used_bytes", s.Memory.Used,
		"Memory that counts against the limit: all that the last garbage collection could not free.")
	t.add("memory_low", s.Memory.Level >= memory.Low,
		"1 while new timers are refused for lack of memory: from 70 % of the limit until usage falls below 66 %.")
	t.add("memory_critical", s.Memory.Level >= memory.Critical,
		"1 from 78 % of the memory limit until usage falls below 74 %. Restores, bulk jobs, and new children and dead "+
			"letters of recurring timers then wait too.")
	t.add("open_files_low", s.OpenFilesLow,
		"1 if the node has refused a connection for lack of file descriptors in the last minute.")
	t.add("max_pending_reached", s.MaxPendingReached,
		"1 if a shard that this node leads refuses new timers because it has reached --max-pending.")
	t.add("shortage_refused_total", s.ShortageRefused,
		"Commands refused on the shards that this node leads because a node is short of memory or disk space.")
	return t
}

func backupTable(s *Snapshot) table {
	var t table
	t.add("backup_interval_seconds", s.Backups.Every, "Time between two scheduled backups, or 0 without --backup-to.")
	t.add("backup_age_seconds", s.Backups.AgeSeconds,
		"Age of the newest complete scheduled backup of this cluster that a running node finds. +Inf if there is none, "+
			"and 0 without --backup-to.")
	t.add("backup_failures_total", s.Backups.Failures,
		"Attempts of this node to take a scheduled backup, or to delete old ones, that failed.")
	return t
}

func logTable(s *Snapshot) table {
	var t table
	t.add("log_append_seconds", latency(s.Totals.LogAppends), "Time to write and sync Raft log entries.")
	t.add("log_vote_seconds", latency(s.Totals.LogVotes), "Time to write and sync a Raft term or vote.")
	t.add("log_slow_writes_total", s.SlowWrites,
		"Writes of log entries, terms and votes that took longer than half of the leader lease. See --timeouts.")
	t.add("log_segments", s.Log.Segments,
		"Files in the segment log. All metrics of the segment log are 0 with another log store.")
	t.add("log_segment_bytes", s.Log.Bytes, "Total size of the segment log's files.")
	t.add("log_live_bytes", s.Log.Live, "Size of the records in the segment log that are still needed.")
	t.add("log_batches_total", s.Log.Batches, "Batches written to the segment log, each with one sync.")
	t.add("log_records_total", s.Log.Records, "Records written to the segment log.")
	t.add("log_moved_records_total", s.Log.Moved,
		"Records that compaction rewrote so that old segments could be deleted.")
	t.add("log_written_bytes_total", s.Log.Written, "Bytes written to the segment log.")
	t.add("log_damaged", s.Log.Damaged,
		"1 if part of the segment log is damaged. Replicas on this node are then lost, and old segments are kept.")
	return t
}
