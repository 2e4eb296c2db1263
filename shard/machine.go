package shard

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/group"
)

// machine is the shard as its Raft group sees it: the table, which is replicated, and the executor, which acts while
// this replica leads.
type machine struct{ s *Shard }

// commandOverhead is what a command takes in an entry beside itself: the tag and the length, and what Prepare adds.
const commandOverhead = 24

// Measure implements group.Machine. New timers have a queue of their own.
func (m machine) Measure(cmds []*raftfsm.Command, sizes []int) (adds int, only bool, err error) {
	if len(cmds) == 0 || len(cmds) > raftfsm.MaxBatchItems {
		return 0, false, &InvalidError{
			Field: "batch",
			Value: fmt.Sprintf("%d items", len(cmds)),
			Limit: fmt.Sprintf("1 to %d items", raftfsm.MaxBatchItems),
		}
	}
	total := 0
	only = true
	nearlyFull := m.s.unfinished.Load()+int64(len(cmds)) > int64(m.s.c.MaxPending)
	for i, cmd := range cmds {
		if cmd != nil {
			sizes[i] = cmd.SizeVT() + commandOverhead
		}
		total += sizes[i]
		n := addedBy(cmd)
		if nearlyFull && m.s.hasTimerOf(cmd) {
			n = 0 // a touch, an apply, a replacement or the merge of a timer that exists must pass the limit
		}
		adds += n
		only = only && n > 0
	}
	if total > raftfsm.MaxBatchBytes+len(cmds)*commandOverhead && len(cmds) > 1 {
		return 0, false, &InvalidError{
			Field: "batch",
			Value: fmt.Sprintf("%d bytes", total),
			Limit: fmt.Sprintf("at most %d bytes", raftfsm.MaxBatchBytes),
		}
	}
	return adds, only, nil
}

// hasTimerOf reports whether a command is a schedule or a merge of a timer that is pending or paused.
func (s *Shard) hasTimerOf(cmd *raftfsm.Command) bool {
	m := cmp.Or(cmd.GetSchedule(), cmd.GetMerge().GetRecord().GetTimer())
	return m != nil && s.fsm.UsageOf(cmp.Or(m.Namespace, raftfsm.DefaultNamespace), m.Id).Timers > 0
}

// addedBy is how many timers a command may add to those that are kept.
func addedBy(cmd *raftfsm.Command) int {
	switch k := cmd.GetKind().(type) {
	case *logv1.Command_Schedule, *logv1.Command_Merge:
		return 1
	case *logv1.Command_Import:
		if k.Import.GetRestored() {
			return len(k.Import.Records)
		}
	case *logv1.Command_Atomic:
		n := 0
		for _, part := range k.Atomic.GetCommands() {
			if part.GetSchedule() != nil {
				n++
			}
		}
		return n
	}
	return 0
}

// CheckCapacity implements group.Machine.
func (m machine) CheckCapacity(adds int) error {
	if m.s.unfinished.Load()+int64(adds) > int64(m.s.c.MaxPending) {
		limit := fmt.Sprintf("--max-pending of %d pending, paused and dead timers on shard %d", m.s.c.MaxPending, m.s.c.ID)
		return &OverloadedError{Limit: limit, RetryAfter: time.Second}
	}
	return nil
}

// proposeForExecutor takes commands from the executor, see executor.Options.Settle. It never waits; what cannot be
// taken comes again.
func (s *Shard) proposeForExecutor(cmds []*raftfsm.Command, done func(executor.Outcome)) bool {
	var ended func([]raftfsm.Result, error)
	if done != nil {
		ended = func(results []raftfsm.Result, err error) {
			done(executor.Outcome{Results: results, Unknown: errors.Is(err, ErrUnknown)})
		}
	} else if s.unfinished.Load() >= int64(s.c.MaxPending) {
		// Recurring timers whose runs become timers wait, as does everything else that would add timers.
		cmds = slices.DeleteFunc(cmds, func(c *raftfsm.Command) bool { return c.GetAdvance() != nil && c.GetAdvance().Next == nil })
	}
	for part := range slices.Chunk(cmds, raftfsm.MaxEntryCommands) {
		if !s.SubmitOwn(part, ended) {
			return false
		}
	}
	return true
}

// entryOverhead is what an entry takes beside its commands.
const entryOverhead = 64

// Form implements group.Machine: it answers commands that are malformed or whose token is stale, and prepares the
// others with the clock.
func (m machine) Form(e *group.Entry[*raftfsm.Command, raftfsm.Result]) (data, extensions []byte) {
	s := m.s
	if s.expectsFromParent() { // an answer must not slip in between the opening and the take-over, or its permit would stay
		s.applying.Lock()
		defer s.applying.Unlock()
	}
	e.Refuse(func(i int) *raftfsm.Result { return malformed(e.Commands[i]) })
	s.refuseGrowth(e)
	clock, refused := s.fsm.Prepare(e.Epoch, s.d.Now().UnixMilli(), e.Commands)
	s.reportAnswers(e.Commands)
	e.Refuse(func(i int) *raftfsm.Result { return refused[i] })
	entry := logv1.Entry{Epoch: e.Epoch, ClockMs: clock, Proposer: e.Proposer, Sequence: e.Sequence, Commands: e.Commands}
	switch {
	case e.First:
		entry.Begin = &logv1.Begin{Node: s.c.Node, Boot: s.c.Boot}
		entry.Level = s.d.Level()
	case e.Behind:
		entry.Level = s.d.Level()
	case len(e.Commands) == 0:
		return nil, nil
	}
	return raftfsm.EncodeEntry(&entry, make([]byte, 0, entryOverhead+e.Bytes)), nil
}

// reportAnswers tells the executor of the acks and nacks among prepared commands, which end their deliveries' permits.
func (s *Shard) reportAnswers(cmds []*raftfsm.Command) {
	for _, cmd := range cmds {
		if !s.exec.Throttled() {
			return
		}
		if ack := cmd.GetComplete(); ack != nil {
			s.exec.Answered(executor.Answer{Namespace: ack.Namespace, ID: ack.Id, Revision: ack.Revision})
		} else if nack := cmd.GetRetry(); nack != nil {
			s.exec.Answered(executor.Answer{Namespace: nack.Namespace, ID: nack.Id, Revision: nack.Revision})
		}
	}
}

// Behind implements group.State: the leader raises the table to the feature level of the cluster, and has it drop what
// has expired, at once while memory is short.
func (m machine) Behind() bool {
	return m.s.d.Level() > m.s.fsm.Level() || m.s.wantsEmptyEntry() || m.s.keepsExpired()
}

// Lost implements group.Machine: what the commands would have settled is not settled.
func (m machine) Lost(cmds []*raftfsm.Command) { m.s.fsm.ReleaseLocks(cmds) }

// Apply implements group.State.
func (m machine) Apply(entry *raft.Log) error {
	s := m.s
	s.checkpoints.beforeApply(entry.Index, s.fsm)
	s.applying.Lock()
	a, err := s.applyAndAdopt(entry)
	s.applying.Unlock()
	if err != nil {
		return err
	}
	if len(a.Results) > 0 || a.Expired {
		s.NoteChange()
	}
	s.Applied(entry, group.Outcome[raftfsm.Result]{
		Proposer: a.Proposer, Sequence: a.Sequence, Epoch: a.Epoch, First: a.Begin, Stale: a.Stale, Results: a.Results,
	})
	if a.Delivered && s.d.Delivered != nil {
		s.d.Delivered()
	}
	clock := a.Clock
	a.Release()
	stats := s.countUnfinished() // after the answers, since it may wait for Form
	s.paceFollower(clock, len(entry.Data), stats.Far.TableBytes)
	return nil
}

// countUnfinished notes how many timers are not finished.
func (s *Shard) countUnfinished() raftfsm.Stats {
	stats := s.fsm.Stats()
	s.unfinished.Store(int64(stats.Pending + stats.Paused + stats.Dead))
	return stats
}

// Snapshot implements group.State.
func (m machine) Snapshot() (group.Snapshot, error) { return m.s.fsm.SnapshotToPersist() }

// Restore implements group.State.
func (m machine) Restore(from io.Reader) (index uint64, err error) {
	if err := m.s.restore(from); err != nil {
		return 0, m.s.asDamage(err)
	}
	if m.s.member != nil {
		m.s.member.Restored()
	}
	m.s.forgetParent()
	index = m.s.countUnfinished().AppliedIndex
	m.s.checkpoints.restart(index)
	return index, nil
}

// Lead implements group.State: the table leads, then what is due is dispatched.
func (m machine) Lead(epoch uint64) {
	m.s.fsm.Lead(epoch)
	m.s.exec.LeadOn(epoch, m.s.outstanding())
}

// Follow implements group.State.
func (m machine) Follow() {
	m.s.exec.Follow()
	m.s.fsm.Follow()
}
