package clocksync

import (
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/carillon-timers/carillon/node/internal/loop"
)

// gapReadings is how often both clocks are read to measure their gap.
const gapReadings = 5

// Sources are the clocks of the machine.
type Sources struct {
	// Wall is the wall clock. If it is nil, the wall reading of Monotonic is used, which saves a call.
	Wall      func() time.Time
	Monotonic func() time.Time
	// Suspended is how long the machine has been suspended since it booted. If it is nil, the system is asked.
	Suspended func() time.Duration
}

// state is what is known about the wall clock.
type state int

const (
	unchecked state = iota // not compared since the start
	inSync                 // right, as far as any node can tell
	stepped                // it was in sync and has been set; the other nodes have not been asked yet
	skewed                 // away from the median; or away from half of the other clocks, and not known to be right
)

// timeBase turns a reading of the wall clock into the node's time.
type timeBase struct {
	// gap is the wall clock minus the uptime, as last measured. A reading with another gap shows a step.
	gap time.Duration
	// correction is added to the wall clock.
	correction time.Duration
}

// Clock is a node's time: its wall clock while that is right, and otherwise the time of the other nodes.
type Clock struct {
	// These are set before sharing.
	sources Sources
	start   time.Time
	guard   time.Duration
	logger  *slog.Logger
	// stepSeen wakes the Monitor when the wall clock has been set.
	stepSeen loop.Signal

	base atomic.Pointer[timeBase] // written under mu

	mu sync.Mutex
	// What follows is guarded by mu.
	state   state
	samples map[string]sample // by node
	// suspendedFor is the last reading of Sources.Suspended.
	suspendedFor time.Duration
	// ahead is how far the wall clock is ahead of the median; with one other node, ahead of that node.
	ahead time.Duration
	// disputed is true if half of the other clocks differ from this one, and nobody can tell which are right.
	disputed  bool
	stepsBack uint64
}

// NewClock returns a clock that has not been compared yet. guard is the skew that is tolerated.
func NewClock(sources Sources, guard time.Duration, logger *slog.Logger) *Clock {
	if sources.Suspended == nil {
		sources.Suspended = suspended
	}
	c := &Clock{
		sources:      sources,
		start:        sources.Monotonic(),
		guard:        guard,
		logger:       logger,
		stepSeen:     loop.NewSignal(),
		samples:      map[string]sample{},
		suspendedFor: sources.Suspended(),
	}
	c.base.Store(&timeBase{gap: c.measureGap()})
	return c
}

// Now is the node's time. It jumps when a step of the wall clock turns out to be right, so it cannot measure durations.
func (c *Clock) Now() time.Time {
	for {
		base := c.base.Load()
		wall, uptime := c.read()
		gap := time.Duration(wall.UnixNano()) - uptime
		switch {
		case c.isStep(gap - base.gap):
			c.absorbStep(base)
		case base.correction == 0:
			return wall
		default:
			return wall.Add(base.correction)
		}
	}
}

// read returns the uncorrected wall clock, and the time since the start by the monotonic clock.
func (c *Clock) read() (wall time.Time, uptime time.Duration) {
	wall = c.sources.Monotonic()
	uptime = wall.Sub(c.start)
	if c.sources.Wall != nil {
		wall = c.sources.Wall()
	}
	return wall, uptime
}

// measureGap takes the least of a few readings, since the goroutine may lose its processor between the two clocks.
func (c *Clock) measureGap() time.Duration {
	least := time.Duration(math.MaxInt64)
	for range gapReadings {
		wall, uptime := c.read()
		least = min(least, time.Duration(wall.UnixNano())-uptime)
	}
	return least
}

func (c *Clock) isStep(change time.Duration) bool { return change.Abs() > c.guard/2 }

// absorbStep looks closer when the wall clock seems to have jumped since old was measured. After a suspend the wall clock
// is right and is followed. If it was set, the correction takes the step back, so that time goes on as it was.
func (c *Clock) absorbStep(old *timeBase) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := timeBase{gap: c.measureGap(), correction: old.correction}
	jump := next.gap - old.gap
	if c.base.Load() != old || !c.isStep(jump) {
		return
	}
	asleep := c.sources.Suspended() - c.suspendedFor
	c.suspendedFor += asleep
	for node, s := range c.samples {
		s.gap += asleep // the other clocks went on
		c.samples[node] = s
	}
	if step := jump - asleep; c.isStep(step) {
		next.correction -= step
		if c.state == inSync {
			c.state = stepped
		}
		if step < 0 {
			c.stepsBack++
		}
		c.logger.Warn("wall clock stepped; keeping the old time until other nodes confirm it", "by", step)
		c.stepSeen.Notify()
	}
	c.base.Store(&next)
}

// Healthy reports whether the node may lead, as far as its clock is concerned.
func (c *Clock) Healthy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == inSync || c.state == stepped
}

// Agrees reports whether another node's wall clock shows about this node's time. An unknown clock agrees.
func (c *Clock) Agrees(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	base := c.base.Load()
	_, uptime := c.read()
	offset, known := c.offsetOf(node, base.gap, uptime)
	return !known || (offset-base.correction).Abs() <= c.guard
}

// Problem says what is wrong with the wall clock; it is empty if nothing is. isSkewed says that the node may not lead.
func (c *Clock) Problem() (reason string, isSkewed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isSkewed = c.state == skewed
	if !isSkewed && !c.disputed {
		return "", false
	}
	direction := "ahead of"
	if c.ahead < 0 {
		direction = "behind"
	}
	consequence := "others lead in its place"
	if !isSkewed {
		consequence = "nobody can tell which is right"
	}
	reason = fmt.Sprintf("its clock is %v %s the other nodes', more than %v: %s",
		c.ahead.Abs().Round(time.Millisecond), direction, c.guard, consequence)
	return reason, isSkewed
}

// Stats says how far the wall clock is ahead of the nodes' median, and how often it has been set back.
func (c *Clock) Stats() (ahead time.Duration, stepsBack uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ahead, c.stepsBack
}
