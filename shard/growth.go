package shard

import (
	"errors"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// This file has what a shard does while memory or disk space is short on one of its nodes.

// Resources tells a shard what its nodes can afford. No method may wait.
type Resources interface {
	// CheckCapacity refuses a kind of growth, with an *OverloadedError. What refuses any kind also refuses NewTimers.
	CheckCapacity(raftfsm.Growth) error
	// SpillsWillHelp reports whether all that is short is memory, not critically, on nodes that move timers to disk.
	SpillsWillHelp() bool
	// Refused is told how many commands were refused for that.
	Refused(commands int)
	// HasMemoryForCopy reports whether this node has memory for a second copy of the state.
	HasMemoryForCopy() bool
}

// unlimitedResources are the Resources of a shard that is given none.
type unlimitedResources struct{}

func (unlimitedResources) CheckCapacity(raftfsm.Growth) error { return nil }
func (unlimitedResources) SpillsWillHelp() bool               { return false }
func (unlimitedResources) Refused(int)                        {}
func (unlimitedResources) HasMemoryForCopy() bool             { return true }

// shortErrorBytes is how much of an error or a note is kept while there is no capacity for byproducts.
const shortErrorBytes = 32

// refuseGrowth answers the commands of an entry for which there is no capacity. It judges each by itself, and as late
// as possible: cancels, acks and touches that travel with new timers go on, and what has been queued does not slip in.
func (s *Shard) refuseGrowth(e *group.Entry[*raftfsm.Command, raftfsm.Result]) {
	resources := s.d.Resources
	if resources.CheckCapacity(raftfsm.NewTimers) == nil {
		return
	}
	before, spillsAreBehind := len(e.Commands), sync.OnceValue(s.SpillsAreBehind)
	hasAllowances := s.Level() >= allowanceLevel && resources.SpillsWillHelp()
	e.Refuse(func(i int) *raftfsm.Result {
		growth := s.fsm.GrowthOf(e.Commands[i])
		if growth == raftfsm.NoGrowth || growth == raftfsm.PassingTimers && !spillsAreBehind() {
			return nil
		}
		if m := e.Commands[i].GetSchedule(); hasAllowances && growth == raftfsm.NewTimers && m != nil {
			if s.allowances.take(s.d.Now(), queueName{namespace: m.Namespace, queue: m.Queue}, m.SizeVT()) {
				return nil
			}
		}
		limit, refused := errors.AsType[*OverloadedError](resources.CheckCapacity(growth))
		if !refused {
			return nil
		}
		return &raftfsm.Result{
			Code:             raftfsm.NoCapacity,
			Detail:           limit.Limit,
			RetryAfterMillis: uint32(limit.RetryAfter.Milliseconds()),
		}
	})
	resources.Refused(before - len(e.Commands))
	if resources.CheckCapacity(raftfsm.Byproducts) == nil {
		return
	}
	for _, cmd := range e.Commands {
		if nack := cmd.GetRetry(); len(nack.GetError()) > shortErrorBytes {
			nack.Error = strings.ToValidUTF8(nack.Error[:shortErrorBytes], "")
		}
		if ack := cmd.GetComplete(); len(ack.GetNote()) > shortErrorBytes {
			ack.Note = strings.ToValidUTF8(ack.Note[:shortErrorBytes], "")
		}
	}
}

// answer is raftfsm.FSM.Answer. A touch that is answered without an entry keeps its timer in the leader's memory, so
// while that is short, the touches of far timers are left to be written.
func (s *Shard) answer(epoch uint64, cmds []*raftfsm.Command) (answers []*raftfsm.Result, ok bool) {
	now := s.d.Now().UnixMilli()
	if !slices.ContainsFunc(cmds, s.isFarTouch) || s.d.Resources.CheckCapacity(raftfsm.LoadedTimers) == nil {
		return s.fsm.Answer(epoch, now, cmds)
	}
	// All but the plans are written then, so that no command overtakes one about its timer.
	answers = make([]*raftfsm.Result, len(cmds))
	for i, cmd := range cmds {
		if !cmd.GetSchedule().GetApply().GetPlan() {
			continue
		}
		planned, ok := s.fsm.Answer(epoch, now, cmds[i:i+1])
		if !ok {
			return nil, false
		}
		answers[i] = planned[0]
	}
	return answers, true
}

func (s *Shard) isFarTouch(cmd *raftfsm.Command) bool {
	m := cmd.GetSchedule()
	return m.GetTouch() != nil && s.d.Mover != nil && m.DelayMs > s.d.Mover.Horizon().Milliseconds()
}

// wantsEmptyEntry reports whether an entry without commands would free what is short.
func (s *Shard) wantsEmptyEntry() bool {
	return s.d.Resources.CheckCapacity(raftfsm.NewTimers) != nil && s.fsm.HasExpired(s.d.Now().UnixMilli())
}

// restore replaces the state by that of a snapshot. If the old state had to go first and the snapshot cannot be read,
// the replica stops, and reads its disk again when it is opened.
func (s *Shard) restore(from io.Reader) error {
	if index, _ := s.fsm.HashAt(); index == 0 || s.d.Resources.HasMemoryForCopy() {
		return s.fsm.Restore(from)
	}
	err := s.fsm.Replace(from)
	if err != nil {
		s.Fail(err)
	}
	return err
}

// SnapshotBytes is about the size of a snapshot that is taken now.
func (s *Shard) SnapshotBytes() int64 { return s.fsm.SnapshotBytes() }
