// Package deadlines makes timers missed when no run has succeeded within their succeed_within.
//
// A shard knows which deadlines have passed, but not why: only the node knows that no worker is connected, or that a queue
// is paused. So the node asks the shards that it leads, adds the reason, and proposes the commands.
//
// Invariants:
//   - Nothing here is stored. A command that is lost is proposed again, by this leader or the next.
//   - A shard that is slow to commit holds up no other.
//
// Goroutines: Run has one, and one for each shard whose commands are in flight. MissPassed runs on its caller's.
package deadlines
