// Package group runs one replica of a Raft group, whatever the group replicates. It puts around hashicorp/raft the
// stores, early elections, the leader's lease, group commit, linearizable reads, leadership transfers and snapshots.
// docs/internals/raft-library.md says why each of these is safe. Package raftlib names the library's internals.
//
// The user supplies a Machine, which is the replicated state, and gets a Group. Propose and Submit write, Read makes a
// read linearizable, Holds says whether the replica may act as the leader, and Transfer and Reconfigure change who
// leads and who votes. A Snapshot that is an Attacher has files beside its state, which are read only to be sent.
// Package snapstore keeps the snapshots on disk.
//
// A term is Raft's number. An epoch is a term in which this replica is the established leader: it has won the election
// and applied the term's first entry. The Machine is told epochs, and puts them into its tokens.
//
// Invariants:
//
//  1. A result means that the command is on the disks of a majority and applied here. Every error says what is known
//     (errors.go): not applied, or unknown. A call whose commands had different fates is unknown.
//  2. A replica acts as the leader only after the entry that opened its epoch is applied here, and only while a
//     majority has answered a message that was sent within the lease.
//  3. Entries go to Raft in the order of their sequence. So when an entry is applied, an earlier one that is still in
//     flight was refused by Raft and never comes; its callers and the Machine are told.
//  4. While an entry is being made of a call's commands, nobody else touches them. A call that ends then is unknown.
//  5. After the first failed write nothing is written (disk.go). After an entry that cannot be applied nothing is
//     applied and no snapshot is taken (machine.go). Run returns a *DiskError or an *ApplyError.
//  6. An entry that its leader has not flushed is applied nowhere (disk.go).
//  7. A leader has at most Config.InFlight entries uncommitted, and the log keeps at least 64 times as many after a
//     snapshot.
//
// Goroutines: any goroutine may call any method. Run starts these beside Raft's own, and waits for them:
//
//	Run itself      follows Raft's leadership, and stops a replica that is wedged
//	sender          makes entries and gives them to Raft
//	reader          has Raft send heartbeats for linearizable reads
//	verifications   waits for the futures of VerifyLeader
//	compaction      frees disk space when the node asks
//	padding         has a leader write empty entries behind old commands, so that Erase can cut these
//	liveness        starts an election in place of a leader that a majority misses
//	snapshots       takes snapshots, in turn with the node's other groups, and drops what is not needed any more
//
// The node runs Heartbeats.Run once for all its groups; that starts a goroutine for each heartbeat in flight. A
// pipeline's timer sends the entries that were deferred for a spare follower (pipeline.go).
//
// A call's done function runs on the goroutine that ends the call, mostly the one that applies, so it must not wait.
// Each mutex guards its own type. liveness.mu is taken before the others, and the Machine's lock and Raft's after them.
// Nothing is sent, written or waited for under a mutex, except under the one that lets boltLog replace its file.
package group
