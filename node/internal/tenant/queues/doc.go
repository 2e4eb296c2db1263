// Package queues serves carillon.v1.Queues: the limits and pauses of queues, their figures and their workers.
//
// A queue is not created; it exists while a timer or a consumer names it. Only queues with settings have a record in
// the replicated metadata, and package limits enforces those. No node knows the figures of a whole queue, so a list
// asks all running nodes and adds up the answers. It lacks the shards of a leader that does not answer in time.
//
// Goroutines: none of its own.
package queues
