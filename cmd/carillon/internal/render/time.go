package render

import (
	"time"

	"github.com/carillon-timers/carillon/proto/input"
)

// Timestamp formats a time in UTC, to the millisecond. The zero time is empty.
func Timestamp(t time.Time) string { return string(appendTimestamp(nil, t)) }

func appendTimestamp(to []byte, t time.Time) []byte {
	if t.IsZero() {
		return to
	}
	// Package time writes RFC 3339 several times as fast as any other layout, so the milliseconds are added to that.
	to = t.UTC().AppendFormat(to, time.RFC3339)
	millis := t.Nanosecond() / int(time.Millisecond)
	to[len(to)-len("Z")] = '.'
	return append(to, digit(millis/100), digit(millis/10), digit(millis), 'Z')
}

// digit is the last decimal digit of a number.
func digit(n int) byte { return '0' + byte(n%10) }

// TimestampFrom is Timestamp followed by the distance from now, such as "(in 5m)".
func TimestampFrom(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return Timestamp(t) + " (" + Relative(t.Sub(now)) + ")"
}

// Relative formats a distance from now, such as "in 5m" or "3s ago". A greater distance is rounded more.
func Relative(d time.Duration) string {
	size := d.Abs()
	switch {
	case size < time.Second:
		size = size.Round(time.Millisecond)
	case size < time.Minute:
		size = size.Round(100 * time.Millisecond)
	case size < 48*time.Hour:
		size = size.Round(time.Second)
	default:
		size = size.Round(time.Hour)
	}
	if d < 0 {
		return Duration(size) + " ago"
	}
	return "in " + Duration(size)
}

// Duration formats a duration as the flags accept it, without trailing units that are zero: 1h30m, 2d, 9d1h.
func Duration(d time.Duration) string { return input.FormatSpan(d) }

// OptionalDuration is Duration, but empty for 0.
func OptionalDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return Duration(d)
}
