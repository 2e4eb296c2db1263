package membership

import (
	"context"
	"fmt"
	"strings"

	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport/apierr"
)

const levelRaised = "feature level raised; older versions can no longer be started"

// raiseLevel raises the feature level to the highest that all members offer.
func (m *Manager) raiseLevel(ctx context.Context, leader *metadata.Replica) error {
	state := m.deps.Metadata.State()
	level := state.Level
	for level < m.self.Level && len(m.deps.Liveness.MembersBelow(state, level+1)) == 0 {
		level++
	}
	if level == state.Level {
		return nil
	}
	if err := leader.RaiseLevel(ctx, state, level); err != nil {
		return fmt.Errorf("raise the feature level to %d: %w", level, err)
	}
	m.deps.Logger.Info(levelRaised, "level", level)
	return nil
}

// LevelHolders lists the running members that hold the feature level on purpose, sorted.
func LevelHolders(state *metadata.State, running map[string]gossip.Peer) []string {
	return stringset.Filter(state.MemberIDs(), func(id string) bool { return running[id].HoldsLevel(state.Level) })
}

// Finalize raises the feature level to the highest that this node knows, although members hold it.
//
// A member that is down may be on its way back to the old version, so every member must be running the new one.
func (m *Manager) Finalize(ctx context.Context, _ *carillonv1.FinalizeRequest) (*carillonv1.ChangeResponse, error) {
	level, raised := m.config.KnownLevel, false
	state, err := m.deps.Metadata.Update(ctx, func(next *metadata.State) error {
		if next.Level >= level {
			return nil
		}
		running := m.deps.Gossip.Peers()
		behind := stringset.Filter(next.MemberIDs(), func(id string) bool {
			return running[id].KnownLevel() < level || running[id].Leaving
		})
		if len(behind) > 0 {
			reason := fmt.Sprintf("every member must be running a version that knows level %d: upgrade and start %s",
				level, strings.Join(behind, ", "))
			return apierr.InvalidBecause("feature level", fmt.Sprint(next.Level), reason)
		}
		next.RaiseLevel(level)
		raised = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	if raised {
		m.deps.Logger.Info(levelRaised, "level", level)
	}
	m.deps.Metadata.AwaitSpread(ctx, state)
	return &carillonv1.ChangeResponse{MapVersion: int64(state.Version)}, nil
}
