package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// spanText shows a time without the units that are zero, as input.Span takes it: 1h30m, 2d, 1w2d.
func spanText(d time.Duration) string {
	if d < 0 {
		return "-" + spanText(-max(d, -math.MaxInt64))
	}
	const day = 24 * time.Hour
	days, rest := d/day, d%day
	var text string
	if days > 0 {
		text = fmt.Sprintf("%dd", days)
		if d = rest; d == 0 {
			return text
		}
	}
	clock := d.String()
	if strings.HasSuffix(clock, "m0s") {
		clock = strings.TrimSuffix(clock, "0s")
	}
	if strings.HasSuffix(clock, "h0m") {
		clock = strings.TrimSuffix(clock, "0m")
	}
	return text + clock
}

// clock reads the instants of a command line. Times from now count by the clock of this machine, or by a test clock.
type clock struct {
	input.Clock
	zoneUsed bool // an instant was read by the time zone of --zone
}

func newClock(ctx context.Context, zone string) *clock {
	testTime, _ := ctx.Value(testTimeKey{}).(time.Time)
	var zones *recur.Zones
	return &clock{Clock: input.Clock{Now: cmp.Or(testTime, time.Now()), Zone: zone, In: zones.In}}
}

// read reads the instant of a flag; nothing is the zero time.
func (c *clock) read(name, text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, local, err := c.Instant(text)
	c.zoneUsed = c.zoneUsed || local
	if wrong, ok := errors.AsType[*recur.Error](err); ok {
		return t, usagef("--%s %q is not valid: time zone %q: %s", name, text, wrong.Value, wrong.Limit)
	}
	if err != nil {
		return t, usagef("--%s %q is not valid: %w", name, text, err)
	}
	return t, nil
}
