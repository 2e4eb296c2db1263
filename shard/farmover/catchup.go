package farmover

import "time"

// The memory guard holds up clients, but not a replica that replays its log or catches up with its leader. That applies
// entries as fast as it can read them, and they may bring more timers than the node has memory. So it waits for the spills.

const (
	// A replica that catches up looks at the memory after each catchUpBytes of entries.
	catchUpBytes = 256 << 10
	// It looks every catchUpPoll whether a spill has ended. If none has begun within spillPatience, or none has ended within
	// writePatience, spills cannot help, as on a full or hung disk. It then goes on without them for failureRetry.
	catchUpPoll   = 2 * time.Millisecond
	spillPatience = idleRetry + 2*tick
	writePatience = checkpointWait + spillPatience
	// Raft persists no snapshot while it waits for entries to be applied, and a spill waits for that. So after snapshotPatience
	// such a snapshot is abandoned.
	snapshotPatience = 2 * tick
)

// catchUp is touched by the goroutine that applies entries.
type catchUp struct {
	bytes     int
	notBefore time.Time
}

// CatchingUp is told what each entry has added that the replica applies late. It waits while the node is well over a
// budget, for as long as spills free memory.
func (m *Member) CatchingUp(bytes int) {
	mv, c := m.mover, &m.catchUp
	if c.bytes += bytes; c.bytes < catchUpBytes || mv.d.Monotonic().Before(c.notBefore) {
		return
	}
	c.bytes = 0
	m.isWaiting.Store(true)
	defer m.isWaiting.Store(false)
	for mv.isOverBudget() {
		if !m.awaitSpill() {
			c.notBefore = mv.d.Monotonic().Add(failureRetry)
			return
		}
	}
}

// awaitSpill reports whether a spill has freed memory in time.
func (m *Member) awaitSpill() bool {
	mv := m.mover
	before := mv.spilled.Load()
	for waited := time.Duration(0); waited < spillPatience || mv.isWriting.Load() && waited < writePatience; waited += catchUpPoll {
		if waited >= snapshotPatience {
			m.table.AbandonSnapshots()
		}
		signal(mv.spillWanted)
		select {
		case <-time.After(catchUpPoll):
		case <-m.present.Done():
			return false
		}
		if mv.spilled.Load() != before || !mv.isOverBudget() {
			return true
		}
	}
	return false
}
