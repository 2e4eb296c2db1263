package overview

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// addDeadNodes adds to a status what the metadata leader does about dead nodes. That leader's setting alone counts, so a
// node with another setting is a problem: the cluster would change its ways at an election.
func addDeadNodes(status *carillonv1.StatusResponse, state *metadata.State, reports nodereport.Reports) {
	leader := reports[status.DirectoryLeader]
	if leader == nil {
		return
	}
	if leader.ReplaceDeadAfterMs > 0 {
		status.ReplaceDeadAfter = durationpb.New(replaceDeadAfter(leader))
	}
	for _, dead := range leader.DeadNodes {
		// The leader's list may be a second old.
		if _, isMember := state.Members[dead.Node]; isMember && reports[dead.Node] == nil {
			shown := &carillonv1.DeadNode{Node: dead.Node, Reason: dead.Reason, Blocked: dead.Blocked}
			status.DeadNodes = append(status.DeadNodes, shown)
		}
	}
	for _, node := range stringset.Keys(reports) {
		if own := replaceDeadAfter(reports[node]); own != replaceDeadAfter(leader) {
			reason := fmt.Sprintf("has --replace-dead-after %v, but that of the metadata group's leader %s counts, which is %v; "+
				"give all nodes the same", own, status.DirectoryLeader, replaceDeadAfter(leader))
			status.Troubles = append(status.Troubles, nodeProblem(node, reason))
		}
	}
}

func replaceDeadAfter(report *logv1.NodeReport) time.Duration {
	return time.Duration(report.ReplaceDeadAfterMs) * time.Millisecond
}
