package memory

import (
	"context"
	"io/fs"
	"math"
	"os"
	"runtime"
	"sync/atomic"
	"time"
)

// Level says how short memory is. Its numbers travel between nodes.
type Level int

// The levels.
const (
	// Normal means that nothing needs to be refused.
	Normal Level = iota
	// Low means that what is left is needed to fire, cancel, snapshot and export the timers that were accepted.
	Low
	// Critical means that these timers must not take any more memory either.
	Critical
)

// A level begins at its percentage of the limit, and ends hysteresisPercent below that.
const (
	LowPercent        = 70
	CriticalPercent   = 78
	hysteresisPercent = 4
)

const (
	// A Guard looks again before the process can have reached the next level at fastestGrowth bytes a second, but between
	// minInterval and maxInterval after the last time.
	fastestGrowth = 1 << 30
	minInterval   = 25 * time.Millisecond
	maxInterval   = time.Second
	// limitEvery is how often the limit is read again: that of a container can change while it runs.
	limitEvery = 5 * time.Second
	// One part in recentParts of the limit is allocated between two collections that look for growth.
	recentParts = 16
	// One part in fragmentedParts of the limit may be fragmented without being counted: new timers mostly fill it.
	fragmentedParts = 8
	// Collections that look for freed memory take at most one part in collectParts of the time.
	collectParts = 20
)

// Config is what a Guard needs.
type Config struct {
	// Limit overrides what the system says, in bytes. Default 0: FindLimit tells.
	Limit int64
	// Changed is called by Run when the level has changed.
	Changed func(Status)
	// OutsideRuntime is how many bytes the process has taken without the Go runtime. It may be nil.
	OutsideRuntime func() int64
	// Root is where /proc and /sys are, Usage measures the process, Collect collects its garbage. Default: the real ones.
	Root    fs.FS
	Usage   func() Usage
	Collect func()
}

// Status is what a Guard saw last.
type Status struct {
	Level Level
	Limit Limit
	// Used is the bytes that count against the limit.
	Used int64
}

// Guard watches the memory of the process.
type Guard struct {
	config  Config        // set before sharing
	runtime *runtimeLimit // set before sharing
	status  atomic.Pointer[Status]
	// collectAt is when to look for freed memory next. Touched by Run alone.
	collectAt time.Time
}

// New returns a Guard that knows its limit. Run makes it watch.
func New(c Config) *Guard {
	if c.Root == nil {
		c.Root = os.DirFS("/")
	}
	if c.Usage == nil {
		c.Usage = readUsage
	}
	if c.Collect == nil {
		c.Collect = runtime.GC
	}
	g := &Guard{config: c, runtime: processRuntime}
	g.status.Store(&Status{Limit: FindLimit(c.Limit, c.Root)})
	return g
}

// Status returns what the Guard saw last.
func (g *Guard) Status() Status { return *g.status.Load() }

// Run watches until the context ends.
func (g *Guard) Run(ctx context.Context) error {
	g.runtime.hold()
	defer g.runtime.release()
	var limit Limit
	var limitAt time.Time
	for {
		if time.Since(limitAt) >= limitEvery {
			limit, limitAt = findLimit(g.config.Limit, g.runtime.chosenLimit(), g.config.Root), time.Now()
			g.runtime.set(limit.forRuntime())
		}
		select {
		case <-time.After(g.check(limit)):
		case <-ctx.Done():
			return nil
		}
	}
}

// check finds the level, and returns when to look again.
func (g *Guard) check(limit Limit) time.Duration {
	before, usage := g.Status().Level, g.usage()
	if g.inDoubt(before, limit, usage) {
		began := time.Now()
		g.config.Collect()
		g.collectAt = time.Now().Add(max(maxInterval, collectParts*time.Since(began)))
		usage = g.usage()
	}
	status := Status{Limit: limit, Used: limit.used(usage)}
	status.Level = limit.levelOf(status.Used, before)
	g.status.Store(&status)
	if status.Level != before && g.config.Changed != nil {
		g.config.Changed(status)
	}
	headroom := limit.start(min(status.Level+1, Critical)) - status.Used - usage.Recent
	seconds := min(float64(headroom)/fastestGrowth, maxInterval.Seconds())
	return max(time.Duration(seconds*float64(time.Second)), minInterval)
}

func (g *Guard) usage() Usage {
	usage := g.config.Usage()
	if g.config.OutsideRuntime != nil {
		usage.Live += g.config.OutsideRuntime()
	}
	return usage
}

// inDoubt reports whether the level may have changed, which only a collection can tell. The runtime's own come too seldom:
// the heap may double between two of them, and an idle process has one in two minutes.
func (g *Guard) inDoubt(level Level, limit Limit, usage Usage) bool {
	if level != Normal && !time.Now().Before(g.collectAt) {
		return true
	}
	next, used := limit.start(level+1), limit.used(usage)
	return used >= next || used+usage.Recent >= next && usage.Recent >= limit.Bytes/recentParts
}

// used is how much of a usage counts against the limit.
func (l Limit) used(u Usage) int64 {
	if l.Bytes == 0 {
		return u.Live
	}
	return u.Live + max(0, u.Fragmented-l.Bytes/fragmentedParts)
}

// start is the usage at which a level above Normal begins.
func (l Limit) start(level Level) int64 {
	switch {
	case l.Bytes == 0 || level > Critical:
		return math.MaxInt64
	case level == Critical:
		return l.Bytes / 100 * CriticalPercent
	}
	return l.Bytes / 100 * LowPercent
}

// levelOf is the level at a usage, after another.
func (l Limit) levelOf(used int64, before Level) Level {
	for level := Critical; level > Normal; level-- {
		threshold := l.start(level)
		if before >= level {
			threshold -= l.Bytes / 100 * hysteresisPercent
		}
		if used >= threshold {
			return level
		}
	}
	return Normal
}
