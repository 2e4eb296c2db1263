package convert

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/input"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// The contract has protobuf's Timestamp and Duration; the log has milliseconds. The functions that read a field return
// 0 for one that is not set.

// Timestamp converts Unix milliseconds.
func Timestamp(ms int64) *timestamppb.Timestamp { return reuseTimestamp(nil, ms) }

// reuseTimestamp is Timestamp that overwrites t, unless that is nil.
func reuseTimestamp(t *timestamppb.Timestamp, ms int64) *timestamppb.Timestamp {
	if t == nil {
		t = &timestamppb.Timestamp{}
	}
	at := time.UnixMilli(ms)
	t.Seconds = at.Unix()
	t.Nanos = int32(at.Nanosecond())
	return t
}

// Duration converts milliseconds.
func Duration(ms int64) *durationpb.Duration {
	return durationpb.New(time.Duration(ms) * time.Millisecond)
}

// floorMillis returns a timestamp in Unix milliseconds, rounded down.
func floorMillis(field string, t *timestamppb.Timestamp) (int64, error) {
	if t == nil {
		return 0, nil
	}
	if t.CheckValid() != nil {
		const expected = "a time from 0001-01-01 to 9999-12-31, nanos from 0 to 999,999,999"
		return 0, apierr.Invalid(field, FormatSeconds(t.GetSeconds(), t.GetNanos()), expected)
	}
	return t.AsTime().UnixMilli(), nil
}

// ceilMillis returns a timestamp in Unix milliseconds, rounded up.
func ceilMillis(field string, t *timestamppb.Timestamp) (int64, error) {
	ms, err := floorMillis(field, t)
	if err == nil && t.GetNanos()%int32(time.Millisecond) != 0 {
		ms++
	}
	return ms, err
}

// dueMillis returns a due time in Unix milliseconds, rounded up. It accepts the past, even before 1970.
func dueMillis(field string, t *timestamppb.Timestamp, now time.Time) (int64, error) {
	ms, err := ceilMillis(field, t)
	if err == nil && ms > now.UnixMilli()+raftfsm.MaxAheadMillis {
		return 0, apierr.Invalid(field, formatTimestamp(t), "at most 100 years ahead")
	}
	return ms, err
}

// PastWarning warns of a due time that is more likely to have a wrong year or unit than to be overdue. It is empty for
// other due times, and for nil.
func PastWarning(due *timestamppb.Timestamp, now time.Time) string {
	const year = 365 * 24 * 3600
	if due == nil || due.Seconds >= now.Unix()-year {
		return ""
	}
	return fmt.Sprintf("the due date %s is more than a year ago, so the timer is due at once; check its year",
		due.AsTime().Format(time.DateOnly))
}

// TimerPastWarning is PastWarning for the due time or the local time of a timer. The start of a rule may well lie decades
// back, as the anchor of its period, so only one before 1900 gets a warning.
func TimerPastWarning(t *carillonv1.Timer, now time.Time) string {
	if start := t.Repeat.GetStart(); start != nil && start.AsTime().Year() < 1900 {
		return fmt.Sprintf("the start %s has passed, so the schedule begins at once; check its year", formatTimestamp(start))
	}
	if wall, _, ok := input.Local(t.Local); ok {
		return PastWarning(timestamppb.New(wall), now)
	}
	return PastWarning(t.GetDue(), now)
}

// delayMillis returns a delay in milliseconds, rounded up. A slightly negative delay counts as 0 (see input.Delay).
func delayMillis(field string, d *durationpb.Duration) (int64, error) {
	if d.GetSeconds() == 0 && input.Delay(time.Duration(d.GetNanos())) == 0 {
		return 0, nil
	}
	return boundedMillis(field, d, 0, raftfsm.MaxAheadMillis, "0 to 100 years")
}

func leaseMillis(field string, d *durationpb.Duration) (int64, error) {
	return boundedMillis(field, d, raftfsm.MinLeaseMillis, raftfsm.MaxLeaseMillis, "100 ms to 24 h")
}

// boundedMillis returns a duration in milliseconds, rounded up. The bounds, in milliseconds, apply before rounding;
// expected describes them for the error.
func boundedMillis(field string, d *durationpb.Duration, lowest, highest int64, expected string) (int64, error) {
	if d == nil {
		return 0, nil
	}
	nanos := time.Duration(d.Nanos)
	signsDiffer := (d.Seconds > 0 && nanos < 0) || (d.Seconds < 0 && nanos > 0)
	length := d.AsDuration() // saturates at 292 years, which is beyond every bound
	switch {
	case nanos.Abs() >= time.Second || signsDiffer:
		expected = "a duration whose nanos are below a second and of the sign of its seconds"
	case length < 0:
		expected += "; not negative"
	case length >= time.Duration(lowest)*time.Millisecond && length <= time.Duration(highest)*time.Millisecond:
		return int64((length + time.Millisecond - 1) / time.Millisecond), nil
	}
	return 0, apierr.Invalid(field, FormatSeconds(d.Seconds, d.Nanos), expected)
}

// FormatSeconds formats the two fields of a Duration for an error: as Go prints a duration if they make one, and else
// one by one.
func FormatSeconds(seconds int64, nanos int32) string {
	d := &durationpb.Duration{Seconds: seconds, Nanos: nanos}
	if d.IsValid() && d.AsDuration().Truncate(time.Second) == time.Duration(seconds)*time.Second {
		return d.AsDuration().String()
	}
	return fmt.Sprintf("%ds and %dns", seconds, nanos)
}

func formatTimestamp(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339Nano) }

func formatUnixMillis(ms int64) string { return formatTimestamp(Timestamp(ms)) }

// formatDurationMillis formats a number of milliseconds as Go prints a duration, if it is small enough to be one.
func formatDurationMillis(ms int64) string {
	if ms > int64(math.MaxInt64/time.Millisecond) {
		return fmt.Sprintf("%dms", ms)
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

// expectedLocalTime describes the spelling that input.Local reads.
const expectedLocalTime = `a time and its zone, as "2030-03-31 09:00 Europe/Berlin"`

// ceilToMillisecond rounds a wall-clock time up.
func ceilToMillisecond(t time.Time) time.Time {
	return t.Add(time.Millisecond - 1).Truncate(time.Millisecond)
}
