package executor

import (
	"math"
	"sync/atomic"
	"time"
)

// never is the tick of what does not happen.
const never = math.MaxInt64

// stillMillis is how long service time stands still at most.
const stillMillis = 1000

// clock turns the wall clock into service time: when the wall clock runs back a little, service time stands still until
// the wall clock has passed it again. It follows one that was set back by more.
type clock struct {
	now, monotonic func() time.Time
	start          time.Time // by the monotonic clock; set before sharing
	// sleepMax bounds a sleep; set before sharing.
	sleepMax time.Duration
	// service is the service time when it was read last, in Unix milliseconds.
	service atomic.Int64
	// lastNanos is the baton holder's last reading of the wall clock; touched by the baton holder alone.
	lastNanos int64
	// steps counts how often the wall clock was seen to run back.
	steps atomic.Uint64
}

// reading is one look at the clock.
type reading struct {
	// millis is the service time, nanos the wall clock, in Unix time.
	millis, nanos int64
	// since is the time since the loop was made, by the monotonic clock.
	since time.Duration
}

// sinceAt is what since was at another instant, given in Unix milliseconds.
func (r reading) sinceAt(millis int64) time.Duration {
	return r.since - time.Unix(0, r.nanos).Sub(time.UnixMilli(millis))
}

// instant is the time of the monotonic clock at so long after the loop was made.
func (c *clock) instant(since time.Duration) time.Time { return c.start.Add(since) }

func newClock(now, monotonic func() time.Time) *clock {
	c := &clock{now: now, monotonic: monotonic, start: monotonic(), sleepMax: sleepMax}
	c.service.Store(floorMillis(now().UnixNano()))
	return c
}

// read may be called by any goroutine.
func (c *clock) read() reading {
	nanos, since := c.now().UnixNano(), c.since()
	raw := floorMillis(nanos)
	for {
		last := c.service.Load()
		if raw <= last {
			return reading{last, nanos, since}
		}
		if c.service.CompareAndSwap(last, raw) {
			return reading{raw, nanos, since}
		}
	}
}

// turn is read for the baton holder, which alone can tell a clock that ran back from two goroutines that read it in
// another order than they looked at service. It reports whether the clock ran back since the last turn, and how far, and
// whether service time has followed it.
func (c *clock) turn() (r reading, ranBack time.Duration, followed bool) {
	r = c.read()
	if r.nanos < c.lastNanos {
		ranBack = time.Duration(c.lastNanos - r.nanos)
		c.steps.Add(1)
	}
	c.lastNanos = r.nanos
	if raw := floorMillis(r.nanos); r.millis-raw > stillMillis {
		c.service.Store(raw)
		r.millis, followed = raw, true
	}
	return r, ranBack, followed
}

// since is the time since the loop was made, by the monotonic clock.
func (c *clock) since() time.Duration { return c.monotonic().Sub(c.start) }

// until is how long to sleep until the wall clock shows the tick: at least 0, at most sleepMax.
func (c *clock) until(tick int64) time.Duration {
	nanos := c.now().UnixNano()
	ahead := tick - floorMillis(nanos)
	switch {
	case ahead <= 0:
		return 0
	case ahead > c.sleepMax.Milliseconds():
		return c.sleepMax
	}
	return min(time.Duration(tick*1e6-nanos), c.sleepMax)
}

func floorMillis(nanos int64) int64 {
	m := nanos / 1e6
	if nanos%1e6 < 0 {
		m--
	}
	return m
}
