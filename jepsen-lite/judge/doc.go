// Package judge checks what the clients of a cluster saw against Carillon's guarantees.
//
// A workload and a nemesis add events to a History. Judge is a pure function of those events, so it serves real processes
// and simulated nodes alike. Each rule concerns one timer or one shard, and a Violation carries the story that shows it.
//
// The package starts no goroutine and reads no clock.
package judge
