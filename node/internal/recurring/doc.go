// Package recurring does for recurring timers what a shard cannot do alone, because it depends on the cluster's metadata.
//
//   - Rearmer has the shards that this node leads re-arm their timers after a calendar has changed or the clock was set back.
//   - RunGate holds back the runs that become timers of their own (overlap allow) while their queue is paused or their
//     namespace is at a quota.
//
// Neither keeps anything that must survive: a new leader looks through its table, and asks again for its runs.
//
// Goroutines: one for each Run, and one for each shard or namespace while a round lasts.
package recurring
