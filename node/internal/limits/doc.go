// Package limits keeps namespaces within their quotas and queues within their limits.
//
// Every limit is one for the whole cluster, but each node admits schedules and delivers timers by itself. A central
// counter would put a round trip and a single point of failure into every call. So each kind of limit has its own way
// of sharing:
//
//   - Timers and bytes of a namespace (admission.go, usage.go). A node publishes what it reserves, reads the others'
//     reservations and then counts the shards; package quota has the algorithm. Giving each shard a part of the quota
//     would refuse early. The cost is two round trips every 0.2 s, and for each call when little is left.
//   - Schedules and deliveries per second of a namespace (rates.go). The nodes tell each other which rates they are
//     using, and each user takes an equal share.
//   - Concurrency, rate, per-key limits and pauses of a queue (throttles.go, claims.go). An executor.Throttle enforces
//     them on one node, with the share of the concurrency and the windows of the rate that it has claimed from the others.
//
// A schedule is judged by the node that takes the call, before it reaches a shard, so a refusal costs other tenants
// nothing.
//
// Invariants:
//   - A starting node delivers nothing until it has asked for the latest metadata, which may name a new deletion.
//   - A node that has seen rules for firing (queue settings, calendars, deletions) notes their version in its data
//     directory. After a restart it holds all queues until it has that version again, or Config.RulesWait has passed.
//   - A namespace that is being deleted takes no schedules and makes no deliveries.
//   - Capacity is booked before a command is sent, and released only when the command has an outcome.
//
// Goroutines: Run has two; one announces the rates in use and one claims shares. Everything else runs on its caller's.
package limits
