// Package health says how this node is doing: to load balancers, to the other nodes and in the log.
//
// A process that runs is not always fit for work. It may be catching up, have lost its files or have a wrong clock, and
// each of these is known to a different component. This package asks them all and gives one answer to each audience:
//
//   - Readiness decides whether clients should be sent here (/readyz, grpc.health.v1 and Node.Ready).
//   - Reporter answers the peers that ask for this node's report, problems or vitals.
//   - Auditor looks for faults that make no call fail: replicas that differ, a slow disk and unequal timeouts.
//
// Package overview joins the answers of all nodes into the status of the cluster, and package history keeps the rates
// of the last hour.
//
// Invariants:
//   - No verdict is cached. Every answer is read from the components at the time of the question.
//   - Readiness is about this node alone. A restore or a diverged replica is a remark, and leaves the node ready.
//
// Goroutines: Readiness.Run and Auditor.Run each loop on their caller's goroutine. All other methods may be called from
// any goroutine.
package health
