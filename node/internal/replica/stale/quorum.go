package stale

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// askTimeout bounds one round of a quorum check, and askEvery is the pause between two.
	askTimeout = 2 * time.Second
	askEvery   = 500 * time.Millisecond
)

// quorumCheck asks the other replicas of a group how far they have come.
type quorumCheck struct {
	group uint32
	// own is what this replica has. It is nil if its log cannot be read.
	own *logv1.Standing
	// cause says why the check is needed, and waiting is told whom it waits for.
	cause   string
	waiting func(reason string)
}

// AwaitQuorum returns when a quorum check for a replica with a damaged log would succeed. Until then the log must not
// be discarded, because it may be the only one with some committed entries.
func (g *Guard) AwaitQuorum(ctx context.Context, group uint32, waiting func(reason string)) error {
	_, _, err := g.runCheck(ctx, quorumCheck{group: group, cause: "its log is damaged", waiting: waiting})
	return err
}

// answersNeeded is how many other voters must answer, so that one of them is in every majority that this replica may
// have been part of, including a majority of the next configuration.
func answersNeeded(voters, otherVoters int) int { return max(1, min(otherVoters, voters/2+1)) }

// runCheck asks until enough voters have answered, and returns the furthest position among the answers. Who the voters
// are is decided by the replica with the most advanced log, which may be this one. There are no voters if a shard's
// group has never formed, which all its nodes must confirm.
func (g *Guard) runCheck(ctx context.Context, check quorumCheck) (group.LogPosition, []string, error) {
	voters := check.own.GetVoters()
	lastReason := ""
	for ctx.Err() == nil {
		asked := stringset.Without(append(stringset.Minus(g.possibleHolders(check.group), voters), voters...), g.self)
		answers, errs := g.AskPositions(ctx, check.group, asked)
		if check.own != nil {
			answers[g.self] = check.own
		}
		var furthest group.LogPosition
		furthest, voters = furthestOf(answers)

		counted := stringset.Without(voters, g.self)
		needed := answersNeeded(len(voters), len(counted))
		if len(voters) == 0 {
			counted = asked
			needed = max(1, len(asked))
		}
		var silent []string
		for _, node := range counted {
			if answers[node] == nil {
				silent = append(silent, describeSilent(node, errs[node]))
			}
		}
		if len(counted)-len(silent) >= needed && (len(voters) > 0 || g.mayBeUnformed(check.group)) {
			return furthest, voters, nil
		}

		if reason := waitReason(check.cause, silent); reason != lastReason {
			lastReason = reason
			g.deps.Logger.Warn("replica waits for a quorum check", "group", datadir.GroupDirName(check.group), "reason", reason)
			check.waiting(reason)
		}
		loop.Sleep(ctx, askEvery)
	}
	return group.LogPosition{}, nil, ctx.Err()
}

// mayBeUnformed reports whether it is believable that no replica of a group has a configuration.
func (g *Guard) mayBeUnformed(id uint32) bool {
	return id != metadata.Group && !g.deps.Metadata.State().Moves[int(id)].Founded
}

// possibleHolders lists the nodes that may have a replica of a group.
func (g *Guard) possibleHolders(id uint32) []string {
	if id != metadata.Group {
		return g.deps.Metadata.State().ReplicasOf(int(id))
	}
	if members := g.deps.DataDir.Record().Members; len(members) > 0 {
		return stringset.Keys(members)
	}
	return g.deps.GossipMembers()
}

// AskPositions asks other nodes once for the log positions of their replicas of a group.
func (g *Guard) AskPositions(ctx context.Context, id uint32, nodes []string) (map[string]*logv1.Standing, map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	question := &logv1.AskStanding{DiskNumber: g.deps.DataDir.Record().DiskNumber}
	return loop.All(nodes, func(node string) (*logv1.Standing, error) {
		return peerrpc.LogPosition.CallGroup(ctx, g.deps.Peers, node, id, question)
	})
}

// furthestOf joins the answers, and returns the voters as the most advanced replica knows them.
func furthestOf(answers map[string]*logv1.Standing) (furthest group.LogPosition, voters []string) {
	for _, node := range stringset.Keys(answers) {
		answer := answers[node]
		position := group.LogPosition{Term: answer.Term, LastTerm: answer.LastTerm, LastIndex: answer.LastIndex}
		if len(answer.Voters) > 0 && (len(voters) == 0 || position.Reaches(furthest)) {
			voters = answer.Voters
		}
		furthest = furthest.Join(position)
	}
	return furthest, voters
}

func waitReason(cause string, silent []string) string {
	awaited := "the other nodes"
	if len(silent) > 0 {
		awaited = strings.Join(silent, " and ")
	}
	return fmt.Sprintf("%s; before it votes, it needs the log position of %s", cause, awaited)
}

// describeSilent names a node that did not answer, with advice if it never will.
func describeSilent(node string, err error) string {
	if peerrpc.IsOlder(err) {
		return node + " (whose version cannot answer: upgrade it)"
	}
	return node
}

// serveLogPosition answers another node's quorum check.
func (g *Guard) serveLogPosition(
	_ context.Context, from peerrpc.Caller, question *logv1.AskStanding,
) (*logv1.Standing, error) {
	// An earlier disk of the asker must not be able to promise anything after the position is read.
	if err := g.RetireDisksBefore(from.Node, question.DiskNumber); err != nil {
		return nil, errors.Join(shard.ErrUnavailable, err)
	}
	stores := g.deps.Replicas.Stores(from.Group)
	if stores == nil || g.deps.DataDir.IsLost(from.Group) {
		return nil, shard.ErrUnavailable
	}
	position, err := stores.LogPosition()
	if err != nil {
		return nil, errors.Join(shard.ErrUnavailable, err)
	}
	voters, running := g.deps.Replicas.RunningVoters(from.Group)
	if !running {
		voters, err = stores.Voters()
		if err != nil {
			return nil, errors.Join(shard.ErrUnavailable, err)
		}
	}
	return positionToProto(position, voters), nil
}

func positionToProto(position group.LogPosition, voters []string) *logv1.Standing {
	return &logv1.Standing{Term: position.Term, LastTerm: position.LastTerm, LastIndex: position.LastIndex, Voters: voters}
}
