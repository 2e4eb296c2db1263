package rebalance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
)

// A split gives half of a shard's timers (the parent's) to a new shard (the child), while those timers keep firing. The
// parent's leader copies the half, then copies what has changed meanwhile, until little changes. Then it cuts the half
// off, copies the rest and opens the child. Only between the cut and the opening does the half stand still. Last it
// deletes the half from the parent, and counts the child in the metadata.
//
// The shards record each of these points in their logs, so a new leader of the parent can start over at any of them.
//
// The copy takes memory, so it waits while a node is short of that. A cut-off half must not stand still, and waits only
// for spills.

const (
	// maxCatchUps bounds how often changes are copied before the half is cut off.
	maxCatchUps = 8
	// A batch waits at most maxSpillWait for the spills of earlier ones, and looks again every capacityEvery.
	maxSpillWait  = time.Second
	capacityEvery = 20 * time.Millisecond
	// maxShortage is how long a copy waits for memory or disk space before it gives up what it holds of them.
	maxShortage = 30 * time.Second
)

// errShortage ends a copy that has waited for maxShortage.
var errShortage = errors.New("the copy waited too long for capacity")

// splitShards splits the shard whose turn it is, whenever this node leads it and the child has a leader.
func (r *Rebalancer) splitShards(ctx context.Context) {
	for ctx.Err() == nil {
		state, changed := r.deps.Metadata.Watch()
		child := state.ShardCount()
		if !state.Moves[child].Founded {
			loop.Wait(ctx, time.Hour, changed)
			continue
		}
		doubled := state.Layout().Doubled()
		parent, open := r.deps.Shard(child - doubled)
		if !open || !parent.Holds() {
			loop.Wait(ctx, stepEvery, changed)
			continue
		}
		s := &split{
			deps:   r.deps,
			parent: parent,
			epoch:  parent.Epoch(),
			half:   raftfsm.Part{Shard: uint32(child), Modulus: uint32(2 * doubled)},
		}
		err := s.run(ctx)
		if err != nil && ctx.Err() == nil {
			r.deps.Logger.Warn("failed to finish a split; the shard's leader will retry", "shard", child-doubled, "error", err)
		}
		if errors.Is(err, errShortage) {
			s.awaitCapacity(ctx)
		}
		loop.Wait(ctx, idleEvery, changed)
	}
}

// split is one attempt to split a shard. An earlier attempt may have come to any point.
type split struct {
	deps   Deps
	parent Shard
	epoch  uint64 // under which this node leads the parent
	half   raftfsm.Part

	// attempt is the number that the child has given this attempt, and imports counts the batches that it has got.
	attempt, imports uint64
	// copied is the snapshot of the parent whose half the child has; nil before the first.
	copied *raftfsm.Snapshot
}

func (s *split) run(ctx context.Context) error {
	defer s.parent.ReleaseHalf(s.half)
	adopted, err := s.applyToChild(ctx, s.fence(raftfsm.FenceAdopt))
	if err != nil {
		return err
	}
	s.attempt = adopted.Revision
	if s.attempt != 0 {
		err = s.moveHalf(ctx)
	} else {
		// The child is open already. Repeating the cut makes sure that this replica has all that is to be deleted.
		err = s.applyToParent(ctx, s.fence(raftfsm.FenceCut))
	}
	if err != nil {
		return err
	}
	if err := s.deleteHalf(ctx); err != nil {
		return err
	}
	_, err = s.deps.Metadata.Update(ctx, func(next *metadata.State) error {
		next.Splits = max(next.Splits, int(s.half.Shard)+1-next.Shards)
		return nil
	})
	return err
}

// moveHalf copies the half while it fires, cuts it off, copies the rest, and opens the child.
func (s *split) moveHalf(ctx context.Context) error {
	defer s.setCopied(nil)
	for range maxCatchUps {
		before := s.imports
		if err := s.copyChanges(ctx); err != nil {
			return err
		}
		if s.imports <= before+1 {
			break
		}
	}
	cutAt := s.deps.Monotonic()
	if err := s.cut(ctx); err != nil {
		return err
	}
	if err := s.copyChanges(ctx); err != nil {
		return err
	}
	open := &logv1.Gate{
		Step:       raftfsm.FenceOpen,
		Copy:       s.attempt,
		Epoch:      s.copied.Epoch(),
		Revision:   s.copied.Revision(),
		RestoredMs: s.copied.Restored(),
	}
	if _, err := s.applyToChild(ctx, &raftfsm.Command{Kind: &logv1.Command_Gate{Gate: open}}); err != nil {
		return err
	}
	s.parent.ReleaseHalf(s.half)
	s.deps.Logger.Info("shard split", "new", s.half.Shard, "half_stood_still", s.deps.Monotonic().Sub(cutAt))
	return nil
}

// cut makes the parent refuse the half, and hands the half's deliveries in flight to the child.
func (s *split) cut(ctx context.Context) error {
	inFlight, err := s.parent.Cut(ctx, s.fence(raftfsm.FenceCut), s.half)
	if err != nil || inFlight.Empty() {
		return err
	}
	if err := s.deps.Replicas.SendInFlightToNewShard(ctx, int(s.half.Shard), inFlight); err != nil {
		s.deps.Logger.Warn("failed to pass deliveries in flight to a new shard; they may be delivered again",
			"shard", s.half.Shard, "count", len(inFlight.Deliveries), "error", err)
	}
	return nil
}

// copyChanges sends the child what has changed in the half since the last copy.
func (s *split) copyChanges(ctx context.Context) error {
	snapshot, err := s.parent.Snapshot()
	if err != nil {
		return err
	}
	defer s.setCopied(snapshot)
	isCut := snapshot.Ownership().Modulus >= s.half.Modulus
	for batch := range snapshot.Changes(s.copied, s.half) {
		if !isCut || s.copied == nil { // the last changes are few
			s.awaitSpills(ctx)
		}
		if !isCut {
			if err := s.awaitEndOfShortage(ctx); err != nil {
				return err
			}
		}
		s.imports++
		batch.Copy = s.attempt
		batch.Sequence = s.imports
		if _, err := s.applyToChild(ctx, importCommand(batch)); err != nil {
			return err
		}
	}
	return snapshot.Err()
}

// waitWhile waits as long as a condition holds and this node leads the parent, up to a limit.
func (s *split) waitWhile(ctx context.Context, limit time.Duration, holds func() bool) {
	end := s.deps.Monotonic().Add(limit)
	for ctx.Err() == nil && s.parent.Epoch() == s.epoch && s.deps.Monotonic().Before(end) && holds() {
		loop.Wait(ctx, capacityEvery, nil)
	}
}

// awaitSpills keeps the copy to the pace at which the child's far timers go to disk.
func (s *split) awaitSpills(ctx context.Context) {
	s.waitWhile(ctx, maxSpillWait, s.parent.SpillsAreBehind)
}

// awaitEndOfShortage waits while a node of the child would refuse the timers of a backup.
func (s *split) awaitEndOfShortage(ctx context.Context) error {
	child := s.deps.Resources.ForShard(int(s.half.Shard))
	var shortage error
	s.waitWhile(ctx, maxShortage, func() bool {
		shortage = child.CheckCapacity(raftfsm.RestoredTimers)
		return shortage != nil
	})
	if shortage != nil {
		return fmt.Errorf("%w: %w", errShortage, shortage)
	}
	return nil
}

// awaitCapacity empties the child, whose copy may be what fills the memory, and waits until a split fits again.
func (s *split) awaitCapacity(ctx context.Context) {
	if _, err := s.applyToChild(ctx, s.fence(raftfsm.FenceAdopt)); err != nil {
		return // the next attempt begins with the same step
	}
	s.waitWhile(ctx, time.Hour, func() bool { return s.deps.Resources.CheckSplit() != nil })
}

func (s *split) setCopied(snapshot *raftfsm.Snapshot) {
	if s.copied != nil {
		s.copied.Release()
	}
	s.copied = snapshot
}

func (s *split) deleteHalf(ctx context.Context) error {
	snapshot, err := s.parent.Snapshot()
	if err != nil {
		return err
	}
	defer snapshot.Release()
	for batch := range snapshot.Leftovers(s.half) {
		if err := s.applyToParent(ctx, importCommand(batch)); err != nil {
			return err
		}
	}
	return snapshot.Err()
}

func (s *split) fence(step uint32) *raftfsm.Command {
	fence := &logv1.Gate{Step: step, Modulus: s.half.Modulus, Shards: s.half.Shard + 1}
	return &raftfsm.Command{Kind: &logv1.Command_Gate{Gate: fence}}
}

func importCommand(batch *logv1.Import) *raftfsm.Command {
	return &raftfsm.Command{Kind: &logv1.Command_Import{Import: batch}}
}

func (s *split) applyToChild(ctx context.Context, command *raftfsm.Command) (raftfsm.Result, error) {
	if s.parent.Epoch() != s.epoch { // this attempt would only disturb that of the next leader
		return raftfsm.Result{}, &shard.NotLeaderError{}
	}
	return s.deps.Router.ApplyIdempotent(ctx, int(s.half.Shard), command)
}

// applyToParent returns when this node has applied the command, so its next snapshot has it.
func (s *split) applyToParent(ctx context.Context, command *raftfsm.Command) error {
	results, err := s.parent.Propose(ctx, []*raftfsm.Command{command})
	if err != nil {
		return err
	}
	return shard.ErrOf(results[0])
}
