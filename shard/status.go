package shard

import (
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/group"
)

// Status is what a replica knows of itself and of its group.
type Status struct {
	group.Status
	// StateIndex and Hash are the last entry of the state and its hash: equal on replicas at one StateIndex.
	StateIndex, Hash uint64
	// Checkpoint is the newest multiple of CheckpointEvery that the log has passed; CheckpointHashes are those of the
	// state before the entry with that index, before the one with so many less, and so on.
	Checkpoint       uint64
	CheckpointHashes []uint64
	// State counts what is kept, Pending of it are pending, Overdue were due and are not dispatched (on the leader).
	State            raftfsm.Stats
	Pending, Overdue int
	Executor         executor.ExecStats
	// Unwritten counts the touches and applies that needed no entry.
	Unwritten uint64
}

// Status reads it. The parts are read one after the other.
func (s *Shard) Status() Status {
	status := Status{
		Status:    s.Group.Status(),
		State:     s.fsm.Stats(),
		Executor:  s.exec.Stats(),
		Unwritten: s.unwritten.Load(),
	}
	status.StateIndex, status.Hash = s.fsm.HashAt()
	status.Checkpoint, status.CheckpointHashes = s.checkpoints.get()
	status.Pending, status.Overdue = status.State.Pending, status.Executor.Overdue
	return status
}

// Usage is what a namespace keeps in this replica, or each if none is named.
func (s *Shard) Usage(namespace string) *logv1.ShardUsage { return s.fsm.Usage(namespace) }

// UsageOf is what one timer takes of it.
func (s *Shard) UsageOf(namespace, id string) raftfsm.Usage { return s.fsm.UsageOf(namespace, id) }

// Depths adds, if this replica leads, what the queues of a namespace have; of all queues what is due, if none is named.
func (s *Shard) Depths(namespace string, of func(executor.Queue) *logv1.QueueDepth) {
	if s.Epoch() == 0 {
		return
	}
	s.exec.Depths(namespace, of)
	s.fsm.EachUnhealthyQueue(namespace, func(namespace, queue string, health raftfsm.QueueHealth) {
		d := of(executor.Queue{Namespace: namespace, Name: queue})
		d.Failing += health.Failing
		d.FailingSchedules += health.FailingSchedules
		d.Missed += health.Missed
	})
	if namespace != "" {
		s.fsm.EachQueue(namespace, func(queue string, timers, dead int64) {
			d := of(executor.Queue{Namespace: namespace, Name: queue})
			d.Timers, d.Dead = d.Timers+timers, d.Dead+dead
		})
	}
}

// BacklogBefore is that of executor.Exec.
func (s *Shard) BacklogBefore(timer *raftfsm.Record) int64 { return s.exec.BacklogBefore(timer) }

// QueueUsedAt is that of raftfsm.FSM.
func (s *Shard) QueueUsedAt(namespace, queue string) int64 {
	return s.fsm.QueueUsedAt(namespace, queue)
}

// PassedDeadlines is that of raftfsm.FSM.
func (s *Shard) PassedDeadlines(most int) []raftfsm.PassedDeadline {
	return s.fsm.PassedDeadlines(most)
}

// ScanTestClock is that of raftfsm.FSM.
func (s *Shard) ScanTestClock(namespace string, opens func(queue string) int64, quotaLeft raftfsm.Usage, o *raftfsm.TestClockScan) {
	s.fsm.ScanTestClock(namespace, opens, quotaLeft, o)
}
