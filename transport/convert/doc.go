// Package convert checks the requests of the contract and turns them into commands of the log. In the other direction
// it turns stored timers and deliveries into responses.
//
// To follow a Schedule, start at ScheduleCommand in schedule.go. The way back is TimerStatus in status.go.
//
// # Invariants
//
//   - A request that breaks a limit, or has a field that this version does not know, yields no command. The error is a
//     *shard.InvalidError that names the field, the value and the limit.
//   - A stored timer is shown without its credentials, unless the caller is known to be allowed to schedule it.
//   - Due times and delays round up to the millisecond, so that no timer fires early.
//   - The time comes in through Env. It is the time of the node that was asked; the shard's leader checks again with
//     its own clock.
//
// The package has no state, does no I/O and starts no goroutines.
package convert
