// Package membership brings a node into its cluster, and keeps the cluster's list of members current.
//
// Empty nodes that start together must end up in exactly one cluster, whichever of them crashes on the way. A node that
// starts later must be told from one that has lost its disk, and from a second process that was given a member's ID.
//
// Bootstrap (bootstrap.go):
//  1. Each node with --bootstrap-expect N announces N and its shard count in gossip. The lowest ID among exactly N nodes
//     that agree makes up a cluster ID, and binds its own data directory to it.
//  2. It asks the others to promise the same. A node gives one such promise in its life, on disk before it answers.
//  3. With all promises, it gives its replica of the metadata group the first configuration. The others start empty.
//  4. Whoever leads that group while its state is empty commits the members and the first placement in one entry.
//
// After a crash at any point, node.json says where to go on. If the proposer loses its disk before step 4, the others wait
// for ever and say so. They hold no timers, so their data directories may be deleted.
//
// Join (join.go, admit.go): an empty node that sees a cluster asks the leader of the metadata group to admit it. It becomes
// a non-voter, and holds no shard until the placement says so.
//
// The leader also records changed addresses and raises the feature level (leader.go). A node on a new address is ready
// only when the others have stored it (address.go).
//
// Invariants:
//   - A data directory belongs to one cluster and one node ID for ever.
//   - Only bootstrap and admission make a member. Gossip only updates the addresses, version and failure domain of a known disk.
//   - A member never yields to a process without a cluster (duplicates.go).
//   - The feature level rises only to one that every member knows, including those that are down.
//
// Goroutines: Run starts four and waits for them: joining, confirming a new address (both end early), watching for
// duplicates, and the leader's loop.
package membership
