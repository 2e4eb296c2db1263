package metadata

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard"
)

// ErrNotReady answers calls until the node belongs to a cluster and has heard its state from a majority.
var ErrNotReady = fmt.Errorf(
	"%w: the node is in no cluster yet, or has not reached a majority since its start (/readyz and its log say which)",
	shard.ErrUnavailable)

// latestEvery is how often AwaitLatest looks.
const latestEvery = 10 * time.Millisecond

// Deps are what a Store needs from the rest of the node.
type Deps struct {
	Peers *peerrpc.Peers
	// MembersBelow lists the members whose version does not know a feature level.
	MembersBelow func(state *State, level uint32) []string
	// LevelHeld reports whether a member holds the feature level on purpose.
	LevelHeld func() bool
	// Spread reports whether all members that answer have a state, or a newer one.
	Spread func(ctx context.Context, state *State) bool
	// CheckWritable refuses updates while this node must not acknowledge any.
	CheckWritable func() error
}

// Store is this node's access to the metadata.
type Store struct {
	deps    Deps     // set before sharing
	machine *machine // set before sharing
	// replica is nil until the node belongs to a cluster, and while its replica is being reopened.
	replica atomic.Pointer[Replica]
	// updating lets the callers of this node take turns, so that they do not overtake each other's updates.
	updating turnLock
}

// New returns a Store with the empty state.
func New(deps Deps) *Store {
	s := &Store{deps: deps, machine: newMachine(deps.Peers.Self()), updating: newTurnLock()}
	peerrpc.Metadata.Handle(deps.Peers, s.serveAsLeader)
	return s
}

// State returns the newest state that this node has heard of. It may be stale; see Latest.
func (s *Store) State() *State {
	state, _ := s.machine.watch()
	return state
}

// Watch returns State, and a channel that is closed when there is a newer one.
func (s *Store) Watch() (state *State, changed <-chan struct{}) { return s.machine.watch() }

// Replica returns this node's replica while it runs, else nil.
func (s *Store) Replica() *Replica { return s.replica.Load() }

// Leader is the node that leads the metadata group, as far as this node knows. It is empty if there is none.
func (s *Store) Leader() string {
	if r := s.Replica(); r != nil {
		return r.Leader()
	}
	return ""
}

// Latest asks the leader for a state that has every change committed before the call.
func (s *Store) Latest(ctx context.Context) (*State, error) {
	return s.askLeader(ctx, &logv1.DirectoryState{})
}

// AwaitLatest waits until State has every change committed before the call. A node that was down has missed pauses and
// deletions, and may lead a shard before it hears of them. The wait is bounded, because shards must fire even while the
// metadata group has no leader.
func (s *Store) AwaitLatest(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.deps.Peers.CommitTimeout())
	defer cancel()
	var latest *State
	for ctx.Err() == nil {
		if latest == nil {
			latest, _ = s.Latest(ctx) // the node's readiness says what the group lacks
		}
		if latest != nil && s.State().Version >= latest.Version {
			return
		}
		loop.Sleep(ctx, latestEvery)
	}
}

// askLeader has the leader commit a state, unless that is empty, and returns the latest one.
func (s *Store) askLeader(ctx context.Context, next *logv1.DirectoryState) (*State, error) {
	leader := s.Leader()
	if leader == "" {
		return nil, fmt.Errorf("%w: the metadata group has no leader", shard.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, s.deps.Peers.CommitTimeout())
	defer cancel()
	latest, err := peerrpc.Metadata.Call(ctx, s.deps.Peers, leader, next)
	if err != nil {
		// The cause is kept as text only: whatever it was, the caller reads the state again and retries.
		return nil, fmt.Errorf("%w: ask the leader of the metadata group: %s", shard.ErrUnknown, err.Error())
	}
	return StateFromProto(latest), nil
}

func (s *Store) serveAsLeader(ctx context.Context, _ peerrpc.Caller, next *logv1.DirectoryState) (*logv1.DirectoryState, error) {
	r := s.Replica()
	if r == nil {
		return nil, shard.ErrUnavailable
	}
	if err := r.Read(ctx); err != nil {
		return nil, err
	}
	if next.Version > 0 {
		if err := r.Commit(ctx, StateFromProto(next)); err != nil {
			return nil, err
		}
	}
	return s.State().Proto(), nil
}

// RunAsLeader runs a task each time this node becomes the leader of the metadata group, and returns when ctx ends.
//
// The task's context ends with the leadership, so whatever the task keeps in variables is gone with it. The next leader
// must be able to go on from the committed state alone. A process that was frozen learns late that it has been
// replaced: before a step that a former leader must not take, the task checks leader.Holds.
func (s *Store) RunAsLeader(ctx context.Context, task func(ctx context.Context, leader *Replica)) {
	for ctx.Err() == nil {
		leading, roleChanged := s.machine.watchRole()
		term, endTerm := context.WithCancel(ctx)
		var running sync.WaitGroup
		if r := s.Replica(); leading && r != nil {
			running.Go(func() { task(term, r) })
		}
		select {
		case <-roleChanged:
		case <-ctx.Done():
		}
		endTerm()
		running.Wait()
	}
}
