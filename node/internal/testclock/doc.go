// Package testclock gives a server for tests simulated time (carillon dev --clock).
//
// A program's test cannot wait three days for a timer. On such a server each namespace therefore has a clock of its own,
// which stands still until a client advances it; tests in different namespaces do not disturb each other. The shards
// fire by these clocks (raftfsm/leader_dispatch.go). On any other server, Clocks tells the real time and the Service
// refuses to advance it.
//
// Invariants:
//   - A clock never goes back while the process runs. It is saved at the end of each Advance, and on the way before
//     timers fire, so that a crash sets it back by no more than raftfsm.ClockBackMillis.
//   - Advance does not pass a due time before all timers that were due earlier are settled. So a timer that a handler
//     schedules fires in its turn, as it would in real time.
//   - Advance stops at each deadline of succeed_within, so a timer becomes missed at exactly that time.
//   - A data directory is created with test clocks or without, and stays so.
//   - A server with test clocks is a single node, so all shards are local.
//
// Goroutines: none. Advance runs on its caller's.
package testclock
