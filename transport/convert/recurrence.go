package convert

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// recurrence is a checked Repeat: the rule of a recurring timer.
type recurrence struct {
	// series computes the due times.
	series recur.Series
	// stored is what the shard keeps.
	stored *logv1.Repeat
}

// parseRecurrence checks a Repeat. If that has a local start, it fills in its Start, and possibly its Zone.
func parseRecurrence(r *carillonv1.Repeat, namespace string, env Env) (recurrence, error) {
	skippedStart, err := resolveLocalStart(r, env.Zones)
	if err != nil {
		return recurrence{}, err
	}
	if err := checkNoUnknownFields(r); err != nil {
		return recurrence{}, err
	}
	rule, err := parseRule(r, env.Zones)
	if err != nil {
		return recurrence{}, err
	}
	rule = rule.WithSkippedStart(skippedStart)
	rec := recurrence{
		series: recur.Series{Rule: rule, Start: recur.MinMillis, End: recur.MaxMillis},
		stored: storedRule(r, rule),
	}
	rec.stored.SkippedStartMs = skippedStart

	var first firstError
	if r.FixedDelay && rule.Period() == 0 {
		first.check(apierr.InvalidBecause("fixed_delay", "true", "only with a period"))
	}
	first.check(rec.setBounds(r, env.Now))
	first.check(checkNotNegative("max_count", r.MaxCount))
	first.check(rec.setMisfire(r))
	first.check(CheckUpTo("overlap", r.Overlap, carillonv1.Overlap_OVERLAP_ALLOW))
	if r.FixedDelay && rec.stored.Overlap != uint32(carillonv1.Overlap_OVERLAP_SKIP) {
		const expected = "SKIP with fixed_delay: no due time comes before the ack"
		first.check(apierr.Invalid("overlap", r.Overlap.String(), expected))
	}
	if first.err == nil {
		first.check(rec.setExcept(r.Except, namespace, env))
	}
	return rec, first.err
}

// storedRule returns a rule and its policies in the form of the log.
func storedRule(r *carillonv1.Repeat, rule *recur.Rule) *logv1.Repeat {
	stored := &logv1.Repeat{
		EveryMs:      rule.Period(), // also of "@every 5s", which is stored as the interval that it is
		ExtendedCron: rule.Extended(),
		CronStarStep: rule.StarStep(),
		CronBothDays: rule.BothDays(),
		FixedDelay:   r.FixedDelay,
		MaxCount:     r.MaxCount,
		Misfire:      uint32(cmp.Or(r.Misfire, carillonv1.Misfire_MISFIRE_ONE)),
		Overlap:      uint32(cmp.Or(r.Overlap, carillonv1.Overlap_OVERLAP_SKIP)),
	}
	if r.GetPeriod() != "" {
		stored.Period = rule.Expr()
	} else {
		stored.Cron = rule.Expr()
	}
	if r.Zone != "" {
		stored.Zone = rule.Zone().Name()
	}
	return stored
}

func parseRule(r *carillonv1.Repeat, zones *recur.Zones) (*recur.Rule, error) {
	var first firstError
	first.check(CheckUpTo("dialect", r.Dialect, carillonv1.Dialect_DIALECT_AWS))
	first.forbid("dialect", r.Dialect != 0 && r.GetCron() == "", "only with cron")
	if first.err != nil {
		return nil, first.err
	}
	var rule *recur.Rule
	var err error
	switch kind := r.Rule.(type) {
	case *carillonv1.Repeat_Cron:
		rule, err = zones.CronIn(recur.Dialect(r.Dialect), kind.Cron, r.Zone)
	case *carillonv1.Repeat_Period:
		rule, err = zones.Period(kind.Period, r.Zone)
	case *carillonv1.Repeat_Every:
		rule, err = parseEvery(kind.Every, r.Zone, zones)
	default:
		err = errUnset("repeat", "every or cron must be set")
	}
	return rule, ruleError(err)
}

func parseEvery(every *durationpb.Duration, zone string, zones *recur.Zones) (*recur.Rule, error) {
	ms, err := boundedMillis("every", every, 1, recur.MaxPeriodMillis, "1 ms to 100 years")
	if err != nil {
		return nil, err
	}
	if interval := every.AsDuration(); interval%time.Millisecond != 0 {
		return nil, apierr.Invalid("every", interval.String(), "whole milliseconds")
	}
	return zones.Every(ms, zone)
}

// ruleError turns an error of package recur, which holds its value whole, into the error that a client gets.
func ruleError(err error) error {
	if e, ok := errors.AsType[*recur.Error](err); ok {
		return apierr.InvalidBecause(e.Field, apierr.Quote(e.Value), e.Limit)
	}
	return err
}

// resolveLocalStart turns a local start into the Start of the request. A calendar period without a zone takes the zone
// of its start.
//
// If a change to daylight saving time skips that wall-clock time, Start is moved, but later periods must still count
// from the time that was asked for. The result is that time, as Repeat.SkippedStartMs, and else 0.
func resolveLocalStart(r *carillonv1.Repeat, zones *recur.Zones) (skippedStart int64, err error) {
	if r.LocalStart == "" {
		return 0, nil
	}
	wall, zone, ok := input.Local(r.LocalStart)
	if !ok {
		return 0, apierr.Invalid("local_start", apierr.Quote(r.LocalStart), expectedLocalTime)
	}
	wall = ceilToMillisecond(wall)
	start, err := zones.In(zone, wall)
	if err != nil {
		return 0, ruleError(err)
	}
	r.Start = timestamppb.New(start)
	if r.GetPeriod() == "" {
		return 0, nil
	}
	if r.Zone == "" {
		r.Zone = zone
	}
	if zones.Skips(r.Zone, zone, wall) {
		return wall.UnixMilli(), nil
	}
	return 0, nil
}

// setBounds sets the start and the end.
func (rec *recurrence) setBounds(r *carillonv1.Repeat, now time.Time) error {
	var first firstError
	if r.Start != nil {
		rec.series.Start = first.millis(dueMillis("start", r.Start, now))
		rec.stored.StartMs = rec.series.Start
		if rec.series.Start == 0 {
			// In the log 0 means no start. An interval that starts one interval earlier has the same due times.
			rec.stored.StartMs = -rec.stored.EveryMs
		}
	}
	if r.End != nil {
		rec.series.End = first.millis(floorMillis("end", r.End))
		rec.stored.HasEnd = true
		rec.stored.EndMs = rec.series.End
	}
	if first.err == nil && rec.series.End < rec.series.Start {
		return apierr.InvalidBecause("end", formatTimestamp(r.End), "not before start")
	}
	return first.err
}

// setMisfire sets the limits on making up for missed due times.
func (rec *recurrence) setMisfire(r *carillonv1.Repeat) error {
	var first firstError
	first.check(CheckUpTo("misfire", r.Misfire, carillonv1.Misfire_MISFIRE_ALL))
	first.check(CheckUpTo("max_catch_up", r.MaxCatchUp, recur.MaxCatchUp))
	rec.stored.MaxLateMs = first.millis(
		boundedMillis("max_lateness", r.MaxLateness, 1, raftfsm.MaxAheadMillis, "1 ms to 100 years"))
	if r.Misfire == carillonv1.Misfire_MISFIRE_ALL {
		rec.stored.MaxCatchUp = uint32(max(r.MaxCatchUp, 1))
	} else if r.MaxCatchUp > 0 {
		first.check(apierr.InvalidBecause("max_catch_up", strconv.Itoa(int(r.MaxCatchUp)), "only with misfire ALL"))
	}
	return first.err
}

// setExcept sets the days without a due time: dates, ranges of dates, and the names of calendars.
func (rec *recurrence) setExcept(except, namespace string, env Env) error {
	if except == "" {
		return nil
	}
	var first firstError
	first.check(CheckText("except", except, raftfsm.MaxExceptBytes))
	first.forbid("except", rec.stored.FixedDelay, "not with fixed_delay")
	if first.err != nil {
		return first.err
	}
	days, calendars, err := recur.ParseExcept(except)
	rec.series.Except = []recur.Days{days}
	rec.stored.Except = except
	rec.stored.Namespace = namespace
	for _, name := range calendars {
		var calendar recur.Days
		if env.Calendar != nil {
			calendar = env.Calendar(namespace, name)
		}
		if calendar == nil {
			return apierr.Invalid("except", apierr.Quote(name),
				"a date, such as 2030-05-01, a range, or a calendar of namespace "+namespace+" (carillon calendar list)")
		}
		rec.series.Except = append(rec.series.Except, calendar)
	}
	return ruleError(err)
}

// firstDue estimates the first due time. The shard's leader, whose clock counts, computes the one that is stored.
func (rec *recurrence) firstDue(now time.Time) (int64, error) {
	series := rec.series
	if rec.stored.Cron == "" && series.Start == recur.MinMillis {
		series.Start = now.UnixMilli() // so that the first due time is one period from now
	}
	due, ok := series.Next(now.UnixMilli())
	if !ok {
		return 0, apierr.Invalid("end", formatUnixMillis(series.End), "a due time after now")
	}
	return due, nil
}

// longestUnixMillis has as many characters as any due time in Unix milliseconds.
const longestUnixMillis = "-99999999999999"

// checkChildIDs checks the ID of a recurring timer with OVERLAP_ALLOW. Each of its runs becomes a child timer, whose ID
// is made of the parent's and the due time. That ID must be short enough, and must belong to the parent's shard.
func checkChildIDs(id string, stored *logv1.Repeat) error {
	if stored.GetOverlap() != uint32(carillonv1.Overlap_OVERLAP_ALLOW) {
		return nil
	}
	tag := carillonv1.HashTag(id)
	child := "{" + id + "}@" + longestUnixMillis
	if tag != id {
		child = id + "@" + longestUnixMillis
	}
	if carillonv1.HashTag(child) != tag {
		return apierr.InvalidBecause("id", apierr.Quote(id), "with overlap ALLOW an ID with a hash tag, or without braces")
	}
	if excess := len(child) - raftfsm.MaxIDBytes; excess > 0 {
		return apierr.InvalidBecause("id", apierr.Quote(id), "with overlap ALLOW "+atMostBytes(len(id)-excess))
	}
	return nil
}
