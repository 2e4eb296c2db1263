package doctorcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const (
	// ofNode is the shard number with which the contract marks a problem of a whole node.
	ofNode = -2
	// safeReplicas is the fewest replicas with which a shard survives a failure.
	safeReplicas = 3
	// stuckAfter is for how long moves may make no progress, as in the alert CarillonMovesStuck.
	stuckAfter = 10 * time.Minute
)

func checkAvailability(f *facts, o *outcome) string {
	reason := cmp.Or(f.status.NotReady, "some shards have no leader that fires")
	notReady := finding{
		Severity: critical,
		Problem:  fmt.Sprintf("as %s sees it, the cluster is not ready: %s", f.status.NodeID, reason),
		Remedy:   "Start the nodes that are down, with their data directories. Wipe nothing.",
		Docs:     "docs/operations/troubleshooting.md#the-cluster-is-not-ready",
	}
	switch {
	case f.knowsNoMembers():
		notReady.Remedy = "Ask the other nodes too. If all have lost their data directories, they wait for ever: " +
			"recover from the total loss (docs/operations/backup.md#recover-from-a-total-loss)."
	case len(f.silent) == 0:
		notReady.Remedy = "Follow the runbook for this cause. Stop no node meanwhile."
	}
	switch {
	case !f.status.Ready:
		o.add(notReady)
	case f.status.DirectoryLeader == "":
		notReady.Problem = "the metadata group has no leader, so nodes, tokens and settings cannot be changed"
		o.add(notReady)
	}
	return fmt.Sprintf("%s with a leader that fires timers", render.Plural(f.status.Shards, "shard"))
}

func checkNodes(f *facts, o *outcome) string {
	for _, node := range f.down() {
		o.add(finding{
			Severity: critical,
			Problem:  "down, or cut off from " + f.status.NodeID,
			Remedy: "Start each node that is down. If a machine is gone for good, run carillon cluster replace. " +
				"Stop no other node meanwhile.",
			Docs: "docs/operations/troubleshooting.md#a-node-is-down",
		}, node)
	}
	for _, dead := range f.status.DeadNodes {
		if dead.Blocked {
			o.add(finding{
				Severity: warning,
				Problem:  "cannot be replaced automatically: " + dead.Reason,
				Remedy:   "Add a spare node, or bring this one back.",
				Docs:     "docs/operations/troubleshooting.md#a-dead-node-is-not-replaced",
			}, dead.Node)
		}
	}
	for _, n := range f.nodes {
		if n.NotReady != "" && f.status.Ready { // otherwise every node would repeat the cluster's reason
			o.add(finding{
				Severity: warning,
				Problem:  "not ready: " + n.NotReady,
				Remedy:   "Wait if it is catching up. Stop no other node meanwhile.",
				Docs:     "docs/operations/troubleshooting.md#a-node-is-not-ready",
			}, n.Node)
		}
	}
	for _, trouble := range f.status.Troubles {
		hasOwnCheck := isAboutBackups(trouble) || trouble.Topic != "" && !slices.Contains(f.silent, trouble.Node)
		if trouble.Shard == ofNode && !hasOwnCheck {
			o.add(finding{
				Severity: warning,
				Problem:  trouble.Reason,
				Remedy:   "Look this problem up in the runbook. The node's log has details.",
				Docs:     "docs/operations/troubleshooting.md#the-status-lists-a-problem",
			}, trouble.Node)
		}
	}
	if f.knowsNoMembers() {
		o.Result = max(o.Result, unknown)
		return f.status.NodeID + " runs, but does not know the cluster's members"
	}
	return render.Plural(max(len(f.members), len(f.nodes)), "node") + " running"
}

// down lists the members that do not run. Without the metadata, it goes by who gave no checkup.
func (f *facts) down() []string {
	if !f.knowsCluster() {
		return f.silent
	}
	var down []string
	for _, member := range f.members {
		if !member.Alive {
			down = append(down, member.ID)
		}
	}
	return down
}

// failedReplicaRemedy never advises emptying the data directory that has the only replica.
func failedReplicaRemedy(trouble client.ReplicaTrouble, replicas int) string {
	const (
		upgrade = "Upgrade the node if its version is too old. "
		restore = "Keep the data directory: no other node has this replica. " +
			"Put back a copy of the directory, or restore a backup into a new cluster; both lack the newer timers."
	)
	switch {
	case replicas != 1:
		return upgrade + "Otherwise, if the other replicas are healthy, treat it as a lost disk."
	case strings.Contains(trouble.Reason, "damaged"):
		return restore
	}
	return upgrade + "If that does not help: " + restore
}

func checkReplicas(f *facts, o *outcome) string {
	status := f.status
	perShard := status.Copies / max(status.Shards, 1)
	if perShard < safeReplicas {
		remedy := "Run carillon cluster copies 3."
		if status.Members < safeReplicas {
			remedy = "Add nodes until there are three."
		}
		o.add(finding{
			Severity: critical,
			Problem:  fmt.Sprintf("each shard has only %s, so one failure stops it", render.Plural(perShard, "replica")),
			Remedy:   remedy,
			Docs:     "docs/operations/sizing.md#nodes",
		})
	}
	var lagging []string
	for _, trouble := range status.Troubles {
		switch {
		case trouble.Failed:
			o.add(finding{
				Severity: critical,
				Problem:  "a replica has failed: " + trouble.Reason,
				Remedy:   failedReplicaRemedy(trouble, perShard),
				Docs:     "docs/operations/troubleshooting.md#a-replica-has-failed",
			}, trouble.Node)
		case trouble.Shard >= 0 && !slices.Contains(lagging, trouble.Node+" ("+trouble.Reason+")"):
			lagging = append(lagging, trouble.Node+" ("+trouble.Reason+")")
		}
	}
	inSync := fmt.Sprintf("%d of %d replicas are in sync", status.CopiesWhole, status.Copies)
	if status.CopiesWhole < status.Copies {
		if len(lagging) > 0 {
			inSync += "; missing on " + strings.Join(lagging, ", ")
		}
		o.add(finding{
			Severity: warning,
			Problem:  inSync,
			Remedy:   "Stop no node until carillon cluster status says healthy.",
			Docs:     "docs/operations/troubleshooting.md#replicas-are-not-in-sync",
		})
	}
	return inSync
}

func checkMoves(f *facts, o *outcome) string {
	if len(f.status.Moves) == 0 {
		return "none under way"
	}
	var stalled time.Duration
	for _, n := range f.nodes {
		stalled = max(stalled, n.MovesStalled)
	}
	moves := finding{
		Severity: note,
		Problem:  fmt.Sprintf("%s under way; the first: %s", render.Plural(len(f.status.Moves), "move"), f.status.Moves[0].Reason),
		Remedy:   "Follow them with carillon cluster status.",
		Docs:     "docs/operations/troubleshooting.md#moves-are-stuck",
	}
	if stalled >= stuckAfter {
		moves.Severity = warning
		moves.Problem = fmt.Sprintf("no progress for %s: %s", render.Duration(stalled.Round(time.Minute)), moves.Problem)
		moves.Remedy = "Start or replace the node that they wait for."
	}
	o.add(moves)
	return ""
}

func checkDomains(f *facts, o *outcome) string {
	const docs = "docs/operations/failure-domains.md#what-the-cluster-survives"
	switch survives := f.status.Survives; {
	case len(survives.Domains) == 0:
		// With as many nodes as replicas there is only one placement, and labels would not change it.
		grade := note
		if f.status.Members*f.status.Shards > f.status.Copies {
			grade = warning
		}
		o.add(finding{
			Severity: grade,
			Problem:  "no node has a failure domain, so one zone or rack may hold a majority of a shard",
			Remedy:   "Spread the nodes over three domains, and start each with --failure-domain.",
			Docs:     docs,
		})
	case survives.DomainFailures == 0:
		o.add(finding{
			Severity: warning,
			Problem:  "the cluster would not survive the loss of a domain: " + survives.Reason,
			Remedy:   "Keep nodes running in at least three domains, and give every node a --failure-domain.",
			Docs:     docs,
		})
	}
	byHost := map[string][]string{}
	for _, n := range f.nodes {
		byHost[n.Hostname] = append(byHost[n.Hostname], n.Node)
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		if host != "" && len(byHost[host]) > 1 {
			o.add(finding{
				Severity: warning,
				Problem:  "these nodes share the machine " + host,
				Remedy:   "Give each node a machine of its own.",
				Docs:     "docs/operations/sizing.md#nodes",
			}, byHost[host]...)
		}
	}
	return "survives " + f.status.Survives.Summary
}

func checkVersions(f *facts, o *outcome) string {
	const docs = "docs/operations/upgrade.md"
	versions := distinct(f.members, func(m client.Member) string { return m.Version })
	if len(versions) > 1 {
		o.add(finding{
			Severity: warning,
			Problem:  "the nodes run different versions: " + strings.Join(versions, ", "),
			Remedy:   "Finish the upgrade, or roll it back.",
			Docs:     docs,
		})
	} else if behind := f.status.LevelHeldBackBy; len(behind) > 0 {
		o.add(finding{
			Severity: warning,
			Problem:  fmt.Sprintf("holding the cluster at feature level %d", f.status.Level),
			Remedy:   "Start and upgrade these nodes, or remove them.",
			Docs:     docs,
		}, behind...)
	}
	if f.status.LevelHeld {
		o.add(finding{
			Severity: warning,
			Problem:  fmt.Sprintf("--hold-feature-level keeps the cluster at level %d, without the newer features", f.status.Level),
			Remedy:   "Once you trust the new version, run carillon cluster finalize. Otherwise roll back.",
			Docs:     "docs/operations/upgrade.md#finalize",
		})
	}
	for _, node := range f.silent {
		if !slices.Contains(f.down(), node) {
			o.add(finding{
				Severity: warning,
				Problem:  "not checked: it runs an older version, or did not answer in time",
				Remedy:   "Upgrade it, or run the doctor again.",
				Docs:     docs,
			}, node)
		}
	}
	return fmt.Sprintf("%s, feature level %d", f.status.Version, f.status.Level)
}

// checkBootstrap looks for options that were needed to create the cluster, and can now create a second one.
func checkBootstrap(f *facts, o *outcome) string {
	const docs = "docs/operations/install.md#pin-the-cluster-id"
	pin := "--cluster-id " + cmp.Or(f.status.ClusterID, "ID")
	for _, n := range f.nodes {
		switch {
		case n.ClusterIDPinned: // the node ignores --bootstrap-expect
		case n.BootstrapExpect > 0:
			o.add(finding{
				Severity: warning,
				Problem: fmt.Sprintf("--bootstrap-expect %d is still set and the cluster ID is not pinned, "+
					"so lost disks can lead to a second, empty cluster", n.BootstrapExpect),
				Remedy: "Add " + pin + ", and restart the nodes one at a time.",
				Docs:   docs,
			}, n.Node)
		default:
			o.add(finding{
				Severity: note,
				Problem:  "the cluster ID is not pinned, so with an empty data directory it joins whichever cluster it finds",
				Remedy:   "Add " + pin + ".",
				Docs:     docs,
			}, n.Node)
		}
	}
	return "the cluster ID is pinned"
}

// distinct lists the different values that the items have, sorted.
func distinct[T any](items []T, value func(T) string) []string {
	var values []string
	for _, item := range items {
		values = append(values, value(item))
	}
	slices.Sort(values)
	return slices.Compact(values)
}
