package metrics

import (
	"time"

	"github.com/carillon-timers/carillon/shard"
)

// exactInFloat masks as many bits as the value of a sample holds without rounding.
const exactInFloat = 1<<48 - 1

// replicaTable has the metrics that a replica keeps while it is closed, so that its counters never fall.
func replicaTable(r *Replica) table {
	var t table
	t.add("shard_failed", r.Failed, "1 if the replica has failed and an operator must act.")
	t.add("shard_state_differs", r.Diverged,
		"1 if the replica's state differs from another replica's at the same log index.")
	t.add("shard_reopened_total", r.Reopened, "Times that the replica stopped by itself and was reopened.")
	t.add("shard_open", r.Open, "1 if the replica is open.")
	t.add("shard_fired_total", r.Totals.Fired, "Deliveries dispatched.")
	t.add("shard_redelivered_total", r.Totals.Redelivered, "Deliveries dispatched that were not the timer's first.")
	t.add("shard_leases_lapsed_total", r.Totals.LeasesLapsed, "Deliveries whose lease expired without an ack or nack.")
	t.add("shard_entries_total", r.Totals.Entries, "Raft log entries proposed.")
	t.add("shard_commands_total", r.Totals.Commands, "Commands proposed.")
	t.add("shard_unwritten_total", r.Totals.Unwritten,
		"Touch and apply calls that were answered without writing to the log.")
	t.add("shard_overloaded_total", r.Totals.Overloaded, "Calls refused because a limit was reached.")
	t.add("shard_unknown_total", r.Totals.Unknown, "Calls that ended with an unknown outcome.")
	t.add("shard_rejected_total", r.Totals.Rejected,
		"Commands rejected without a log entry because their delivery token was stale.")
	t.add("shard_log_bytes_total", r.Totals.LogBytes, "Bytes appended to the Raft log.")
	t.add("shard_snapshots_total", r.Totals.Snapshots, "Snapshots taken by this replica.")
	t.add("shard_snapshot_seconds_total", r.Totals.SnapshotTime, "Time spent taking snapshots.")
	t.add("shard_snapshot_failures_total", r.Totals.SnapshotFailures, "Snapshots that failed.")
	return t.withLabels("shard")
}

// openShardTable has the gauges of an open replica.
func openShardTable(s *shard.Status, now time.Time) table {
	var oldestReady time.Duration
	if s.Executor.OldestDue != 0 {
		oldestReady = max(0, now.Sub(time.UnixMilli(s.Executor.OldestDue)))
	}
	var t table
	t.add("shard_has_leader", s.Leader != "", "1 if this replica knows the shard's leader.")
	t.add("shard_leading", s.Leading, "1 if this node leads the shard.")
	t.add("shard_firing", s.Firing, "1 if this node leads the shard, holds the leader lease and fires timers.")
	t.add("shard_term", s.Term, "Current Raft term.")
	t.add("shard_last_index", s.LastIndex, "Index of the last entry in the Raft log.")
	t.add("shard_commit_index", s.Commit, "Highest log index known to be committed.")
	t.add("shard_applied_index", s.Applied, "Highest log index applied to the state machine.")
	t.add("shard_state_index", s.StateIndex, "Log index of the last entry that the state has taken in.")
	t.add("shard_state_hash", s.Hash&exactInFloat,
		"The low 48 bits of the hash of the state at carillon_shard_state_index. Replicas at one index have the same.")
	t.add("shard_pending_timers", s.Pending, "Pending timers, in memory and on disk.")
	t.add("shard_payload_bytes", s.State.PayloadBytes, "Total payload size of the pending timers.")
	t.add("shard_finished_timers", s.State.Finished, "Finished timers that are still retained.")
	t.add("shard_remembered_requests", s.State.Requests, "Request IDs retained for deduplication.")
	t.add("shard_overdue_timers", s.Overdue, "Timers that are due but not yet dispatched (leader only).")
	t.add("shard_ready_timers", s.Executor.Ready, "Due timers that wait for a consumer, in memory or on disk (leader only).")
	t.add("shard_out_deliveries", s.Executor.InFlight,
		"Deliveries in flight: dispatched, but not yet acked or nacked (leader only).")
	t.add("shard_ops_waiting", s.Executor.OpsWaiting, "Changes that the timing wheel has not processed yet.")
	t.add("shard_oldest_ready_seconds", oldestReady, "How overdue the timer is that has waited longest for a consumer.")
	t.add("shard_queued_commands", s.Proposer.Queued, "Commands that wait to be batched into a log entry.")
	t.add("shard_queued_bytes", s.Proposer.QueuedBytes, "Size of the commands that wait to be batched.")
	t.add("shard_entries_in_flight", s.Proposer.InFlight, "Log entries that wait for a majority.")
	t.add("shard_log_write_seconds", s.Disk.Writing,
		"How long the current log write has taken so far, or 0 if there is none.")
	t.add("shard_snapshot_index", s.Snapshot.Index, "Log index of the latest snapshot.")
	t.add("shard_snapshot_bytes", s.Snapshot.Bytes, "Size of the latest snapshot taken by this replica.")
	t.add("shard_log_since_snapshot_bytes", s.Snapshot.LogBytes, "Log bytes applied since the latest snapshot.")
	return t.withLabels("shard")
}
