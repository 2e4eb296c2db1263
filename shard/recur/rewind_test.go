package recur

import (
	"testing"
	"time"
)

// A period whose start is moved back must keep its due times, or a timer that is re-armed after a wrong clock would leave its
// grid: the 31st would become the 28th, and 02:30 would become 03:00.
func TestAnchorKeepsTheGrid(t *testing.T) {
	t.Parallel()
	var zones *Zones
	start := time.Date(2031, 3, 31, 0, 30, 0, 0, time.UTC).UnixMilli() // 02:30 in Berlin
	every, _ := zones.Every(7001, "")
	rules := []*Rule{every}
	for _, period := range []string{"1d", "3d", "2w", "1mo", "5mo", "1y"} {
		rule, err := zones.Period(period, "Europe/Berlin")
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, rule)
	}
	for _, rule := range rules {
		for _, days := range []int64{1, 20, 364, 365, 20_000} {
			now := start - days*secondsPerDay*millisPerSecond
			own := Series{Rule: rule, Start: start, End: MaxMillis}
			moved := Series{Rule: rule, Start: own.Anchor(now), End: MaxMillis}
			if moved.Start > now {
				t.Errorf("%q, %d days back: the start %d is after %d", rule.Expr(), days, moved.Start, now)
			}
			for after := start - 1; after < start+400*secondsPerDay*millisPerSecond; after += 20 * secondsPerDay * millisPerSecond {
				want, _ := own.Next(after)
				if got, _ := moved.Next(after); got != want {
					t.Fatalf("%q, %d days back: due at %d, want %d", rule.Expr(), days, got, want)
				}
			}
		}
	}
}
