package rebalance

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// With Config.ReplaceDeadAfter, the metadata leader does for a dead node what an operator's "cluster replace" does: it
// records the departure, and the ordinary moves follow. It counts a node's time by itself, from the start of its own
// leadership at the earliest. A node that was cut off for an hour has seen all others as down for an hour, and must not
// act on that when it comes to lead.

const (
	// deadNodesEvery is how often the leader looks for nodes that are down. That costs no call to another node.
	deadNodesEvery = time.Second
	// remindEvery is how often the log repeats why a dead node is not replaced.
	remindEvery = time.Minute
)

const beingReplaced = "is being replaced"

// absence is what the leader remembers of a member that is down.
type absence struct {
	since time.Time
	// obstacle is what the log last gave as the reason to wait, at loggedAt.
	obstacle string
	loggedAt time.Time
}

// deadNodeWatch lasts for one leadership of the metadata group. One goroutine touches it.
type deadNodeWatch struct {
	*Rebalancer
	leader   *metadata.Replica
	absences map[string]*absence // of the members that stay, have replicas and are down
	begun    []string            // the nodes whose replacement this leader has begun, until it ends
}

// replaceDeadNodes runs while this node leads the metadata group.
func (r *Rebalancer) replaceDeadNodes(ctx context.Context, leader *metadata.Replica) {
	defer r.deadNodes.Store(nil)
	w := &deadNodeWatch{Rebalancer: r, leader: leader, absences: map[string]*absence{}}
	loop.Every(ctx, deadNodesEvery, func() {
		if state := r.deps.Metadata.State(); state.Level >= metadata.UpdatesLevel && !r.deps.Stopping() {
			dead := w.look(ctx, state)
			r.deadNodes.Store(&dead)
		}
	})
}

// FillReport adds this node's setting for dead nodes to its report and, if it leads the metadata group, what it does.
func (r *Rebalancer) FillReport(report *logv1.NodeReport) {
	report.ReplaceDeadAfterMs = r.config.ReplaceDeadAfter.Milliseconds()
	if dead := r.deadNodes.Load(); dead != nil {
		report.DeadNodes = *dead
	}
}

// look begins at most one replacement, and says how it stands with each node that is down.
func (w *deadNodeWatch) look(ctx context.Context, state *metadata.State) (dead []*logv1.DeadNodeReport) {
	w.trackAbsences(state)
	w.logEndedReplacements(state)
	for _, node := range state.MemberIDs() {
		if down := w.absences[node]; down != nil {
			dead = append(dead, w.replaceIfDue(ctx, node, down))
		} else if state.Departures[node] == metadata.Replacing && !w.deps.Liveness.Running(node) {
			dead = append(dead, w.replacementUnderWay(state, node))
		}
	}
	return dead
}

func (w *deadNodeWatch) replaceIfDue(ctx context.Context, node string, down *absence) *logv1.DeadNodeReport {
	downFor := w.deps.Monotonic().Sub(down.since)
	if left := w.config.ReplaceDeadAfter - downFor; left > 0 {
		reason := fmt.Sprintf("is replaced in %v, unless it returns", left.Round(time.Second))
		return &logv1.DeadNodeReport{Node: node, Reason: reason}
	}
	if obstacle := w.replace(ctx, node, downFor); obstacle != "" {
		w.logObstacle(node, down, obstacle)
		return blockedReport(node, obstacle)
	}
	return &logv1.DeadNodeReport{Node: node, Reason: beingReplaced}
}

// replacementUnderWay describes a departure that is recorded. An operator may have asked for it before there is a spare.
func (w *deadNodeWatch) replacementUnderWay(state *metadata.State, node string) *logv1.DeadNodeReport {
	if slices.Contains(w.ExpectedHosts(state), node) {
		return blockedReport(node, noSpare(state, node))
	}
	return &logv1.DeadNodeReport{Node: node, Reason: beingReplaced}
}

func blockedReport(node, obstacle string) *logv1.DeadNodeReport {
	return &logv1.DeadNodeReport{Node: node, Reason: "is not replaced yet: " + obstacle, Blocked: true}
}

func noSpare(state *metadata.State, node string) string {
	return "there is no spare node; " + successorAdvice(state, node)
}

// trackAbsences notes since when members are down. A process that only lacks its disk runs, and is about to be rebuilt.
func (w *deadNodeWatch) trackAbsences(state *metadata.State) {
	maps.DeleteFunc(w.absences, func(node string, _ *absence) bool {
		return state.Departures[node] != metadata.Staying || !state.HasReplicas(node)
	})
	for _, node := range state.MemberIDs() {
		_, wasDown := w.absences[node]
		switch running := w.deps.Liveness.Running(node); {
		case running && wasDown:
			delete(w.absences, node)
			w.deps.Logger.Info("node is back, and will not be replaced", "node", node)
		case !running && !wasDown && state.Departures[node] == metadata.Staying && state.HasReplicas(node):
			w.absences[node] = &absence{since: w.deps.Monotonic()}
			w.deps.Logger.Warn("node is down, and will be replaced unless it returns",
				"node", node, "after", w.config.ReplaceDeadAfter)
		}
	}
}

// replace records the departure of a dead node, or says what stands in the way.
func (w *deadNodeWatch) replace(ctx context.Context, node string, downFor time.Duration) (obstacle string) {
	state := w.deps.Metadata.State() // it has the replacement that this round may have begun already
	next := state.Next()
	next.Departures[node] = metadata.Replacing
	if obstacle := w.obstacleTo(state, next, w.deps.Reports.Gather(ctx, state), node); obstacle != "" {
		return obstacle
	}
	if err := w.leader.Commit(ctx, next); err != nil { // it fails if the state has changed since the decision
		return err.Error()
	}
	delete(w.absences, node)
	w.begun = append(w.begun, node)
	w.deps.Logger.Warn("replacing dead node", "node", node, "down_for", downFor.Round(time.Second))
	return ""
}

// obstacleTo says why the state must not be followed by next, in which a node is replaced. It is empty if it may be.
func (r *Rebalancer) obstacleTo(state, next *metadata.State, reports nodereport.Reports, node string) string {
	if reports[node] != nil {
		return "it has just answered"
	}
	groups := groupsInUse(state, reports)
	if reason := whyNoMajority(groups); reason != "" {
		return reason
	}
	if other := departureUnderWay(state, groups, node); other != "" {
		return "only one node is replaced at a time, and " + other + " has not left yet"
	}
	if state.Level < metadata.DomainsLevel && len(domainNames(state.MemberIDs(), r.announcedDomains(state))) > 0 {
		return fmt.Sprintf("replicas follow failure domains only from feature level %d on", metadata.DomainsLevel)
	}
	down := r.deps.Liveness.DownMembers(state)
	hosts := r.ExpectedHosts(next)
	if slices.Contains(hosts, node) || len(stringset.Minus(hosts, down)) < state.ReplicationFactor {
		return noSpare(state, node)
	}
	if planned := replan(next, hosts, down, anyShard); planned != nil {
		return unfitSuccessor(state, planned, reports, node)
	}
	return ""
}

// departureUnderWay names a node that is being removed or replaced, if the dead node has to wait for it.
//
// A departure whose successor has died would never end. So the dead node does not wait if groups wait for its vote, and
// the departing node has nothing left that could move.
func departureUnderWay(state *metadata.State, groups []groupView, dead string) string {
	awaited := func(v *groupView) []string { return stringset.Minus(v.wantVoters, v.servers.GetVoters()) }
	holdsUp := len(groupsWhere(groups, func(v *groupView) bool { return slices.Contains(awaited(v), dead) })) > 0
	for _, node := range stringset.Keys(state.Departures) {
		canMove := groupsWhere(groups, func(v *groupView) bool {
			stuck := slices.ContainsFunc(awaited(v), func(successor string) bool { return v.closed[successor] == noAnswer })
			return slices.Contains(v.servers.GetVoters(), node) && !slices.Contains(v.wantVoters, node) && !stuck
		})
		if state.Departures[node] != metadata.Draining && (!holdsUp || len(canMove) > 0) {
			return node
		}
	}
	return ""
}

// unfitSuccessor says why a node that would take over a shard of the dead node should not. A node accepts replicas beyond
// its limits, so a replacement could take a second node down.
func unfitSuccessor(state, planned *metadata.State, reports nodereport.Reports, dead string) string {
	for _, shard := range state.ShardsOf(dead) {
		for _, node := range stringset.Minus(planned.Placement[shard], state.Placement[shard]) {
			switch report := reports[node]; {
			case report == nil:
				return "the spare node " + node + " " + noAnswer
			case report.Memory != "":
				return "the spare node " + node + " is short of memory"
			case report.Disk != "":
				return "the spare node " + node + " is short of disk space"
			}
		}
	}
	return ""
}

func (w *deadNodeWatch) logObstacle(node string, down *absence, obstacle string) {
	if now := w.deps.Monotonic(); obstacle != down.obstacle || now.Sub(down.loggedAt) >= remindEvery {
		down.obstacle = obstacle
		down.loggedAt = now
		w.deps.Logger.Warn("dead node is not replaced yet", "node", node, "reason", obstacle)
	}
}

func (w *deadNodeWatch) logEndedReplacements(state *metadata.State) {
	w.begun = slices.DeleteFunc(w.begun, func(node string) bool {
		if _, isMember := state.Members[node]; !isMember {
			w.deps.Logger.Info("dead node replaced", "node", node, "members", strings.Join(state.MemberIDs(), ","))
		}
		return state.Departures[node] == metadata.Staying
	})
}
