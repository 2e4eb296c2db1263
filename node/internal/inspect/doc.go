// Package inspect prints the binary files of a data directory as lines of JSON, for people who debug a node.
//
// It reads log segments, raft-boltdb files, and the snapshots of shards and of the metadata group, and tells them apart
// by their first bytes. It never writes to the directory and takes no lock, so the node may be running. The timers
// that a snapshot has on disk are read through a store in a temporary directory.
//
// Goroutines: those of that store, which File waits for.
package inspect
