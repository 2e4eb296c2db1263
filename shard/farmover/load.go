package farmover

import (
	"context"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/pace"
)

// The timers that the loader has brought in, and that are not dispatched yet, may take creditEighths of the TimerBudget.
// With what a trim keeps that is less than the budget, so spills and loads do not undo each other's work.
const creditEighths = 3

// runLoader loads until the context ends. It reviews the lanes at each tick, and in between when it is asked to.
func (mv *Mover) runLoader(ctx context.Context) {
	// One pacer serves all rounds, since the rounds of a herd follow each other at once.
	pacer := pace.New(ctx, pace.Config{IsBehind: mv.loaderIsBehind})
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			mv.reviewLanes()
		case <-mv.reviewWanted:
			mv.reviewLanes()
		case <-mv.loadWanted:
		case <-ctx.Done():
			return
		}
		if mv.loadOnce(ctx, pacer) {
			signal(mv.loadWanted)
		}
	}
}

// WakeLoader is for raftfsm.FarOptions. It does not wait.
func (mv *Mover) WakeLoader() { signal(mv.loadWanted) }

func signal(wanted chan struct{}) {
	select {
	case wanted <- struct{}{}:
	default:
	}
}

// reviewLanes tells each replica what it may load.
func (mv *Mover) reviewLanes() {
	now, members, hasMemory := mv.d.Now(), mv.all(), mv.d.MayLoad()
	limits := raftfsm.LoadLimits{
		Now:    now.UnixMilli(),
		Until:  now.Add(mv.c.Horizon / 2).UnixMilli(),
		Credit: mv.timerBudget() / 8 * creditEighths / int64(max(len(members), 1)),
		Full:   !hasMemory || mv.holdsTooMuch(),
		All:    hasMemory && mv.c.Budget == Off,
	}
	stalled := false
	for _, m := range members {
		m.table.ReviewLanes(limits)
		stalled = stalled || m.table.FarStats().Stalled
	}
	mv.noteStall(stalled)
	if mv.c.Budget == Off {
		mv.noteReturn()
	}
}

// loadOnce does one step on each replica, so that none waits for another's herd.
func (mv *Mover) loadOnce(ctx context.Context, pacer *pace.Pacer) (hasMore bool) {
	for _, m := range mv.all() {
		if !m.enter() {
			continue
		}
		// An error has stopped the replica, which logs it.
		loaded, memberHasMore, _ := m.table.Load(progress{Pacer: pacer, log: m.log})
		m.inUse.Done()
		mv.loaded.Add(uint64(loaded))
		if memberHasMore {
			hasMore = true
			pacer.Rest()
		}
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
	if slices.ContainsFunc(mv.all(), func(m *Member) bool { return m.table.FarStats().HasRecords() }) {
		return
	}
	mv.d.Logger.Info("all far timers are back in memory", "timers", loaded-r.logged)
	r.logged = loaded
}

func (mv *Mover) noteStall(stalled bool) {
	switch was := mv.loadStalled.Swap(stalled); {
	case stalled && !was:
		mv.d.Logger.Error("no memory to load far timers; they fire late")
	case was && !stalled:
		mv.d.Logger.Info("loading far timers again")
	}
}
