// Package segment keeps the Raft logs, terms and votes of all groups of a node in one log of segment files, so that one
// flush of the disk serves all groups that wait.
//
// Invariants:
//
//  1. A batch is written after the previous batch was flushed, and answered after its own flush. So a crash can tear
//     only the last batch, of which nothing was answered. No two batches share a sector.
//  2. A bad batch is damage, not a torn write, if a later header, mark or segment proves that it was flushed. Only a
//     bad batch that nothing follows is cut off, and only in the newest segment. A mark is written after 50 ms of
//     quiet, at the end and at opening, so that the last batch is covered too.
//  3. Each record carries the count of its group's records. After damage a group is served only if a later record shows
//     that it lacks none, or if the broken batch still tells whose each record is. All other groups are lost
//     (*LostError), also groups that nobody has heard of. Damage to a header or the manifest, or a missing or short
//     file, concerns all groups (*DamagedError).
//  4. In a damaged log no segment from the damage on is released, so each opening finds the same. Forget makes a lost
//     group a new one, whose replica has forgotten its promises.
//  5. After a failed write or flush nothing is written any more (*WriteError), and the node ends. If a segment cannot
//     be made, as on a full disk, the calls that needed it get a *DiskSpaceError, and the next call tries again.
//  6. At opening the last batch is written again and flushed before anything is answered, because after a failed flush
//     the page cache shows what is not on the disk. Then a mark takes the place of what was torn.
//  7. Segments are released from the oldest on, when none of their records is needed and the manifest says so. A record
//     that changes others lies behind them, so what remains always means the same.
//  8. Records that the cleaner moves stand at the start of their batch, and are not written unless the index still
//     points at all of them. So they never undo a call.
//
// Goroutines: Open and Close start none. Run is the committer, which alone writes records. It starts the cleaner, which
// moves old records and serves Erase, and a goroutine to make each next segment, and returns when they have ended. Any
// goroutine may use a Group. No lock is held over a read, write or flush.
package segment
