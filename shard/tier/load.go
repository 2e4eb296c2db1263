package tier

import (
	"context"
	"math"
)

// loadOnce loads some timers of each replica that has any within half the horizon, so that none waits for another's herd.
func (t *Tier) loadOnce(ctx context.Context) (more bool) {
	needed := t.d.Now().Add(t.c.Horizon / 2).UnixMilli()
	until := needed
	if t.c.Budget == Off {
		until = math.MaxInt64
	}
	mayLoad, stalled := t.d.MayLoad(), false
	for _, m := range t.all() {
		if !mayLoad {
			stats := m.table.ColdStats()
			stalled = stalled || stats.Timers > 0 && stats.NextWake < needed
			if stats.Timers > 0 { // else Load only lets the timers go that have waited
				continue
			}
		}
		m.use(ctx, func(context.Context) {
			loaded, rest, _ := m.table.Load(until, progress{log: m.log}) // an error has stopped the replica, which logs it
			t.loaded.Add(uint64(loaded))
			more = more || rest
		})
	}
	switch was := t.loadStalled.Swap(stalled); {
	case stalled && !was:
		t.d.Logger.Error("no memory to load far timers; they will fire late")
	case was && !stalled:
		t.d.Logger.Info("loading far timers again")
	}
	return more
}
