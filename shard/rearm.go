package shard

import (
	"context"
	"runtime"

	"github.com/carillon-timers/carillon/raftfsm"
)

// The leader of a shard re-arms timers that a changed calendar or a wrong clock has outdated (raftfsm/leader_rearm.go).
// Its node decides when.

// Rearm looks through the timers once and re-arms what is outdated. It returns how many timers that were, and whether
// none is left over. Only the leader does it (*NotLeaderError).
func (s *Shard) Rearm(ctx context.Context) (rearmed int, complete bool, err error) {
	epoch, spilled := s.Epoch(), s.fsm.RearmableSpilled()
	complete = true
	var cmds []*raftfsm.Command
	for page := range s.outdatedPages {
		if epoch == 0 || s.Epoch() != epoch {
			return rearmed, false, s.NotLeader()
		}
		if err := ctx.Err(); err != nil {
			return rearmed, false, err
		}
		complete = complete && !page.Postponed
		cmds = append(cmds, page.Commands...)
		if len(cmds) == 0 || page.More && len(cmds) < raftfsm.MaxBatchItems/2 {
			continue
		}
		results, err := s.Group.Propose(ctx, cmds)
		if err != nil {
			return rearmed, false, err
		}
		for _, r := range results {
			if r.Code == raftfsm.OK {
				rearmed++
			} else {
				complete = false // the timer changed meanwhile
			}
		}
		cmds = nil
	}
	return rearmed, complete && s.fsm.RearmableSpilled() == spilled, nil
}

// outdatedPages gives the pages of one pass: those of the timers on disk, then those of the timers in memory.
func (s *Shard) outdatedPages(yield func(raftfsm.OutdatedPage) bool) {
	for page := (raftfsm.OutdatedPage{More: true}); page.More; runtime.Gosched() {
		page = s.fsm.OutdatedFar(page.NextFar, s.d.Now().UnixMilli())
		if !yield(page) {
			return
		}
	}
	for page := (raftfsm.OutdatedPage{More: true}); page.More; runtime.Gosched() {
		page = s.fsm.Outdated(page.Next, s.d.Now().UnixMilli())
		if !yield(page) {
			return
		}
	}
}

// ClockWentBack is that of raftfsm.FSM.
func (s *Shard) ClockWentBack() bool { return s.fsm.ClockWentBack(s.d.Now().UnixMilli()) }
