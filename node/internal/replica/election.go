package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/stringset"
)

// A replica that starts waits one to two heartbeat timeouts for a leader before it starts an election. In two cases it
// is known that no leader will call: the cluster is this node alone, or the group has only just been created. Then the
// replica starts the election at once. Raft's rules still decide who wins.

const (
	// askAgainEvery is how often a replica asks whether its node may lead, or whether the others of a new group are open.
	askAgainEvery = 10 * time.Millisecond
	// bootstrapIndex is the length of a log that has only its first configuration. The first leader appends to it.
	bootstrapIndex = 1
)

// startEarlyElection starts an election as soon as Raft runs, if that is safe. stop cancels the attempt and waits.
func (s *supervisor) startEarlyElection(ctx context.Context, replica raftGroup, bootstrapped bool) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var attempt sync.WaitGroup
	attempt.Go(func() {
		select {
		case <-replica.Started():
		case <-ctx.Done():
			return
		}
		if s.awaitMayLead(ctx) && s.needsNoTimeout(ctx, replica.Voters(), bootstrapped) && s.m.deps.MayLead() {
			replica.Campaign(ctx)
		}
	})
	return func() {
		cancel()
		attempt.Wait()
	}
}

// awaitMayLead waits for a node that has just started, and has not judged its clock yet. It returns false if that takes
// as long as the timeout.
func (s *supervisor) awaitMayLead(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, s.m.config.Group.HeartbeatTimeout)
	defer cancel()
	for ctx.Err() == nil && !s.m.deps.MayLead() {
		loop.Sleep(ctx, askAgainEvery)
	}
	return ctx.Err() == nil
}

// needsNoTimeout reports whether this replica should campaign now. For a new group it first waits for the other voters.
func (s *supervisor) needsNoTimeout(ctx context.Context, voters []string, bootstrapped bool) bool {
	dir := s.m.deps.DataDir
	switch {
	case dir.IsPossiblyStale(s.group) || dir.Record().Recovery != nil:
		return false // its configuration may be out of date
	case len(voters) == 0 || voters[0] != s.m.self:
		return false // all nodes bootstrap a split's new shard, and only one of them may campaign
	case bootstrapped:
		return s.awaitUnledMajority(ctx, voters)
	}
	// In a larger cluster even an only voter waits. That gives a node that has just started the time to compare its
	// clock with the others' before it fires timers.
	others := stringset.Without(stringset.Keys(dir.Record().Members), s.m.self)
	return slices.Equal(voters, []string{s.m.self}) && len(others) == 0
}

// awaitUnledMajority waits until a majority of a new group's voters is open, because an election that fails is repeated
// only after a timeout. It returns false if that takes as long as the timeout, or if the group already had a leader.
func (s *supervisor) awaitUnledMajority(ctx context.Context, voters []string) bool {
	ctx, cancel := context.WithTimeout(ctx, s.m.config.Group.HeartbeatTimeout)
	defer cancel()
	others := stringset.Without(voters, s.m.self)
	for ctx.Err() == nil {
		positions, _ := s.m.guard.AskPositions(ctx, s.group, others) // a replica that is not open yet refuses
		for _, position := range positions {
			if position.LastIndex > bootstrapIndex {
				return false
			}
		}
		if len(positions)+1 > len(voters)/2 {
			return ctx.Err() == nil
		}
		loop.Sleep(ctx, askAgainEvery)
	}
	return false
}
