// Package history keeps the rates and the lateness of the last hour, so that the graphs of the web UI are filled when
// it opens.
//
// Each node samples its own counters every five seconds, at the same instants of the wall clock as all other nodes. A
// request asks all members and adds up their samples. Nothing is stored or replicated. The cost: a node that is down,
// or was restarted, is missing from the past as well.
//
// Invariants:
//   - A member that does not answer makes no request fail.
//   - A rate counts only the time that a node has observed, so a start does not show as a dip.
//
// Goroutines: Recorder.Run loops on its caller's goroutine. All other methods may be called from any goroutine.
package history
