package farmover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

const (
	// One spill takes about five times the memory of its timers. They are 1/spillShare of the budget, within bounds.
	spillShare    = 8
	minSpillBytes = 2 << 20
	maxSpillBytes = 16 << 20
	// Spills are behind once the node has 1/behindShare more than its budget, and at least minSpillBytes more.
	behindShare = 4
	// checkpointWait is how long a spill waits for the checkpoint of a snapshot. The other replicas wait with it.
	checkpointWait = 5 * time.Second
	// pacedFor is how long a spill may rest. checkpointWait counts from its start, and must not be used up by rests.
	pacedFor = 2 * time.Second
	// Once a node has timers on disk, a replica that is calm spills all but 1/calmShare of the budget: what stays in
	// memory is written with every snapshot and read at every start. It is calm if that has grown by less than
	// 1/calmGrowth within calmTime.
	calmShare  = 256
	calmGrowth = 16
	calmTime   = 5 * time.Second
	// idleRetry and failureRetry put off a replica whose spill had nothing to do, or has failed.
	idleRetry    = time.Second
	failureRetry = 10 * time.Second
	// snapshotEvery bounds the snapshots that spills ask for.
	snapshotEvery = 10 * time.Second
)

// spillSchedule is what decides about the next spill of a replica.
type spillSchedule struct {
	notBefore time.Time
	// calmSince is when the reclaimable memory was calmBytes.
	calmSince time.Time
	calmBytes int64
	// snapshotOwed is true if the last snapshot has timers that have been spilled since, or the files of a store
	// that has been discarded.
	snapshotOwed bool
	snapshotAt   time.Time
}

// isCalm notes how much is reclaimable now.
func (s *spillSchedule) isCalm(now time.Time, bytes int64) bool {
	if bytes < s.calmBytes || bytes > s.calmBytes+s.calmBytes/calmGrowth {
		s.calmSince, s.calmBytes = now, bytes
	}
	return now.Sub(s.calmSince) >= calmTime
}

// candidate is a replica with what a spill of it would free.
type candidate struct {
	member *Member
	bytes  int64
}

// spillOnce spills the replica that needs it most, if any does.
func (mv *Mover) spillOnce(ctx context.Context) (hasMore bool) {
	now := mv.d.Monotonic()
	budget := mv.spillBudget()
	var largest, mostTimers, calm, unused candidate
	var total, far, mostSpillable int64
	onDisk := false
	for _, m := range mv.all() {
		stats := mv.statsOf(m)
		c := candidate{member: m, bytes: stats.Reclaimable()}
		total += c.bytes
		far += stats.SpillableBytes
		onDisk = onDisk || stats.Timers > 0
		m.onDisk.Store(stats.Timers > 0)
		m.requestOwedSnapshot(now)
		isCalm := m.spills.isCalm(now, c.bytes)
		if now.Before(m.spills.notBefore) {
			continue
		}
		if c.bytes > largest.bytes {
			largest = c
		}
		if stats.SpillableBytes > mostSpillable {
			mostSpillable, mostTimers = stats.SpillableBytes, c
		}
		if isCalm && c.bytes > max(calm.bytes, budget/calmShare) {
			calm = c
		}
		if stats.Timers == 0 && (stats.DiskBytes > 0 || stats.Tombstones > 0) {
			unused = candidate{member: m, bytes: 2 * budget} // the store is discarded, unless there is much to spill
		}
	}
	switch {
	case largest.member != nil && total > max(budget, minSpillBytes):
		mv.spill(ctx, largest, now)
	case mostTimers.member != nil && far > budget:
		// Below minSpillBytes only timers count. Else a small budget would cause a write for each round of the loader.
		mv.spill(ctx, mostTimers, now)
	case calm.member != nil && onDisk:
		mv.spill(ctx, calm, now)
	case unused.member != nil:
		mv.spill(ctx, unused, now)
	default:
		return false
	}
	return true
}

// spillBudget is how much the node may have that a spill would free. While memory is nearly gone, that is just enough
// for a spill to be worth its write.
func (mv *Mover) spillBudget() int64 {
	budget := mv.c.Budget
	if budget == Off {
		budget = DefaultConfig().Budget // for tombstones
	}
	if !mv.d.MayLoad() {
		return min(budget, minSpillBytes)
	}
	return budget
}

// statsOf counts as spillable only what may be spilled.
func (mv *Mover) statsOf(m *Member) raftfsm.FarStats {
	stats := m.table.FarStats()
	if mv.c.Budget == Off {
		stats.SpillableBytes = 0
	}
	return stats
}

// IsBehind reports whether the node has timers on disk, and spillable timers come faster than spills take them away.
// With the Budget Off nothing takes them away.
func (mv *Mover) IsBehind() bool {
	onDisk := slices.ContainsFunc(mv.all(), (*Member).HasTimersOnDisk)
	return onDisk && (mv.c.Budget == Off || mv.isOverBudget())
}

// spillsAreBehind reports whether spills must not rest.
func (mv *Mover) spillsAreBehind() bool { return !mv.d.MayLoad() || mv.isOverBudget() }

// isOverBudget reports whether the node has much more than its budget.
func (mv *Mover) isOverBudget() bool {
	var total int64
	for _, m := range mv.all() {
		total += mv.statsOf(m).Reclaimable()
	}
	return total-mv.spillBudget() > max(mv.c.Budget/behindShare, minSpillBytes)
}

// spill spills a replica, unless its estimate turns out to be more than twice the truth.
func (mv *Mover) spill(ctx context.Context, c candidate, now time.Time) {
	m := c.member
	limits := raftfsm.SpillLimits{Least: c.bytes / 2, Most: min(max(mv.c.Budget/spillShare, minSpillBytes), maxSpillBytes)}
	if mv.c.Budget == Off {
		limits.Most = 0
	}
	m.spills.notBefore = now.Add(tick)
	m.whilePresent(ctx, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, checkpointWait) // it ends only the wait for a checkpoint
		defer cancel()
		isBehind := func() bool { return mv.d.Monotonic().Sub(now) > pacedFor || mv.spillsAreBehind() }
		pacer := pace.New(ctx, pace.Config{IsBehind: isBehind}) // Leave and Run end ctx, and wait for the spill
		before := m.table.FarStats()
		moved, err := m.table.Spill(ctx, limits, progress{Pacer: pacer, log: m.log})
		after := m.table.FarStats()
		discarded := before.DiskBytes > 0 && after.DiskBytes == 0
		mv.noteSpilled(moved)
		switch {
		case err != nil && errors.Is(err, ctx.Err()):
			m.spills.notBefore = mv.d.Monotonic().Add(failureRetry)
		case err != nil:
			mv.failures.Add(1)
			m.spills.notBefore = now.Add(failureRetry)
			m.log.Warn("failed to move far timers to disk; they stay in memory", "error", err)
		case moved > 0 || after.Tombstones < before.Tombstones || discarded:
			m.spills.snapshotOwed = true
		default:
			m.spills.notBefore = now.Add(idleRetry)
		}
	})
}

// noteSpilled counts timers, and logs the first since the start.
func (mv *Mover) noteSpilled(timers int) {
	total := mv.spilled.Add(uint64(timers))
	if timers > 0 && total == uint64(timers) {
		mv.d.Logger.Info("began to move far timers to disk")
	}
}

// requestOwedSnapshot asks for a snapshot after a spill. It is small then, and spares the next start the log with the
// timers that were spilled.
func (m *Member) requestOwedSnapshot(now time.Time) {
	if s := &m.spills; s.snapshotOwed && now.Sub(s.snapshotAt) >= snapshotEvery {
		s.snapshotOwed, s.snapshotAt = false, now
		m.requestSnapshot()
	}
}
