// Package scan walks over the timers of all shards without making due timers late.
//
// A bulk job or the deletion of a namespace may touch millions of timers. Done at full speed, that would fill the
// shards' logs and take the processors from the timers that fire. A scan therefore reads one small piece of one shard,
// lets its caller act on that piece, and rests in proportion to the time this took (router.NewWalkPacer).
//
// Invariants:
//   - Shards are visited in rising order, and their number is read again before each piece. A split moves timers only
//     to a new, higher shard, so a scan misses none. It may meet a timer twice.
//   - A cursor moves only when the piece was read and its visitor has asked for the next one.
//
// Goroutines: none. A Scanner keeps no state, so any number of scans may share it.
package scan
