package model

import (
	"fmt"
	"strings"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// calendarName names the one calendar of a tenant.
const calendarName = "holidays"

// holidays are the days of a calendar, by their first instant in UTC. The value is when the day was added.
type holidays map[millis]millis

func dayOf(at millis) millis { return at - at%day }

func (h holidays) has(at millis) bool {
	_, found := h[dayOf(at)]
	return found
}

// forbids reports whether a run is on a day that was a holiday already when the run fell due.
func (h holidays) forbids(run millis) bool { return h.has(run) && h[dayOf(run)] < run }

// rule says when a recurring timer runs: at start, start + every, and so on. The zero rule is that of a timer that fires once.
type rule struct {
	start, every millis
	// asCron has the same grid written as a cron expression.
	asCron       bool
	skipHolidays bool
	// skipYear leaves out New Year's Day of a far year. It changes the rule and none of the runs.
	skipYear int
	misfire  carillonv1.Misfire
	catchUp  int32
	maxLate  millis
	overlap  carillonv1.Overlap
}

func (r rule) recurs() bool { return r.every != 0 }

// sameRuns reports whether two rules differ at most in their policies.
func (r rule) sameRuns(other rule) bool {
	return r.start == other.start && r.every == other.every && r.skipYear == other.skipYear
}

func (r rule) proto() *carillonv1.Repeat {
	repeat := &carillonv1.Repeat{
		Rule:       &carillonv1.Repeat_Every{Every: protoDuration(r.every)},
		Start:      protoInstant(r.start),
		Misfire:    r.misfire,
		MaxCatchUp: r.catchUp,
		Overlap:    r.overlap,
	}
	if r.asCron {
		repeat.Rule = &carillonv1.Repeat_Cron{Cron: r.cron()}
	}
	if r.maxLate != 0 {
		repeat.MaxLateness = protoDuration(r.maxLate)
	}
	var except []string
	if r.skipHolidays {
		except = append(except, calendarName)
	}
	if r.skipYear != 0 {
		except = append(except, fmt.Sprintf("%d-01-01", r.skipYear))
	}
	repeat.Except = strings.Join(except, ",")
	return repeat
}

// cron writes the grid as a cron expression. The period divides a minute, or is an hour.
func (r rule) cron() string {
	start := time.UnixMilli(r.start).UTC()
	if r.every == hour {
		return fmt.Sprintf("%d %d * * * *", start.Second(), start.Minute())
	}
	step := int(r.every / second)
	return fmt.Sprintf("%d-59/%d * * * * *", start.Second()%step, step)
}

// gridPoint is the last point of the grid that is not after an instant, holiday or not; 0 before the start.
func (r rule) gridPoint(at millis) millis {
	if at < r.start {
		return 0
	}
	return at - (at-r.start)%r.every
}

// next is the first run after an instant.
func (r rule) next(after millis, h holidays) millis {
	run := r.start
	if after >= r.start {
		run = r.gridPoint(after) + r.every
	}
	if r.skipHolidays && h.has(run) {
		return r.next(dayOf(run)+day-1, h)
	}
	return run
}

// latest is the last run that is not after an instant; 0 if there is none.
func (r rule) latest(at millis, h holidays) millis {
	run := r.gridPoint(at)
	if r.skipHolidays && h.has(run) {
		return r.latest(dayOf(run)-1, h)
	}
	return run
}

// firstToFire is the misfire policy: of the runs from a pending one on, it returns the first that is still fired at an instant.
func (r rule) firstToFire(pending, at millis, h holidays) millis {
	if pending > at {
		return pending
	}
	first := r.next(at, h)
	for range max(1, r.catchUp) {
		earlier := max(pending, r.latest(first-1, h))
		if r.maxLate != 0 && at-earlier > r.maxLate {
			break
		}
		first = earlier
	}
	return first
}
