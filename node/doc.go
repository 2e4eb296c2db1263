// Package node is one process of a Carillon cluster. New and Run start one that may be among several; Embed starts a
// cluster of one node inside a program. Inspect, Recover and CheckBackup work on the files of a node.
//
// The package has no logic of its own. It turns a Config into components, connects them, and starts and stops them in
// order. Each component is a package under node/internal that can be read, and is tested, without this one:
//
//	metadata     the replicated metadata: members, placement, tenants
//	datadir      the data directory: node.json and the Raft logs
//	replica      this node's Raft replicas: opening, repairing and deleting them
//	router       brings a call to the leader of its shard
//	limits       quotas, rates and queue limits, in front of the router and of each delivery
//	delivery     hands due timers to workers or webhooks
//	recurring    re-arms recurring timers when a calendar or the clock changes
//	membership   creates or joins the cluster, and raises its feature level
//	rebalance    moves replicas and leaders, and splits shards
//	tenant       tokens, namespaces, queue settings and calendars
//	jobs         bulk jobs
//	backup       backup and restore
//	gossip       finds the other nodes; liveness says which of them run
//	clocksync    detects a clock that is wrong
//	resources    refuses new timers before memory or disk runs out
//	fence        refuses writes that a restart would not find
//	health       readiness and the cluster's status; metrics exports figures
//	listen       the ports and TLS; httpserver and clusterapi serve on them
//
// build.go has the order in which they are built, start.go starts them, and stop.go stops them.
//
// Invariants:
//   - No component sees Node or Config. It gets what it needs through its constructor.
//   - All components are built before any of them runs. Where two need each other, the earlier one gets a closure that
//     reads the later one's field when it is called.
//   - A task that fails stops the whole node, and Run returns its error.
//
// Goroutines: Run starts one for each task in start.go. It waits for them within Config.StopTimeout, and names those that
// have not ended by then.
package node
