package metrics

import "cmp"

// statusTable has the figures of the cluster's status, which is up to ten seconds old. A node that is cut off sees less
// than there is, so queries take the highest value of all nodes.
func statusTable(c *Cluster) table {
	status := c.Observed.Status
	survives := status.GetSurvives()
	blocked := 0
	for _, dead := range status.GetDeadNodes() {
		if dead.Blocked {
			blocked++
		}
	}
	var t table
	t.add("problems", len(c.Observed.Problems),
		"Problems that this node sees in the cluster, and logs once a minute. This and the next ten metrics come from the "+
			"cluster's status, which each node reads every 10 seconds.")
	t.add("shards", cmp.Or(int(status.GetShards()), c.StoredShards), "Shards of the cluster.")
	t.add("shards_firing", status.GetShardsFiring(), "Shards whose leader holds its lease and fires timers.")
	t.add("replicas_wanted", status.GetCopies(), "Replicas that all shards together should have.")
	t.add("replicas_in_sync", status.GetCopiesWhole(), "Replicas that run and have caught up with their leaders.")
	t.add("moves", c.Observed.Moves, "Changes under way: replica moves, splits, and nodes that join or leave.")
	t.add("moves_stalled_seconds", c.Observed.MovesStalled,
		"For how long none of these changes has made progress, or 0 if there are none.")
	t.add("failure_domains", len(survives.GetDomains()), "Failure domains of the members, or 0 if they have none.")
	t.add("tolerated_node_failures", survives.GetNodeFailures(),
		"How many more nodes may fail before a Raft group loses its majority.")
	t.add("tolerated_domain_failures", survives.GetDomainFailures(),
		"How many more failure domains may fail before a Raft group loses its majority.")
	t.add("replacements_blocked", blocked, "Dead members that --replace-dead-after should have replaced by now, but cannot.")
	return t
}
