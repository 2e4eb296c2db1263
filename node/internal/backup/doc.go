// Package backup saves one instant of the whole cluster to a stream, and restores such a stream into an empty cluster
// or merges it into one that is in use.
//
// Backup. Snapshots that the shards took one after the other could hold a later write and miss an earlier one. So the
// node that was asked (take.go) has every leader (source.go) hold its shards and take snapshots, and lets them go on only
// when all hold. Writes wait for two round trips. The timers are then read from the snapshots while the cluster works.
//
// Restore. A restore must not fire half of a backup, and may be cut off at any point. So the shards are closed to clients
// while they are loaded (restore.go), and one update of the metadata decides whether they open or discard what they got.
// The leader of the metadata group carries that decision out (Service.Finish), so it needs no particular node.
//
// Merge. A cluster that is in use cannot be closed. So each timer travels as an ordinary command (merge.go), and its shard
// decides whether to take it. A merge is not atomic, but it can be repeated.
//
// Invariants:
//   - A backup has every write that was acknowledged before it began, and no write without those that preceded it.
//     A partial backup keeps this for the shards that it has, and its header names the others.
//   - A merge changes no timer, setting or token that the cluster has.
//   - No byte of a backup can be changed, dropped or added unnoticed (file.go).
//   - Restored timers fire under higher terms and revisions than the old cluster can have used, so its tokens are stale.
//   - An at-most-once timer that the old cluster may have delivered is restored paused.
//
// Goroutines: none of its own. A timer ends a backup that nobody reads.
package backup
