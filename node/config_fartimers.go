package node

import (
	"cmp"
	"time"

	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/shard/tier"
)

// The values of Config.FarTimerMemory that are no size.
const (
	// FarTimerMemoryAuto is 128 MiB, but at most an eighth of the memory limit.
	FarTimerMemoryAuto = fartimers.AutoBudget
	// FarTimerMemoryOff keeps all timers in memory, and brings back those that are on disk.
	FarTimerMemoryOff = tier.Off
)

// maxFarDuration bounds Config.FarHorizon and Config.ScrubEvery.
const maxFarDuration = 365 * 24 * time.Hour

func (c Config) validateFarTimers() error {
	if c.FarTimerMemory < 0 && c.FarTimerMemory != FarTimerMemoryAuto && c.FarTimerMemory != FarTimerMemoryOff {
		return invalid("FarTimerMemory", c.FarTimerMemory, "0 or more bytes, FarTimerMemoryAuto or FarTimerMemoryOff")
	}
	return cmp.Or(
		within("FarHorizon", c.FarHorizon, tier.MinHorizon, maxFarDuration, "2s to 365d"),
		within("ScrubEvery", c.ScrubEvery, tier.MinScrubEvery, maxFarDuration, "1s to 365d"),
	)
}
