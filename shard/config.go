package shard

import (
	"errors"
	"time"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/group"
)

// Config shapes one replica of a shard. Open copies it, and names the group.
type Config struct {
	group.Config
	// Boot names this run of the process; it goes into the entry that opens an epoch. May be empty.
	Boot string
	// MaxPending bounds the timers that are not finished: pending, paused and dead letters. Beyond it Schedule is
	// refused, and recurring timers with overlap allow wait; everything else goes on. Default 100,000,000.
	MaxPending int
	// ClocksApart is how far the clocks of two leaders may differ: what was due within it before a failover may be out.
	// Default 500 ms.
	ClocksApart time.Duration
	// Retention is how long finished timers and request IDs are remembered; MaxFinished and MaxRequests bound their
	// numbers. They must be equal on all replicas. Default 10 minutes, 65,536 and 131,072.
	Retention                time.Duration
	MaxFinished, MaxRequests int
}

// DefaultConfig returns the defaults; ID, Node and Dir are the caller's.
func DefaultConfig() Config {
	return Config{
		Config:      group.DefaultConfig(),
		MaxPending:  100_000_000,
		ClocksApart: raftfsm.DefaultApartMillis * time.Millisecond,
		Retention:   raftfsm.DefaultRetentionMillis * time.Millisecond,
		MaxFinished: raftfsm.DefaultMaxFinished,
		MaxRequests: raftfsm.DefaultMaxRequests,
	}
}

// Validate names the first field that is out of its limits.
func (c Config) Validate() error {
	return errors.Join(c.Config.Validate(), group.CheckLimits([]group.Limit{
		{Name: "max_pending", Value: int64(c.MaxPending), Low: 1, Top: 1 << 31},
		{Name: "clocks_apart", Value: int64(c.ClocksApart), Low: int64(time.Millisecond), Top: int64(24 * time.Hour)},
		{Name: "retention", Value: int64(c.Retention), Low: int64(time.Second), Top: int64(366 * 24 * time.Hour)},
		{Name: "max_finished", Value: int64(c.MaxFinished), Low: 1, Top: raftfsm.MaxWindow},
		{Name: "max_requests", Value: int64(c.MaxRequests), Low: 1, Top: raftfsm.MaxWindow},
	}))
}
