// Package schedule has a cluster take backups by itself, keeps the newest ones, and knows how old they are.
//
// Nothing about the schedule is stored in the cluster. The files are the record: each node lists its destination, and
// asks the other nodes what they find in theirs. So the age of the last backup survives restarts and failovers, it is
// right for a shared destination and for a directory on each node, and it grows again if the files are deleted. The
// schedule also works while the feature level is held, and while the metadata group has no leader.
//
// When a backup is due, the node with the lowest ID takes it. Each further node waits a little longer, and steps in if
// no backup has appeared by then. Two nodes that cannot hear each other may both take one, which does no harm.
//
// Invariants:
//   - Only a complete, verified backup of this cluster counts for the age.
//   - Old backups are deleted only after a new one has been verified.
//
// Goroutines: Run does all the work. While it takes a backup, archive.Pipe runs the reading of the shards.
package schedule
