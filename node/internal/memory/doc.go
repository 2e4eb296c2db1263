// Package memory tells when a process is about to run out of memory, early enough for its node to refuse new timers.
//
// A Guard measures the process and not the timers, so it sees whatever grows: payloads, headers, dead letters, receipts,
// caches, calls in flight, snapshots that are being written or read. It also sets the Go runtime's memory limit, so that
// garbage is collected before the kernel kills the process.
//
// Invariants:
//
//  1. Garbage never raises the level: a rise is confirmed by a collection.
//  2. The level falls by itself once memory is free again, also in a process that allocates nothing.
//  3. The runtime's limit is as it was before when the last Guard of the process has stopped.
//
// Goroutines: none but that of Run. All other methods may be called from any goroutine, and do not wait.
package memory
