// Package roster remembers which workers are connected to this node, so that an operator can list them.
//
// A worker with a stream is connected while the stream lasts. A worker that polls has no call running between two
// polls, or while all its handlers are busy. It therefore stays listed for 30 seconds after its last call.
//
// Invariants:
//   - A worker with a running stream or call is always listed. The limits on streams and calls bound their number.
//   - Callers choose their names, so the entries that outlive their calls have a limit of their own, maxIdle.
//   - No delivery depends on the roster.
//
// Goroutines: none of its own. All methods may be called from any goroutine.
package roster
