// Package model compares a cluster with a plain model of what the manual promises.
//
// Features that are right alone can go wrong where they meet, and nobody can write a test for every pair. A run therefore
// takes random steps through the public API of three whole nodes in simulated time (package bubble). It schedules, changes
// and receives timers, sets limits and starts jobs. It stops, kills, splits and restores the cluster, and cuts its power.
// Each step changes the model, too. After each step the run lists all timers and compares them with the model.
//
// Three choices keep the model plain:
//
//   - The run is the only client and the only consumer of its tenants, and it takes one step at a time. Leases last an hour,
//     so deliveries stay in flight across steps and events until a step answers them or shortens a lease. Calls that race
//     have timers of their own.
//   - Messages take time. The model knows an instant only as an interval, from the start of the call that set it to its end.
//     A comparison checks that the cluster's value lies in the interval and then adopts it.
//   - Each seed uses a random part of the features. A rare pair of features meets far more often in a small mix.
//
// The model shares no code with the server. It is in timer.go, recurring.go, rule.go and tenant.go, and what timers report
// of their runs is in health.go, history.go and notices.go. keys.go follows the deduplication key of each run.
// compare.go holds the model against the cluster. The files steps_*.go, events.go and merges.go have the steps, and
// exports.go the export that is under way during each event. races.go lets calls race with each other and with a fault.
// far.go compares the replicas, which keep their far timers in different places. Webhooks come without being asked for,
// so webhooks.go has a model of its own for them.
//
// A run has one goroutine, one more for each client of a race, a timer that closes a stream on which nothing comes, and an
// HTTP server that receives webhooks.
package model
