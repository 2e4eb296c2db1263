// Package snapstore keeps the snapshots of one Raft group in files. It is a raft.SnapshotStore that writes the format of
// Raft's FileSnapshotStore, and adds what that lacks: a disk.FS, a checksum of the metadata, and files that a state
// attaches to a snapshot as hard links. docs/reference/file-formats.md has the formats.
//
//	store.go     opening, listing, reading and removing snapshots
//	sink.go      writing a snapshot, the replica's own or one that is received
//	meta.go      the metadata and the checksums
//	attached.go  the list of attached files
//	stream.go    a snapshot with attached files as the one stream that Raft sends
//	usage.go     how much of the disk only snapshots keep
//	replace.go   replacing damaged snapshots by one of another replica
//
// Invariants:
//
//  1. A snapshot's directory gets its final name only when all its files are durable. Open removes the unfinished ones.
//  2. A snapshot is read only if its metadata and its state match their checksums, and its attached files have their
//     listed sizes. The content of attached files is for the state to check.
//  3. A snapshot that is open is not removed before it is closed.
//  4. If the log does not reach the newest snapshot, no older one is listed: a replica that started from that would
//     have forgotten entries.
//
// Goroutines: the package starts none. Any goroutine may call a Store. A sink or a Reader belongs to one at a time.
package snapstore
