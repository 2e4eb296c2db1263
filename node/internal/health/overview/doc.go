// Package overview shows the whole cluster as one node sees it: its status, members, shards and vitals.
//
// No node keeps a picture of the cluster, and an operator needs one most when parts of it are down. So each view asks the
// members at the time of the call, waits for a bounded time (nodereport.Timeout), and shows what is missing as a problem.
//
// A Watcher reads the status periodically, for the metrics and for the log.
//
// Invariants:
//   - A member that does not answer makes no view fail.
//   - A replica counts as in sync only if its own node has reported it without a problem.
//   - A status that is not ready always says why.
//
// Goroutines: Watcher.Run loops on its caller's goroutine.
package overview
