package overview

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// problem is something wrong with a replica or a node. The API calls it a trouble.
type problem = carillonv1.ReplicaTrouble

// gossipGrace is how long gossip may miss a node that answers, as it does at a start, before that is a problem.
const gossipGrace = 5 * time.Second

const (
	emptyDataDir = "runs with an empty data directory, and waits to be admitted"
	dataGone     = "is not on disk: the node's data directory was deleted or replaced"
	notInGossip  = "the node answers, but gossip does not see it; open the gossip ports between the nodes, for TCP and UDP"
)

func nodeProblem(node, reason string) *problem {
	return &problem{Node: node, Shard: nodereport.OfNode, Reason: reason}
}

// reportedProblems lists, by node and shard, what the reports show to be wrong. A missing report is a problem too. A
// replica has one problem at most, which countReplicas relies on.
func (v *Viewer) reportedProblems(state *metadata.State, reports nodereport.Reports) []*problem {
	var problems []*problem
	for _, node := range state.MemberIDs() {
		report := reports[node]
		if failure := report.GetDirectoryFailed(); failure != "" {
			problems = append(problems, &problem{Node: node, Shard: nodereport.OfMetadataGroup, Failed: true, Reason: failure})
		}
		for _, about := range []struct{ topic, reason string }{
			{"clock", report.GetClock()},
			{"disk", report.GetDisk()},
			{"memory", report.GetMemory()},
			{"certificate", report.GetCertificate()},
			{"far-timers", report.GetFarTimers()},
		} {
			if about.reason != "" {
				problems = append(problems, &problem{Node: node, Shard: nodereport.OfNode, Reason: about.reason, Topic: about.topic})
			}
		}
		for _, shard := range state.ShardsOf(node) {
			if reason, failed := v.replicaProblem(reports, node, shard); reason != "" {
				problems = append(problems, &problem{Node: node, Shard: int32(shard), Failed: failed, Reason: reason})
			}
		}
	}
	return slices.Concat(problems, zoneProblems(state, reports), securityProblems(reports))
}

// replicaProblem says why a node's replica of a shard is not in sync. The reason is empty if it is.
func (v *Viewer) replicaProblem(reports nodereport.Reports, node string, shard int) (reason string, failed bool) {
	replica := nodereport.ReplicaOf(reports[node], shard)
	switch {
	case reports[node] == nil:
		return nodereport.NoAnswer, false
	case replica == nil:
		return nodereport.NotOpen, false
	case replica.Failed != "":
		return replica.Failed, true
	case slices.Contains(v.deps.Fence.DataGone(), node): // the replica writes to deleted files, and does not notice
		return dataGone, false
	}
	return replica.Waits, false
}

// gossipProblems names the nodes that have reported but are missing from this node's gossip, and the members that gossip
// sees running without their data.
func (v *Viewer) gossipProblems(state *metadata.State, reports nodereport.Reports) []*problem {
	var problems []*problem
	for _, node := range stringset.Keys(reports) {
		if _, found := v.deps.Gossip.Find(node); !found && v.deps.Gossip.Absence(state.Members[node]) > gossipGrace {
			problems = append(problems, nodeProblem(node, notInGossip))
		}
	}
	for _, node := range state.MemberIDs() {
		if v.deps.Liveness.RunsEmpty(node) {
			problems = append(problems, nodeProblem(node, emptyDataDir))
		}
	}
	return problems
}

// askForProblems collects the problems for which a report has no field. A node of an older version tells none, so errors
// are ignored.
func (v *Viewer) askForProblems(ctx context.Context, nodes []string) []*problem {
	ctx, cancel := context.WithTimeout(ctx, nodereport.Timeout)
	defer cancel()
	conditions, _ := peerrpc.Condition.CallAll(ctx, v.deps.Peers, nodes, peerrpc.None{})
	var problems []*problem
	for _, node := range nodes {
		for _, reason := range conditions[node].Problems {
			problems = append(problems, nodeProblem(node, reason))
		}
	}
	return problems
}

// zoneProblems names the nodes whose time zone database is older than another's. A shard's leader computes the next due
// time of a recurring timer, so with different rules that time would depend on who leads.
func zoneProblems(state *metadata.State, reports nodereport.Reports) []*problem {
	var newest, newestNode string
	for _, node := range state.MemberIDs() {
		if release := reports[node].GetZoneRelease(); release > newest {
			newest = release
			newestNode = node
		}
	}
	var problems []*problem
	for _, node := range state.MemberIDs() {
		if release := reports[node].GetZoneRelease(); release != "" && release != newest {
			reason := fmt.Sprintf("has the time zones of IANA %s, and %s those of %s; give all nodes the same (--zoneinfo)",
				release, newestNode, newest)
			problems = append(problems, nodeProblem(node, reason))
		}
	}
	return problems
}

// securityProblems names the nodes whose authentication or TLS is weaker than another's. One open node opens the whole
// cluster, and a worker must be accepted by all nodes.
func securityProblems(reports nodereport.Reports) []*problem {
	var (
		anyAuth      bool
		issuer       string
		strictestTLS uint32
	)
	lastKnownTLS := uint32(len(listen.TLSModes) - 1) // a newer version may have more modes
	for _, report := range reports {
		anyAuth = anyAuth || report.Auth
		issuer = max(issuer, report.Issuer)
		strictestTLS = max(strictestTLS, min(report.Tls, lastKnownTLS))
	}
	var problems []*problem
	for _, node := range stringset.Keys(reports) {
		report := reports[node]
		if anyAuth && !report.Auth {
			problems = append(problems, nodeProblem(node, "runs without --auth, unlike others, so it accepts any call from anyone"))
		} else if report.Issuer != issuer {
			reason := fmt.Sprintf("accepts no JWTs of %s, unlike others; give all nodes the same --jwt-issuer", issuer)
			problems = append(problems, nodeProblem(node, reason))
		}
		if report.Tls < strictestTLS {
			reason := fmt.Sprintf("its TLS mode is %s, that of others %s", tlsModeName(report.Tls), tlsModeName(strictestTLS))
			problems = append(problems, nodeProblem(node, reason))
		}
	}
	return problems
}

func tlsModeName(step uint32) string {
	if step == 0 {
		return "none"
	}
	return listen.TLSModes[step]
}
