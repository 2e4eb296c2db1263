package node

import (
	"cmp"
	"time"

	"github.com/carillon-timers/carillon/node/internal/fartimers"
	"github.com/carillon-timers/carillon/shard/farmover"
)

// The values of Config.FarTimerMemory that are no size.
const (
	// FarTimerMemoryAuto is 128 MiB, but at most an eighth of the memory limit.
	FarTimerMemoryAuto = 0
	// FarTimerMemoryOff keeps all timers in memory, and brings back those that are on disk.
	FarTimerMemoryOff = farmover.Off
	// FarTimerMemoryNone moves every far timer to disk at once.
	FarTimerMemoryNone = -2
)

// maxFarDuration bounds Config.FarHorizon and Config.ScrubEvery.
const maxFarDuration = 365 * 24 * time.Hour

// moverConfig is the options for far timers, with the defaults in the place of zeros.
func (c Config) moverConfig() farmover.Config {
	defaults := farmover.DefaultConfig()
	config := farmover.Config{
		Budget:      c.FarTimerMemory,
		TimerBudget: c.TimerMemory,
		Horizon:     cmp.Or(c.FarHorizon, defaults.Horizon),
		ScrubEvery:  cmp.Or(c.ScrubEvery, defaults.ScrubEvery),
	}
	switch c.FarTimerMemory {
	case FarTimerMemoryAuto:
		config.Budget = fartimers.AutoBudget
	case FarTimerMemoryNone:
		config.Budget = 0
	}
	return config
}

func (c Config) validateFarTimers() error {
	if c.FarTimerMemory < FarTimerMemoryNone {
		return invalid("FarTimerMemory", c.FarTimerMemory, "a number of bytes, FarTimerMemoryOff or FarTimerMemoryNone")
	}
	if c.TimerMemory < 0 {
		return invalid("TimerMemory", c.TimerMemory, "a number of bytes, or 0 for the default")
	}
	config := c.moverConfig()
	return cmp.Or(
		within("FarHorizon", config.Horizon, farmover.MinHorizon, maxFarDuration, "2s to 365d"),
		within("ScrubEvery", config.ScrubEvery, farmover.MinScrubEvery, maxFarDuration, "1s to 365d"),
	)
}
