package replica

import (
	"time"

	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/histogram"
)

// Totals are what replicas have counted since the process started. A shard's own counters start at 0 each time it is
// opened, and a counter that falls shows as a false peak in every rate.
type Totals struct {
	// Deliveries: all, those that were not a timer's first, and those whose lease ran out.
	Fired, Redelivered, LeasesLapsed uint64
	// Proposals: log entries, the commands in them, and commands that needed no entry.
	Entries, Commands, Unwritten uint64
	// Failed proposals: refused at a limit, of unknown outcome, and refused for an old token.
	Overloaded, Unknown, Rejected uint64
	// LogBytes were appended to the log.
	LogBytes uint64

	Snapshots, SnapshotFailures uint64
	SnapshotTime                time.Duration

	// How late timers were dispatched, and how late they left the wheel.
	DispatchLateness, WheelLateness histogram.Snapshot
	// How long it took to write log entries, and to write votes.
	LogAppends, LogVotes histogram.Snapshot
}

func totalsOf(status *shard.Status) Totals {
	return Totals{
		Fired:            status.Executor.Fired,
		Redelivered:      status.Executor.Redelivered,
		LeasesLapsed:     status.Executor.Lapsed,
		Entries:          status.Proposer.Entries,
		Commands:         status.Proposer.Commands,
		Unwritten:        status.Unwritten,
		Overloaded:       status.Proposer.Overloaded,
		Unknown:          status.Proposer.Unknown,
		Rejected:         status.Proposer.Rejected,
		LogBytes:         status.Disk.Bytes,
		Snapshots:        status.Snapshot.Taken,
		SnapshotFailures: status.Snapshot.Failed,
		SnapshotTime:     status.Snapshot.Total,
		DispatchLateness: status.Executor.DispatchLate,
		WheelLateness:    status.Executor.WheelLate,
		LogAppends:       status.Disk.Appends,
		LogVotes:         status.Disk.Votes,
	}
}

// add modifies the histograms of t in place, so t must have started as the zero value.
func (t *Totals) add(more Totals) {
	t.Fired += more.Fired
	t.Redelivered += more.Redelivered
	t.LeasesLapsed += more.LeasesLapsed
	t.Entries += more.Entries
	t.Commands += more.Commands
	t.Unwritten += more.Unwritten
	t.Overloaded += more.Overloaded
	t.Unknown += more.Unknown
	t.Rejected += more.Rejected
	t.LogBytes += more.LogBytes
	t.Snapshots += more.Snapshots
	t.SnapshotFailures += more.SnapshotFailures
	t.SnapshotTime += more.SnapshotTime
	t.DispatchLateness.Merge(more.DispatchLateness)
	t.WheelLateness.Merge(more.WheelLateness)
	t.LogAppends.Merge(more.LogAppends)
	t.LogVotes.Merge(more.LogVotes)
}

// Stats returns the status of the open shard, which is the zero value while it is closed, and the replica's totals.
func (r *Replica) Stats() (shard.Status, Totals) {
	r.mu.Lock()
	past := r.past
	open := r.Shard()
	r.mu.Unlock()
	var status shard.Status
	if open != nil {
		status = open.Status()
	}
	var totals Totals
	totals.add(past)
	totals.add(totalsOf(&status))
	return status, totals
}

// Totals returns the replica's totals.
func (r *Replica) Totals() Totals {
	_, totals := r.Stats()
	return totals
}

// markClosed moves the shard's counters to the past, in one step with closing it, so that Stats counts them once.
func (r *Replica) markClosed() {
	totals := r.Totals()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.past = totals
	r.shard.Store(nil)
}

// Totals adds up all replicas of shards, including those that have moved away.
func (m *Manager) Totals() Totals {
	var totals Totals
	for id := range m.shards {
		r := m.shards[id].Load()
		if r == nil {
			r = m.movedAway[id].Load()
		}
		if r != nil {
			totals.add(r.Totals())
		}
	}
	return totals
}
