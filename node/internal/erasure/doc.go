// Package erasure bounds how long deleted payloads stay in a node's files.
//
// A round erases each replica in turn (group.Group.Erase), and then the segment log that they share. Rounds begin half
// the bound apart. A replica erases what was deleted an eighth of the bound ago, which leaves three eighths for the work.
//
// Invariants:
//   - The start of a round is written to the disk only when the round is complete. So a restart repeats a round that it
//     has interrupted, and puts off none.
//   - A replica that cannot be erased is tried again, and holds up neither the others nor their next round.
//
// Goroutines: only the caller of Run.
package erasure
