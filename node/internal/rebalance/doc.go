// Package rebalance moves replicas and leaders to where they belong, and splits shards.
//
// An operator's request (requests.go) only writes the desired state into the metadata: this node departs, shards have five
// replicas, there are 32 shards. A node that joins changes the desired state too. The leader of the metadata group then
// works towards it (reconcile.go). A replica move takes this path:
//
//  1. placement.go computes the new placement, and the leader commits it. The shard's Move lists who joins and who leaves.
//  2. The joining node sees the new state and opens an empty replica (package replica).
//  3. steps.go compares each Raft group, as the nodes report it, with the placement, and names one next step: add a
//     non-voter, promote it once it has caught up, transfer the leadership, remove the old voter. The group's leader
//     takes that step.
//  4. When no step is left, the leader clears the Move. The leaving node sees that and deletes its replica.
//
// Two more tasks run on every node, for the shards that it leads: leaders.go returns a leadership to the preferred node,
// and split.go gives half of a shard's timers to a new shard. survival.go tells an operator which failures the groups
// would survive as they are.
//
// Invariants:
//   - Every step follows from the committed state and fresh reports, so any new leader can go on at any point.
//   - A replica is given up only after its successor votes, and no step leaves a group without a healthy majority.
//   - No failure domain is given a majority of a group, if the running nodes allow another placement.
//   - A step names the Raft configuration that it was decided on, so a former leader's step changes nothing.
//   - A member that is down is replaced only if an operator asks for that, or has said after what time (deadnodes.go).
//
// Goroutines: Run starts up to four and waits for them: reconcile, return leaderships, split, replace dead nodes.
package rebalance
