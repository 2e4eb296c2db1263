package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/replica/stale"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/shard/group"
)

const (
	// askTimeout bounds one question to a survivor, and askEvery is the pause between two.
	askTimeout = 2 * time.Second
	askEvery   = 500 * time.Millisecond
	// decisionPoll is how often a replica looks whether the recovery is decided.
	decisionPoll = 100 * time.Millisecond
)

// Deps are what a Coordinator needs from the rest of the node.
type Deps struct {
	DataDir *datadir.Dir
	Peers   *peerrpc.Peers
	// GossipMembers lists the nodes that say in gossip that they belong to a cluster.
	GossipMembers func() []string
	// SeedsAsked reports whether gossip has tried all known addresses once.
	SeedsAsked func() bool
	// Waiting is told what the recovery waits for, in words for the operator.
	Waiting func(reason string)
	Now     func() time.Time
	Logger  *slog.Logger
}

// Coordinator takes this node's part in a recovery. All its state is in node.json.
type Coordinator struct {
	deps Deps
	self string
}

// New returns a Coordinator. Its methods do nothing unless a recovery was prepared.
func New(deps Deps) *Coordinator {
	c := &Coordinator{deps: deps, self: deps.Peers.Self()}
	peerrpc.Recovery.Handle(deps.Peers, c.serveRecovery)
	return c
}

func (c *Coordinator) plan() *datadir.Recovery { return c.deps.DataDir.Record().Recovery }

func (c *Coordinator) serveRecovery(context.Context, peerrpc.Caller, peerrpc.None) (json.RawMessage, error) {
	return json.Marshal(c.plan())
}

// Decide collects the inventories of all survivors and records the decision. It does not decide while a node that is
// said to be lost runs.
func (c *Coordinator) Decide(ctx context.Context) error {
	plan := c.plan()
	if plan == nil || plan.Decided() {
		return nil
	}
	lastReason := ""
	for ctx.Err() == nil {
		lost := stringset.Minus(stringset.Keys(c.deps.DataDir.Record().Members), plan.Keep)
		// Read before gossip's members: only after the seeds were asked does a node's absence mean anything.
		seedsAsked := c.deps.SeedsAsked()
		inventories, errs := loop.All(stringset.Without(plan.Keep, c.self), func(node string) (datadir.Inventory, error) {
			return c.askInventory(ctx, node, plan.Keep)
		})
		for _, node := range c.deps.GossipMembers() {
			if slices.Contains(lost, node) {
				errs[node] = errors.New("it is said to be lost, but is running")
			}
		}
		if len(errs) == 0 && seedsAsked {
			maps.Copy(inventories, plan.Inventories)
			return c.deps.DataDir.DecideRecovery(&datadir.Recovery{Keep: plan.Keep, Inventories: inventories, Lost: lost})
		}
		if len(errs) > 0 {
			node := stringset.Keys(errs)[0]
			reason := fmt.Sprintf("the recovery waits for %s: %v", node, errs[node])
			c.deps.Waiting(reason)
			if reason != lastReason {
				lastReason = reason
				c.deps.Logger.Warn("recovery waits for a node", "node", node, "error", errs[node])
			}
		}
		loop.Sleep(ctx, askEvery)
	}
	return nil
}

func (c *Coordinator) askInventory(ctx context.Context, node string, keep []string) (datadir.Inventory, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	body, err := peerrpc.Recovery.Call(ctx, c.deps.Peers, node, peerrpc.None{})
	if err != nil {
		return datadir.Inventory{}, errors.New(nodereport.NoAnswer)
	}
	var theirs datadir.Recovery
	if err := json.Unmarshal(body, &theirs); err != nil || !slices.Equal(theirs.Keep, keep) {
		return datadir.Inventory{}, fmt.Errorf("stop it, and run carillon recover --keep %s there", strings.Join(keep, ","))
	}
	return theirs.Inventories[node], nil
}

// Apply waits until the recovery is decided, and does what follows from it for one replica. holders lists the nodes
// that have a replica of the group. forced says that this replica has just been made the group's only voter.
func (c *Coordinator) Apply(ctx context.Context, r stale.Replica, holders func() []string) (forced bool, err error) {
	plan, err := c.awaitDecision(ctx)
	if plan == nil {
		return false, err
	}
	own, err := r.Stores.LogPosition()
	if err != nil {
		return false, err
	}
	voter, furthest := chooseSoleVoter(plan, r.Group)
	isLost := func(node string) bool { return slices.Contains(plan.Lost, node) }
	switch {
	case voter == "":
		return false, nil
	case furthest.LastIndex == 0 && !slices.ContainsFunc(holders(), isLost):
		return false, nil // the group was created after the recovery was prepared
	case voter != c.self:
		r.VoteOnlyFrom(group.LogPosition{LastTerm: furthest.Term + metadata.TermLeap}, c.self)
		return false, nil
	case own.LastTerm != furthest.LastTerm || own.LastIndex != furthest.LastIndex:
		return false, nil // an earlier start has forced the configuration
	}
	c.deps.Logger.Warn("recovery made this replica the only voter; entries that it lacks are lost",
		"group", datadir.GroupDirName(r.Group), "entries", own.LastIndex)
	if err := c.deps.DataDir.MarkCurrent(r.Group); err != nil {
		return false, err
	}
	return true, r.Stores.ForceSoleVoter(voter, metadata.TermAbove(furthest.Term, c.deps.Now()))
}

// awaitDecision returns the decided recovery, or nil if there is none.
func (c *Coordinator) awaitDecision(ctx context.Context) (*datadir.Recovery, error) {
	for {
		if plan := c.plan(); plan == nil || plan.Decided() {
			return plan, nil
		}
		loop.Sleep(ctx, decisionPoll)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

// Pending reports whether there is a recovery that a state does not know of yet.
func (c *Coordinator) Pending(state *metadata.State) bool { return isPending(c.plan(), state) }

func isPending(plan *datadir.Recovery, state *metadata.State) bool {
	return plan != nil && plan.ID() != state.Recovered
}

// NextState returns the state that the leader of the metadata group has to commit for a pending recovery, else nil.
func (c *Coordinator) NextState(state *metadata.State) *metadata.State {
	record := c.deps.DataDir.Record()
	if !isPending(record.Recovery, state) {
		return nil
	}
	return stateAfter(state, record.Recovery, record.Disks)
}

// Finish forgets the recovery once a state has no lost nodes left.
func (c *Coordinator) Finish(state *metadata.State) error {
	plan := c.plan()
	if plan == nil || !plan.Decided() || plan.ID() != state.Recovered {
		return nil
	}
	for _, departure := range state.Departures {
		if departure == metadata.Removing {
			return nil
		}
	}
	return c.deps.DataDir.EndRecovery()
}
