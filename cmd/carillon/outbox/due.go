package outbox

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/shard/recur"
)

// Carillon counts a delay, and looks for the first run of a rule, from the arrival of a request. This file rewrites a
// request so that both count from the row's time. All times are those of the cluster's clock: the row's time is that clock
// minus the row's age.

const (
	// arrivalMargin is well above the time that a request travels, and the difference between the clocks of two nodes.
	arrivalMargin = 10 * time.Second
	// freshAge is the age up to which a row has met no outage, and an interval may as well count from its arrival.
	freshAge = time.Second
)

// embeddedZones are the time zones of this binary.
var embeddedZones *recur.Zones

// backdate rewrites a request that was written some time ago. It returns the first due time, unless that is far away and
// left to Carillon, or the request is invalid.
func backdate(request *carillonv1.ScheduleRequest, writtenAt, now time.Time) (due time.Time, known bool) {
	timer := request.Timer
	switch {
	case timer.Local != "":
		return localTime(timer.Local)
	case timer.GetDue() != nil:
		return timer.GetDue().AsTime(), true
	case timer.GetDelay() != nil:
		delay := input.Delay(timer.GetDelay().AsDuration())
		if delay < 0 {
			return due, false
		}
		due = writtenAt.Add(delay)
		setDue(request, due, now)
		return due, true
	case timer.Repeat != nil:
		return backdateRule(request, ceilToMillisecond(writtenAt), now)
	}
	return due, false
}

// backdateRule gives a recurring timer the first run after its row's time, if Carillon might find another. The timer's
// misfire policy then decides about the runs that have passed.
func backdateRule(request *carillonv1.ScheduleRequest, writtenAt, now time.Time) (due time.Time, known bool) {
	repeat := request.Timer.Repeat
	series, ok := seriesOf(repeat)
	if !ok {
		return due, false
	}
	isPeriod := repeat.GetPeriod() != ""
	// An interval or a period without a start counts from the creation.
	floats := series.Start == recur.MinMillis && (isPeriod || series.Rule.Period() > 0)
	earliest := writtenAt.Add(-arrivalMargin)
	if floats {
		series.Start = writtenAt.UnixMilli()
		earliest = writtenAt
	}
	first, ok := series.Next(writtenAt.UnixMilli())
	if !ok {
		return due, false
	}
	nearest, _ := series.Next(earliest.UnixMilli()) // there is one, since first is
	isNear := time.UnixMilli(nearest).Before(now.Add(arrivalMargin))

	// A period keeps the day of its start, which its first run may lack: January 31 is followed by February 28. But an apply
	// cannot name the start, which would move the runs of an existing timer.
	isApply := request.IfExists == carillonv1.IfExists_IF_EXISTS_APPLY
	shifts := floats && now.Sub(writtenAt) > freshAge && !(isPeriod && isApply)
	if !isNear && !shifts {
		return due, false
	}
	if floats && isPeriod && !isApply {
		repeat.Start = timestamppb.New(writtenAt)
	}
	due = time.UnixMilli(first)
	request.Timer.When = &carillonv1.Timer_Due{Due: timestamppb.New(due)}
	return due, true
}

// seriesOf reads a rule. It ignores the days that are excepted, because Carillon checks them again when a run is due.
func seriesOf(repeat *carillonv1.Repeat) (series recur.Series, ok bool) {
	zone := repeat.Zone
	wall, startZone, hasLocalStart := input.Local(repeat.LocalStart)
	var rule *recur.Rule
	var err error
	switch {
	case repeat.GetCron() != "":
		rule, err = embeddedZones.CronIn(recur.Dialect(repeat.Dialect), repeat.GetCron(), zone)
	case repeat.GetPeriod() != "":
		if zone == "" {
			zone = startZone
		}
		rule, err = embeddedZones.Period(repeat.GetPeriod(), zone)
		if hasLocalStart && embeddedZones.Skips(zone, startZone, wall) {
			rule = rule.WithSkippedStart(wall.UnixMilli())
		}
	default:
		rule, err = embeddedZones.Every(repeat.GetEvery().AsDuration().Milliseconds(), zone)
	}
	series = recur.Series{Rule: rule, Start: recur.MinMillis, End: recur.MaxMillis}
	start, hasStart := startOf(repeat)
	if hasStart {
		series.Start = start.UnixMilli()
	}
	if repeat.End != nil {
		series.End = repeat.End.AsTime().UnixMilli()
	}
	return series, err == nil && (hasStart || repeat.LocalStart == "")
}

func startOf(repeat *carillonv1.Repeat) (start time.Time, ok bool) {
	if repeat.GetLocalStart() != "" {
		start, ok = localTime(repeat.LocalStart)
		return ceilToMillisecond(start), ok
	}
	return ceilToMillisecond(repeat.GetStart().AsTime()), repeat.GetStart() != nil
}

// localTime reads a time with the name of its zone.
func localTime(text string) (_ time.Time, ok bool) {
	wall, zone, isLocal := input.Local(text)
	instant, err := embeddedZones.In(zone, wall)
	return instant, isLocal && err == nil
}

// setDue sets the first due time. A time that is still to come is sent as a delay, so that it is not early even if the
// clock of the shard's leader is ahead.
func setDue(request *carillonv1.ScheduleRequest, due, now time.Time) {
	timer := request.Timer
	timer.Local = ""
	// Only a delay may end before the start. If the start has passed too, its run stands for both.
	start, hasStart := startOf(timer.Repeat)
	if hasStart && due.Before(start) && !start.After(now) {
		due = start
	}
	isBeforeStart := hasStart && due.Before(start)
	isTouch := request.IfExists == carillonv1.IfExists_IF_EXISTS_TOUCH
	// The time that the request travels must not take it past its expiry or its end.
	arrival := due.Add(arrivalMargin)
	hasRoom := latestDue(timer, arrival).Equal(arrival)
	if isTouch || isBeforeStart || due.After(now) && hasRoom {
		timer.When = &carillonv1.Timer_Delay{Delay: durationpb.New(max(0, due.Sub(now)))}
		return
	}
	timer.When = &carillonv1.Timer_Due{Due: timestamppb.New(due)}
}

// latestDue returns a due time, or the latest before it that the timer's expiry and end allow.
func latestDue(timer *carillonv1.Timer, due time.Time) time.Time {
	if timer.Expiry != nil {
		due = earlier(due, timer.Expiry.AsTime().Truncate(time.Millisecond).Add(-time.Millisecond))
	}
	if end := timer.Repeat.GetEnd(); end != nil {
		due = earlier(due, end.AsTime().Truncate(time.Millisecond))
	}
	return due
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func ceilToMillisecond(t time.Time) time.Time {
	return t.Add(time.Millisecond - 1).Truncate(time.Millisecond)
}
