package backup

import (
	"context"
	"fmt"
	"io"

	"github.com/carillon-timers/carillon/node/internal/loop"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/nodereport"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// restore is one attempt to restore a backup, at the node that was asked for it.
type restore struct {
	*Service
	*contents

	// attempt is metadata.Restore.Attempt, and firstTerm the term from which the restored timers fire.
	attempt, firstTerm uint64
	shards             []shardLoad
	paused, leftOut    int64
	tokens             int32
}

// Restore loads a backup into a cluster that has no timers. With hold, nothing fires until EndRestore releases it.
func (s *Service) Restore(ctx context.Context, from io.Reader, hold bool) (*carillonv1.RestoreResponse, error) {
	backup, err := s.openContents(from)
	if err != nil {
		return nil, err
	}
	r := &restore{Service: s, contents: backup}
	state, err := s.deps.Metadata.Update(ctx, func(next *metadata.State) error { return r.begin(ctx, next) })
	if err != nil {
		return nil, err
	}

	loadErr := r.load(ctx, state)
	phase := metadata.RestoreOpening
	if loadErr != nil {
		phase = metadata.RestoreDiscarding
	} else if hold {
		phase = metadata.RestoreHeld
	}
	// The shards are closed, so the decision is recorded even if the caller has gone.
	state, err = s.deps.Metadata.Update(context.WithoutCancel(ctx), func(next *metadata.State) error { return r.decide(next, phase) })
	if loadErr != nil {
		return nil, loadErr
	}
	if err != nil {
		return nil, err
	}
	timers := int64(r.file.header.Timers) - r.leftOut
	s.deps.Logger.Info("backup restored", "source_cluster", r.file.header.ClusterId, "timers", timers, "paused", r.paused,
		"held", hold, "of_deleted_namespaces", r.leftOut)
	return &carillonv1.RestoreResponse{MapVersion: int64(state.Version), Timers: timers, Paused: r.paused, Tokens: r.tokens}, nil
}

// begin records that a restore is loading. It takes the place of one that was cut off, or is being undone.
func (r *restore) begin(ctx context.Context, next *metadata.State) error {
	if phase := next.Restore.Phase; phase != metadata.RestoreLoading && phase != metadata.RestoreDiscarding {
		if err := next.CheckIdle(); err != nil {
			return err
		}
		// The shards have the last word on whether they are empty. Asking first spares a cluster that is in use the
		// moment for which its empty shards would be closed.
		for _, leader := range nodereport.Leaders(len(next.Placement), r.deps.Reports.Gather(ctx, next)) {
			if leader.Replica.GetPending() > 0 {
				return errNotEmpty(next)
			}
		}
	}
	r.attempt = next.Version
	r.firstTerm = metadata.TermAbove(highestTerm(r.file.header, next), r.deps.Now()) + r.attempt // no other restore has the same
	next.Restore = metadata.Restore{Attempt: r.attempt, Phase: metadata.RestoreLoading}
	return nil
}

// decide records what becomes of the loaded timers.
func (r *restore) decide(next *metadata.State, phase metadata.RestorePhase) error {
	if next.Restore != (metadata.Restore{Attempt: r.attempt, Phase: metadata.RestoreLoading}) {
		if next.FirstTerms[0] == r.firstTerm {
			return nil // it was recorded, and the answer was lost
		}
		return apierr.InvalidBecause("restore", fmt.Sprint(r.attempt), "it was aborted, or another has begun")
	}
	next.Restore.Phase = phase
	if phase != metadata.RestoreDiscarding {
		for id := range next.Placement {
			next.FirstTerms[id] = r.firstTerm
		}
	}
	return nil
}

func errNotEmpty(state *metadata.State) error {
	return apierr.InvalidBecause("cluster", apierr.Quote(state.ClusterID),
		"it has timers or dead letters; restore into an empty cluster, or add --merge")
}

// EndRestore releases a held restore, or aborts one that is loading or held.
func (s *Service) EndRestore(ctx context.Context, request *carillonv1.EndRestoreRequest) (*carillonv1.ChangeResponse, error) {
	proposed := false
	state, err := s.deps.Metadata.Update(ctx, func(next *metadata.State) error {
		switch phase := next.Restore.Phase; {
		case phase == metadata.NoRestore && proposed:
			// The answer to this call's own update was lost, and the restore has ended since.
		case phase == metadata.NoRestore:
			return apierr.InvalidBecause("cluster", apierr.Quote(next.ClusterID), "no restore is held or under way")
		case request.Abort && phase != metadata.RestoreOpening:
			next.Restore.Phase = metadata.RestoreDiscarding
		case !request.Abort && (phase == metadata.RestoreHeld || phase == metadata.RestoreOpening):
			next.Restore.Phase = metadata.RestoreOpening
		default:
			return apierr.InvalidBecause("cluster", apierr.Quote(next.ClusterID), phase.String())
		}
		proposed = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	return &carillonv1.ChangeResponse{MapVersion: int64(state.Version)}, nil
}

// Finish opens the shards, or has them discard what they loaded, once the metadata says which. The leader of the metadata
// group calls it with the latest state, again and again; at other times it does nothing.
func (s *Service) Finish(ctx context.Context, leader *metadata.Replica, state *metadata.State) error {
	var step uint32
	switch state.Restore.Phase {
	case metadata.RestoreOpening:
		step = raftfsm.FenceOpen
	case metadata.RestoreDiscarding:
		step = raftfsm.FenceDiscard
	default:
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.deps.Peers.CommitTimeout())
	defer cancel()
	err := loop.Each(len(state.Placement), func(id int) error {
		// Revisions leap as the terms do, so that no revision which the old cluster gave out later matches by chance.
		term := state.FirstTerms[id]
		return s.fence(ctx, id, &logv1.Gate{Step: step, Copy: state.Restore.Attempt, Epoch: term - 1, Revision: term})
	})
	if err != nil {
		return err
	}
	next := state.Next()
	next.Restore = metadata.Restore{}
	return leader.Commit(ctx, next)
}

// fence closes or opens a shard.
func (s *Service) fence(ctx context.Context, id int, fence *logv1.Gate) error {
	_, err := s.deps.Router.ApplyIdempotent(ctx, id, &raftfsm.Command{Kind: &logv1.Command_Gate{Gate: fence}})
	return err
}
