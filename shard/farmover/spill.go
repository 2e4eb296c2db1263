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
	// One spill takes about five times the memory of its timers. They are 1/spillShare of the larger budget, within bounds.
	spillShare    = 8
	minSpillBytes = 2 << 20
	maxSpillBytes = 16 << 20
	// Spills are behind once the node has 1/behindShare more than its budget, and at least minSpillBytes more.
	behindShare = 4
	// A trim leaves the replicas 1/keptShare of the TimerBudget together. While memory is low, that budget is 1/lowShare of
	// itself.
	keptShare = 2
	lowShare  = 4
	// A replica with a backlog on disk is trimmed of its backlogs every backlogTrimEvery, even within the budget: what waits
	// behind them would only make snapshots and starts slow.
	backlogTrimEvery = 15 * time.Second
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
	// indexedAt is when the last step of indexing began.
	indexedAt time.Time
	// trimmed is the memory that trims have freed since a snapshot was last owed.
	trimmed int64
	// trimmedAt is when the last trim began that took all it could, and leastHeld the least that the replica has held since.
	trimmedAt time.Time
	leastHeld int64
}

// isCalm notes how much is reclaimable now.
func (s *spillSchedule) isCalm(now time.Time, bytes int64) bool {
	if bytes < s.calmBytes || bytes > s.calmBytes+s.calmBytes/calmGrowth {
		s.calmSince, s.calmBytes = now, bytes
	}
	return now.Sub(s.calmSince) >= calmTime
}

// hasGrownBacklog notes how much a replica holds now, and reports whether its backlogs are worth another trim.
func (s *spillSchedule) hasGrownBacklog(now time.Time, stats raftfsm.FarStats) bool {
	s.leastHeld = min(s.leastHeld, stats.HeldBytes)
	return stats.HasBacklog && stats.HeldBytes-s.leastHeld > minSpillBytes && now.Sub(s.trimmedAt) >= backlogTrimEvery
}

// candidate is a replica with what a spill of it would free.
type candidate struct {
	member *Member
	bytes  int64
	// trim and onlyBacklogs are those of raftfsm.SpillLimits.
	trim, onlyBacklogs bool
}

// survey is what a look at all replicas has found. Its candidates may be spilled now.
type survey struct {
	// The replicas that have most that is reclaimable, spillable or held. calm has most among those that are calm, backlog has
	// one that has grown, unused has a store without timers, and unindexed one that needs an index.
	largest, mostTimers, mostHeld, calm, backlog, unused, unindexed candidate
	// These are the sums of all replicas.
	reclaimable, spillable, held int64
	onDisk                       bool
}

// surveyReplicas also asks for the snapshots that are owed.
func (mv *Mover) surveyReplicas(now time.Time, budget int64) (s survey) {
	var mostSpillable, mostHeld int64
	for _, m := range mv.all() {
		stats := mv.statsOf(m)
		c := candidate{member: m, bytes: stats.Reclaimable()}
		s.reclaimable += c.bytes
		s.spillable += stats.SpillableBytes
		s.held += stats.HeldBytes
		s.onDisk = s.onDisk || stats.HasRecords()
		m.onDisk.Store(stats.HasRecords())
		m.requestOwedSnapshot(now)
		isCalm := m.spills.isCalm(now, c.bytes)
		if now.Before(m.spills.notBefore) {
			continue
		}
		if c.bytes > s.largest.bytes {
			s.largest = c
		}
		if stats.SpillableBytes > mostSpillable {
			mostSpillable, s.mostTimers = stats.SpillableBytes, c
		}
		if stats.HeldBytes > max(mostHeld, mv.keptByTrim()) {
			mostHeld, s.mostHeld = stats.HeldBytes, candidate{member: m, bytes: c.bytes, trim: true}
		}
		if m.spills.hasGrownBacklog(now, stats) {
			s.backlog = candidate{member: m, bytes: c.bytes, trim: true, onlyBacklogs: true}
		}
		if isCalm && c.bytes > max(s.calm.bytes, budget/calmShare) {
			s.calm = c
		}
		if !stats.HasRecords() && (stats.DiskBytes > 0 || stats.Tombstones > 0) {
			s.unused = candidate{member: m, bytes: 2 * budget} // the store is discarded, unless there is much to spill
		}
		if stats.NeedsIndex && (s.unindexed.member == nil || m.spills.indexedAt.Before(s.unindexed.member.spills.indexedAt)) {
			s.unindexed = c
		}
	}
	return s
}

// spillOnce spills the replica that needs it most, if any does.
func (mv *Mover) spillOnce(ctx context.Context) (hasMore bool) {
	now, budget := mv.d.Monotonic(), mv.spillBudget()
	switch s := mv.surveyReplicas(now, budget); {
	case s.largest.member != nil && s.reclaimable > max(budget, minSpillBytes):
		mv.spill(ctx, s.largest, now)
	case s.mostHeld.member != nil && s.held > mv.timerBudget():
		mv.spill(ctx, s.mostHeld, now)
	case s.mostTimers.member != nil && s.spillable > budget:
		// Below minSpillBytes only timers count. Else a small budget would cause a write for each round of the loader.
		mv.spill(ctx, s.mostTimers, now)
	case s.calm.member != nil && s.onDisk:
		mv.spill(ctx, s.calm, now)
	case s.backlog.member != nil:
		mv.spill(ctx, s.backlog, now)
	case s.unused.member != nil:
		mv.spill(ctx, s.unused, now)
	case s.unindexed.member != nil:
		mv.index(ctx, s.unindexed.member, now)
	default:
		return false
	}
	return true
}

// timerBudget is the TimerBudget that is in force.
func (mv *Mover) timerBudget() int64 {
	if mv.d.MemoryIsLow() {
		return mv.c.TimerBudget / lowShare
	}
	return mv.c.TimerBudget
}

// keptByTrim is how much memory a trim leaves a replica.
func (mv *Mover) keptByTrim() int64 {
	return mv.timerBudget() / keptShare / int64(max(len(mv.all()), 1))
}

// spillBudget is how much the node may have that a spill would free. While memory is low, that is just enough
// for a spill to be worth its write.
func (mv *Mover) spillBudget() int64 {
	budget := mv.c.Budget
	if budget == Off {
		budget = DefaultConfig().Budget // for tombstones
	}
	if mv.d.MemoryIsLow() {
		return min(budget, minSpillBytes)
	}
	return budget
}

// statsOf counts as spillable only what may be spilled.
func (mv *Mover) statsOf(m *Member) raftfsm.FarStats {
	stats := m.table.FarStats()
	if mv.c.Budget == Off {
		stats.SpillableBytes, stats.HeldBytes, stats.NeedsIndex = 0, 0, false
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
func (mv *Mover) spillsAreBehind() bool { return mv.d.MemoryIsLow() || mv.isOverBudget() }

// isOverBudget reports whether the node has much more than one of its budgets.
func (mv *Mover) isOverBudget() bool {
	var total int64
	for _, m := range mv.all() {
		total += mv.statsOf(m).Reclaimable()
	}
	return total-mv.spillBudget() > max(mv.c.Budget/behindShare, minSpillBytes) || mv.holdsTooMuch()
}

// holdsTooMuch reports whether the node has much more than its TimerBudget.
func (mv *Mover) holdsTooMuch() bool {
	return mv.heldBytes()-mv.timerBudget() > max(mv.c.TimerBudget/behindShare, minSpillBytes)
}

// heldBytes is what counts against the TimerBudget.
func (mv *Mover) heldBytes() (total int64) {
	for _, m := range mv.all() {
		total += mv.statsOf(m).HeldBytes
	}
	return total
}

// HasRoom is raftfsm.FarOptions.HasRoom for a shard. The snapshots that are read at once share what the replicas leave of
// the TimerBudget.
func (mv *Mover) HasRoom(shard uint32, held int64) bool {
	total := mv.heldBytes()
	mv.mu.Lock()
	mv.restoring[shard] = held
	for _, restored := range mv.restoring {
		total += restored
	}
	mv.mu.Unlock()
	return mv.c.Budget == Off || total <= mv.timerBudget()
}

// spill spills a replica. Unless it trims, it does nothing if the estimate turns out to be more than twice the truth.
func (mv *Mover) spill(ctx context.Context, c candidate, now time.Time) {
	m, budget := c.member, mv.c.Budget
	if c.trim {
		budget = max(budget, mv.c.TimerBudget)
	}
	limits := raftfsm.SpillLimits{
		Least:        c.bytes / 2,
		Most:         min(max(budget/spillShare, minSpillBytes), maxSpillBytes),
		Trim:         c.trim,
		OnlyBacklogs: c.onlyBacklogs,
		Keep:         mv.keptByTrim(),
	}
	if mv.c.Budget == Off {
		limits.Most = 0
	}
	m.spills.notBefore = now.Add(tick)
	before, moved := m.table.FarStats(), 0
	ok := mv.write(ctx, m, now, func(ctx context.Context, p raftfsm.Progress) (err error) {
		moved, err = m.table.Spill(ctx, limits, p)
		return err
	})
	after := m.table.FarStats()
	mv.noteSpilled(moved)
	freed := after.SpilledBytes - before.SpilledBytes
	if c.trim && freed < limits.Most/2 { // else the limit may have ended it
		m.spills.trimmedAt, m.spills.leastHeld = now, after.HeldBytes
	}
	switch discarded := before.DiskBytes > 0 && after.DiskBytes == 0; {
	case !ok:
	case moved > 0 && c.trim:
		m.spills.noteTrim(freed, after.TableBytes)
	case moved > 0 || after.Tombstones < before.Tombstones || discarded:
		m.spills.snapshotOwed = true
	default:
		m.spills.notBefore = now.Add(idleRetry)
	}
	if moved > 0 && mv.isOverBudget() {
		m.spills.notBefore = now
	}
}

// noteTrim owes a snapshot once trims have freed as much as the table has left. Unlike that after another spill, the
// snapshot may be large.
func (s *spillSchedule) noteTrim(freed, left int64) {
	s.trimmed += freed
	if s.trimmed >= left {
		s.trimmed, s.snapshotOwed = 0, true
	}
}

// index does one step of adding lanes to a store that was written at an earlier feature level.
func (mv *Mover) index(ctx context.Context, m *Member, now time.Time) {
	m.spills.indexedAt = now
	if !mv.write(ctx, m, now, m.table.Index) {
		return
	}
	m.spills.snapshotOwed = true // so that a start goes on from here
	if !m.table.FarStats().NeedsIndex {
		m.log.Info("migrated the far-timer store")
	}
}

// write does paced work that writes to the store of a replica, and reports whether it has succeeded. If not, the replica is
// put off.
func (mv *Mover) write(ctx context.Context, m *Member, began time.Time, work func(context.Context, raftfsm.Progress) error) (ok bool) {
	m.whilePresent(ctx, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, checkpointWait) // it ends only the wait for a checkpoint
		defer cancel()
		isBehind := func() bool { return mv.d.Monotonic().Sub(began) > pacedFor || mv.spillsAreBehind() }
		pacer := pace.New(ctx, pace.Config{IsBehind: isBehind}) // Leave and Run end ctx, and wait for the work
		mv.isWriting.Store(true)
		defer mv.isWriting.Store(false)
		err := m.alone(ctx, func() error { return work(ctx, progress{Pacer: pacer, log: m.log}) })
		if ok = err == nil; ok {
			signal(mv.reviewWanted) // cursors have moved
			return
		}
		m.spills.notBefore = mv.d.Monotonic().Add(failureRetry)
		if !errors.Is(err, ctx.Err()) {
			mv.failures.Add(1)
			m.log.Warn("failed to move far timers to disk; they stay in memory", "error", err)
		}
	})
	return ok
}

// noteSpilled counts timers, and logs the first since the start.
func (mv *Mover) noteSpilled(timers int) {
	total := mv.spilled.Add(uint64(timers))
	if timers > 0 && total == uint64(timers) {
		mv.d.Logger.Info("began to move timers to disk")
	}
}

// requestOwedSnapshot asks for a snapshot after a spill. It is small then, and spares the next start the log with the
// timers that were spilled.
func (m *Member) requestOwedSnapshot(now time.Time) {
	if s := &m.spills; s.snapshotOwed && now.Sub(s.snapshotAt) >= snapshotEvery && !m.isWaiting.Load() {
		s.snapshotOwed, s.snapshotAt = false, now
		m.requestSnapshot()
	}
}

// alone does a write to the store of a replica once no other is under way.
func (m *Member) alone(ctx context.Context, write func() error) error {
	select {
	case m.writing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-m.writing }()
	return write()
}
