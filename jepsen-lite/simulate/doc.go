// Package simulate breaks whole clusters in simulated time, and judges what their clients saw.
// docs/internals/simulation.md says how to use it.
//
// A seed draws a plan (plan.go): the settings, the load, the faults and the operator's commands. A run (run.go) carries it
// out on the nodes of package bubble, heals everything, and requires progress. The faults are in faults.go and disks.go,
// the commands in operator.go, and the load in load.go. machine.go restarts nodes and makes their disks slow. Package
// judge checks the clients' history, watch.go the nodes' logs, and flushes.go their disks. coverage.go names the rare paths.
//
// A seed repeats the plan, but not the order in which goroutines run. So a failure leaves its whole story in files.
//
// A goroutine that waits for a mutex stops simulated time. No code here holds one while it waits.
package simulate
