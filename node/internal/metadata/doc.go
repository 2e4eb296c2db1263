// Package metadata is the cluster's replicated metadata: its members, the placement of the shards, and the tenants'
// tokens, namespaces and settings. The docs call its Raft group the metadata group.
//
// State is the metadata as a value. Store holds this node's latest State, lets any node change it through the leader,
// and runs the tasks that only the leader may run. Package replica opens the Raft replica and keeps it open.
//
// Invariants:
//   - A State never changes once it is shared, so a reader needs no lock and may keep the pointer.
//   - The version that a Store shows never falls, also while a reopened replica reads its log again.
//   - An update carries the whole next state and its version. It is refused if another update came first.
//   - The feature level never falls. An entry that this version cannot read stops the replica, which would otherwise
//     differ from the others.
//   - Equal states encode to equal bytes.
//
// To add a kind of record that a namespace owns, add its list to logv1.Tenancy and its Kind to records.go. Deletion then
// covers it, and so do backup and restore if the Kind governs timers.
//
// Goroutines: RunAsLeader starts one for its task and waits for it. Raft's goroutines call the machine.
package metadata
