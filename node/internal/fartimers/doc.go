// Package fartimers holds what the replicas of a node share to keep far timers on disk, and says how that is going.
//
// That is one farmover.Mover, which decides when timers leave memory and come back, and one fardisk.Cache. Both are sized
// by the node's memory limit as it is at the start.
//
// Invariants:
//   - What an earlier process has left of a replica's stores is removed when the replica is opened.
//   - The cache outlives all stores: Close is called after the shards have stopped.
//
// Goroutines: those of the mover, which Run waits for.
package fartimers
