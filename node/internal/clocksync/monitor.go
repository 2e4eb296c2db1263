package clocksync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	"github.com/carillon-timers/carillon/transport/peer"
)

const (
	compareEvery = time.Second
	// compareUncheckedEvery is the pause until the first comparison has succeeded, since the node cannot lead before.
	compareUncheckedEvery = 50 * time.Millisecond
	compareTimeout        = 500 * time.Millisecond
	// standAfterElections is how many election time-outs a group may lack a leader before a node with a skewed clock
	// stands after all. That node goes by the others' time, and late is better than never.
	standAfterElections = 6
)

// Liveness is what a Monitor needs of *liveness.View.
type Liveness interface {
	RunningPeers() []string
	StoredPeers() []string
	Stays(node string) bool
}

// Config is the configuration of a Monitor.
type Config struct {
	ElectionTimeout time.Duration
}

// Deps are what a Monitor needs from the rest of the node.
type Deps struct {
	Clock    *Clock
	Peers    *peerrpc.Peers
	Liveness Liveness
	// Gossiping returns the processes that gossip sees, which includes nodes that are not members yet.
	Gossiping func() map[string]gossip.Peer
	// TransferLeaderships gives each shard that this node leads to the node that pick names, in bounded time.
	TransferLeaderships func(ctx context.Context, pick func(state *metadata.State, shard int) string)
}

// Monitor compares the clock with those of the other nodes, and keeps a node with a skewed clock from leading.
type Monitor struct {
	config Config // set before sharing
	deps   Deps   // set before sharing

	mu        sync.Mutex
	vacancies map[uint32]vacancy // by Raft group; guarded by mu
}

// vacancy is a period in which Raft kept wanting to start an election, and this node did not stand.
type vacancy struct{ since, lastAsked time.Time }

// New returns a Monitor.
func New(config Config, deps Deps) *Monitor {
	m := &Monitor{config: config, deps: deps, vacancies: map[uint32]vacancy{}}
	peerrpc.Clock.Handle(deps.Peers, m.serveClock)
	return m
}

// Run compares clocks until the context ends: every second, and at once after a step. It fails if another node says that
// this node's disk was replaced, because these are the first calls that a node makes to all others.
func (m *Monitor) Run(ctx context.Context) error {
	clock := m.deps.Clock
	for ctx.Err() == nil {
		if err := m.compareWithAll(ctx); err != nil {
			return err
		}
		pause := compareEvery
		_, isSkewed := clock.Problem()
		switch {
		case clock.Healthy():
		case !isSkewed:
			pause = compareUncheckedEvery
		case slices.ContainsFunc(m.deps.Liveness.RunningPeers(), m.CanLead):
			m.deps.TransferLeaderships(ctx, m.Successor)
		}
		loop.Wait(ctx, pause, clock.stepSeen)
	}
	return nil
}

func (m *Monitor) compareWithAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	m.deps.Clock.Now() // notices a step, even on an idle node
	others := m.otherNodes()
	answers, silent := loop.All(others, func(node string) (peerrpc.None, error) {
		return peerrpc.None{}, m.sampleClockOf(ctx, node)
	})
	m.deps.Clock.evaluate(round{asked: len(others), answered: len(answers)})
	for _, err := range silent {
		refused, isRefusal := errors.AsType[*peer.HandshakeError](err)
		if isRefusal && refused.Code == peer.RefusedDisk {
			return fmt.Errorf("this node was removed from its cluster, or %w (%s). If it was removed, disable its service. "+
				"Otherwise %s", metadata.ErrDiskChanged, refused.Message, datadir.StartEmptyAdvice)
		}
	}
	return nil
}

// otherNodes lists the nodes to ask. Before gossip has found any, a restarted node must not take itself for alone.
func (m *Monitor) otherNodes() []string {
	nodes := stringset.Keys(m.deps.Gossiping())
	if len(nodes) < 2 {
		nodes = append(nodes, m.deps.Liveness.StoredPeers()...)
	}
	nodes = append(nodes, m.deps.Liveness.RunningPeers()...)
	slices.Sort(nodes)
	return stringset.Without(slices.Compact(nodes), m.deps.Peers.Self())
}

// sampleClockOf fails if the node does not answer. An older version answers, but without its time.
func (m *Monitor) sampleClockOf(ctx context.Context, node string) error {
	clock := m.deps.Clock
	_, sent := clock.read()
	wall, err := peerrpc.Clock.Call(ctx, m.deps.Peers, node, peerrpc.None{})
	_, received := clock.read()
	if peerrpc.IsOlder(err) {
		return nil
	}
	if err != nil {
		return err
	}
	clock.record(node, roundTrip{sent: sent, received: received}, wall)
	return nil
}

// serveClock returns the uncorrected wall clock. A corrected one would only echo the caller's own opinion.
func (m *Monitor) serveClock(context.Context, peerrpc.Caller, peerrpc.None) (time.Time, error) {
	wall, _ := m.deps.Clock.read()
	return wall, nil
}

// CanLead reports whether another node may be given a leadership: it stays, and its clock is not known to be wrong.
func (m *Monitor) CanLead(node string) bool {
	return m.deps.Liveness.Stays(node) && m.deps.Clock.Agrees(node)
}

// Successor is the first node with a replica of the shard that CanLead. It is empty if there is none.
func (m *Monitor) Successor(state *metadata.State, shard int) string {
	for _, node := range state.ReplicasOf(shard) {
		if m.CanLead(node) {
			return node
		}
	}
	return ""
}

// MayStand reports whether this node may stand for election in a Raft group: if its clock is healthy, or if no other
// node has been elected for long. Raft asks each time its election timer expires.
func (m *Monitor) MayStand(group uint32) bool {
	if m.deps.Clock.Healthy() {
		return true
	}
	now := m.deps.Clock.sources.Monotonic()
	patience := standAfterElections * m.config.ElectionTimeout
	m.mu.Lock()
	defer m.mu.Unlock()
	v, known := m.vacancies[group]
	if !known || now.Sub(v.lastAsked) > patience/2 {
		v.since = now // Raft has not asked for a while, so the group had a leader meanwhile
	}
	v.lastAsked = now
	m.vacancies[group] = v
	return now.Sub(v.since) > patience
}
