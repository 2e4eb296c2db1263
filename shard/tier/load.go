package tier

import (
	"context"
	"math"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
)

// justInTime is how far ahead timers are loaded while memory is nearly gone.
const justInTime = time.Second

// loadOnce loads some timers of each replica that has any within half the horizon, so that none waits for another's herd.
//
// While memory is nearly gone, a replica loads only what is about to fire, and only in the place of timers that have left
// its table since. So queues with workers go on, until the timers of a queue without one have taken all the places.
func (t *Tier) loadOnce(ctx context.Context) (more bool) {
	now, hasMemory, stalled := t.d.Now(), t.d.MayLoad(), false
	until := now.Add(t.c.Horizon / 2).UnixMilli()
	switch {
	case !hasMemory:
		until = now.Add(justInTime).UnixMilli()
	case t.c.Budget == Off:
		until = math.MaxInt64
	}
	for _, m := range t.all() {
		if hasMemory {
			m.tableLimit = noLimit
		} else if stats := m.table.ColdStats(); m.isFull(stats) {
			stalled = stalled || stats.NextWake < now.Add(-justInTime).UnixMilli()
			continue
		}
		m.use(ctx, func(context.Context) {
			loaded, rest, _ := m.table.Load(until, progress{log: m.log}) // an error has stopped the replica, which logs it
			t.loaded.Add(uint64(loaded))
			more = more || rest
		})
	}
	t.noteStall(stalled)
	return more
}

// noLimit is the tableLimit of a replica while there is memory.
const noLimit = -1

// isFull says that a replica has cold timers, and more in memory than when the shortage began.
func (m *Member) isFull(stats raftfsm.ColdStats) bool {
	if m.tableLimit == noLimit {
		m.tableLimit = stats.TableBytes
	}
	return stats.Timers > 0 && stats.TableBytes > m.tableLimit
}

func (t *Tier) noteStall(stalled bool) {
	switch was := t.loadStalled.Swap(stalled); {
	case stalled && !was:
		t.d.Logger.Error("no memory to load far timers; they fire late")
	case was && !stalled:
		t.d.Logger.Info("loading far timers again")
	}
}
