package metadata

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/carillon-timers/carillon/node/internal/loop"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// NeedsUpgrade is the reason for which a setting above the cluster's feature level is refused.
const NeedsUpgrade = `only once all nodes run a version that knows it, and the upgrade is finalized ` +
	`("carillon cluster status" says what holds the feature level)`

const (
	// SpreadTimeout bounds how long UpdateTenancy waits for the other nodes to learn of a change.
	SpreadTimeout = 2 * time.Second
	spreadEvery   = FollowerDelay / 4
)

// Update changes the metadata from any node, and returns a state that has the change.
//
// It reads the latest state, lets change edit a copy, and has the leader commit that copy. If another update came first,
// or the answer was lost, it starts over. So change may be called several times, and may find its own change already
// there. A change that changes nothing writes nothing.
func (s *Store) Update(ctx context.Context, change func(next *State) error) (*State, error) {
	if err := s.RequireLevel(UpdatesLevel); err != nil {
		return nil, err
	}
	if err := s.deps.CheckWritable(); err != nil {
		return nil, err
	}
	var updated *State
	err := s.deps.Peers.Retry(ctx, func() (err error) {
		updated, err = s.tryUpdate(ctx, change)
		return err
	})
	return updated, err
}

func (s *Store) tryUpdate(ctx context.Context, change func(next *State) error) (*State, error) {
	if err := s.updating.lock(ctx); err != nil {
		return nil, err
	}
	defer s.updating.unlock()
	latest, err := s.Latest(ctx)
	if err != nil {
		return nil, err
	}
	next := latest.Next()
	before := proto.CloneOf(next.Proto())
	if err := change(next); err != nil {
		return nil, err
	}
	after := next.Proto()
	if proto.Equal(before, after) {
		return latest, nil
	}
	return s.askLeader(ctx, after)
}

// UpdateTenancy is Update for tokens, namespaces and their records; change gets a deep copy. It also waits until the
// nodes that answer have the change, so that the caller can rely on it at any of them.
func (s *Store) UpdateTenancy(ctx context.Context, change func(*logv1.Tenancy) error) (Tenancy, error) {
	state, err := s.Update(ctx, func(next *State) error {
		tenancy := &logv1.Tenancy{}
		proto.Merge(tenancy, next.Tenancy.Stored)
		if err := change(tenancy); err != nil {
			return err
		}
		if field, value := raftfsm.Above(next.Level, tenancy); field != "" {
			return apierr.InvalidBecause(field, value, NeedsUpgrade)
		}
		slices.SortFunc(tenancy.Tokens, func(a, b *logv1.Token) int { return strings.Compare(a.Name, b.Name) })
		next.Tenancy = NewTenancy(tenancy)
		return nil
	})
	if err != nil {
		return Tenancy{}, err
	}
	s.AwaitSpread(ctx, state)
	return state.Tenancy, nil
}

// AwaitSpread waits until the nodes that answer have a state, for at most SpreadTimeout.
func (s *Store) AwaitSpread(ctx context.Context, state *State) {
	ctx, cancel := context.WithTimeout(ctx, SpreadTimeout)
	defer cancel()
	for ctx.Err() == nil && !s.deps.Spread(ctx, state) {
		loop.Sleep(ctx, spreadEvery)
	}
}

// UpdateRecords is UpdateTenancy for the records of one namespace. It refuses a namespace that is being deleted.
func (s *Store) UpdateRecords(ctx context.Context, namespace string, change func(*logv1.Tenancy) error) error {
	if err := s.RequireLevel(RecordsLevel); err != nil {
		return err
	}
	_, err := s.UpdateTenancy(ctx, func(tenancy *logv1.Tenancy) error {
		if ByName(tenancy.Namespaces, namespace).GetDeleting() {
			return DeletingError("namespace", namespace)
		}
		return change(tenancy)
	})
	return err
}

// RequireLevel refuses unless the cluster has reached a feature level, and names the nodes that hold it back.
func (s *Store) RequireLevel(level uint32) error {
	state := s.State()
	if state.Level >= level {
		return nil
	}
	if s.deps.LevelHeld() {
		reason := fmt.Sprintf("this needs %d, and --hold-feature-level holds it: run carillon cluster finalize first", level)
		return apierr.InvalidBecause("feature level", fmt.Sprint(state.Level), reason)
	}
	older := s.deps.MembersBelow(state, level)
	if len(older) == 0 {
		return ErrNotReady // or the level is about to rise
	}
	reason := fmt.Sprintf("this needs %d: upgrade and start %s", level, strings.Join(older, ", "))
	return apierr.InvalidBecause("feature level", fmt.Sprint(state.Level), reason)
}
