package farmover

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// justInTime is how far ahead timers are loaded while memory is nearly gone.
const justInTime = time.Second

// loadOnce loads some timers of each replica that has any within half the horizon, so that none waits for another's herd.
//
// While memory is nearly gone, a replica loads only what is about to fire, and only in the place of timers that have left
// its table since. So queues with workers go on, until the timers of a queue without one have taken all the places.
func (mv *Mover) loadOnce(ctx context.Context, pacer *pace.Pacer) (hasMore bool) {
	now, hasMemory, stalled := mv.d.Now(), mv.d.MayLoad(), false
	until := now.Add(mv.c.Horizon / 2).UnixMilli()
	switch {
	case !hasMemory:
		until = now.Add(justInTime).UnixMilli()
	case mv.c.Budget == Off:
		until = math.MaxInt64
	}
	for _, m := range mv.all() {
		if hasMemory {
			m.tableLimit = noLimit
		} else if stats := m.table.FarStats(); m.isFull(stats) {
			stalled = stalled || stats.NextWake < now.Add(-justInTime).UnixMilli()
			continue
		}
		m.whilePresent(ctx, func(context.Context) {
			// An error has stopped the replica, which logs it.
			loaded, memberHasMore, _ := m.table.Load(until, progress{Pacer: pacer, log: m.log})
			mv.loaded.Add(uint64(loaded))
			hasMore = hasMore || memberHasMore
			if loaded > 0 {
				pacer.Rest()
			}
		})
	}
	mv.noteStall(stalled)
	if mv.c.Budget == Off {
		mv.noteReturn()
	}
	return hasMore
}

// loaderIsBehind reports whether the loader has used up half of its lead, which is half the horizon, on any replica. That
// replica gets one step in each round, so the rests for the others would hold it up too.
func (mv *Mover) loaderIsBehind() bool {
	soon := mv.d.Now().Add(mv.c.Horizon / 4).UnixMilli()
	return slices.ContainsFunc(mv.all(), func(m *Member) bool {
		next := m.table.FarStats().NextWake
		return next != 0 && next <= soon
	})
}

// returning follows the timers that come back from disk because the Budget is Off.
type returning struct {
	// loaded is the count of loaded timers, which has not changed since loadedAt. logged of them have been logged.
	loaded, logged uint64
	loadedAt       time.Time
}

// noteReturn logs that no timer is on disk any more. It waits for calm, because replicas open one after the other.
func (mv *Mover) noteReturn() {
	r, now, loaded := &mv.returning, mv.d.Monotonic(), mv.loaded.Load()
	if loaded != r.loaded {
		r.loaded, r.loadedAt = loaded, now
	}
	if r.logged == loaded || now.Sub(r.loadedAt) < calmTime {
		return
	}
	if slices.ContainsFunc(mv.all(), func(m *Member) bool { return m.table.FarStats().Timers > 0 }) {
		return
	}
	mv.d.Logger.Info("all far timers are back in memory", "timers", loaded-r.logged)
	r.logged = loaded
}

// noLimit is the tableLimit of a replica while there is memory.
const noLimit = -1

// isFull reports whether a replica has far timers, and more in memory than when the shortage began.
func (m *Member) isFull(stats raftfsm.FarStats) bool {
	if m.tableLimit == noLimit {
		m.tableLimit = stats.TableBytes
	}
	return stats.Timers > 0 && stats.TableBytes > m.tableLimit
}

func (mv *Mover) noteStall(stalled bool) {
	switch was := mv.loadStalled.Swap(stalled); {
	case stalled && !was:
		mv.d.Logger.Error("no memory to load far timers; they fire late")
	case was && !stalled:
		mv.d.Logger.Info("loading far timers again")
	}
}
