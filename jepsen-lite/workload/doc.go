// Package workload is what the clients of a cluster do while it is broken.
//
// Workload and Special schedule and work timers, and record each call and delivery for package judge. Mix, Guards and
// Notices tell stories of their own, and judge them themselves.
//
// All of them reach the cluster through the clients that they are given, and hold no mutex while they wait. So they run
// against real processes, and in a testing/synctest bubble. Each call under way has a goroutine.
package workload
