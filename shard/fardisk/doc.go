// Package fardisk keeps a replica's far-timer store (see raftfsm/farstore) on disk, in Pebble.
//
// Pebble is used as a set of sorted tables and nothing more. A write becomes a few tables, which are ingested
// atomically, so the write-ahead log and the memtable stay empty.
//
// # Files
//
// A live store is a working copy that no later process reads. Only its tables are on disk, in a directory of its own.
// Pebble's MANIFEST and its other small files are in memory, because Pebble treats a failure to write them as fatal.
// A full disk therefore fails one write or one compaction, and never the process.
//
// A checkpoint has a hard link to each table, and the file CATALOG: the names and sizes of the tables, and Pebble's
// small files, under one checksum. Pebble alone would take a truncated MANIFEST for an older state.
//
// # Damage
//
// A bad checksum, a table that is missing or short, and an I/O error on reading one are damage. Once anything has met
// damage, even a compaction, every later read, write and checkpoint of that store fails with farstore.ErrDamaged.
//
// # Goroutines
//
// Beside Pebble's own, each store has one goroutine that grants its compactions, one that reclaims the space of deleted
// keys, and one that builds its filter. All are blocked while the store is idle.
//
// Closing a view or a store and removing stale files may wait for the disk, so each runs in a short-lived goroutine.
// Stores.Close waits for all of them.
package fardisk
