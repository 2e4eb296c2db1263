package input

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

// ErrSpan is the error of Span, or is wrapped by it.
var ErrSpan = errors.New("expected a duration such as 180s, 1500ms, 30m, 1h30m, 2d, 1w, PT5M or 0:05:00, at most 100 years")

var errMonths = fmt.Errorf("%w; months and years have no fixed length: a repeat takes them as its period, such as 1mo", ErrSpan)

// maxTimeBytes is far above the length of any duration or instant. No pattern is matched against a longer text.
const maxTimeBytes = 1 << 10

// Span reads a duration. The spelling decides which form it is, and no form is tried after another has failed:
//
//	1w2d3h, 90 min       numbers with units
//	180, 1.5             seconds
//	PT5M, P1DT12H        ISO 8601, without months and years
//	0:05:00, 1.02:00:00  hours, minutes and seconds, with days in front as .NET, Python ("1 day, 2:00:00") or SQL print them
//
// A day has 24 hours. The error matches ErrSpan.
func Span(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	unsigned := strings.TrimLeft(text, "+-")
	switch {
	case len(text) > maxTimeBytes:
		return 0, ErrSpan
	case strings.Contains(text, ":"):
		return clockDuration(text)
	case strings.HasPrefix(unsigned, "P"), strings.HasPrefix(unsigned, "p"):
		return isoDuration(strings.ToUpper(text))
	case monthsOrYears.MatchString(unsigned):
		return 0, errMonths
	}
	return unitDuration(text)
}

// FormatSpan writes a duration as a user would, such as 1d12h or 30m. Span reads it back.
func FormatSpan(d time.Duration) string {
	if d < 0 {
		return "-" + FormatSpan(d.Abs())
	}
	const day = 24 * time.Hour
	days := ""
	if d >= day {
		days = fmt.Sprintf("%dd", d/day)
		d %= day
		if d == 0 {
			return days
		}
	}
	rest := d.String()
	if strings.HasSuffix(rest, "m0s") {
		rest = strings.TrimSuffix(rest, "0s")
	}
	if strings.HasSuffix(rest, "h0m") {
		rest = strings.TrimSuffix(rest, "0m")
	}
	return days + rest
}

// Delay rounds a slightly negative delay up to 0. A program that computes "deadline - now" gets one when the deadline has just
// passed, and means "at once". A second or more is likely a wrong sign: it stays negative, for the caller to refuse.
func Delay(d time.Duration) time.Duration {
	if d < 0 && d > -time.Second {
		return 0
	}
	return d
}

var monthsOrYears = regexp.MustCompile(`^\d+ ?(mo|months?|y|years?)$`)

// unit is one that package time knows, so many times.
type unit struct {
	name  string
	times int64
}

var units = map[string]unit{
	"": {"s", 1}, "ns": {"ns", 1}, "us": {"us", 1}, "µs": {"us", 1}, "μs": {"us", 1}, "ms": {"ms", 1},
	"s": {"s", 1}, "sec": {"s", 1}, "second": {"s", 1}, "seconds": {"s", 1},
	"m": {"m", 1}, "min": {"m", 1}, "minute": {"m", 1}, "minutes": {"m", 1},
	"h": {"h", 1}, "hour": {"h", 1}, "hours": {"h", 1},
	"d": {"h", 24}, "day": {"h", 24}, "days": {"h", 24},
	"w": {"h", 7 * 24}, "week": {"h", 7 * 24}, "weeks": {"h", 7 * 24},
}

// SpanUnits lists the units that Span reads, in order. The first is empty: a number alone.
func SpanUnits() []string { return slices.Sorted(maps.Keys(units)) }

// unitDuration reads numbers with units, or a number of seconds alone.
func unitDuration(text string) (time.Duration, error) {
	rest, negative := strings.CutPrefix(text, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	var total time.Duration
	for first := true; first || rest != ""; first = false {
		number := rest[:run(rest, func(r rune) bool { return r >= '0' && r <= '9' || r == '.' })]
		rest = strings.TrimLeft(rest[len(number):], " ")
		name := rest[:run(rest, unicode.IsLetter)]
		rest = strings.TrimLeft(rest[len(name):], " ")
		u, ok := units[name]
		if !ok || name == "" && (rest != "" || !first) { // a number alone is all there is
			return 0, ErrSpan
		}
		d, err := time.ParseDuration(number + u.name)
		if err != nil || int64(d) > (math.MaxInt64-int64(total))/u.times {
			return 0, ErrSpan
		}
		total += d * time.Duration(u.times)
	}
	if negative {
		total = -total
	}
	return total, nil
}

// sumDurations adds numbers, each of which has the unit at its place and its own sign. Empty ones are left out.
func sumDurations(numbers []string, unitNames ...string) (time.Duration, error) {
	var total time.Duration
	for i, number := range numbers {
		if number == "" {
			continue
		}
		d, err := unitDuration(strings.Replace(number, ",", ".", 1) + unitNames[i])
		if err != nil || d > 0 && total > math.MaxInt64-d || d < 0 && total < -math.MaxInt64-d {
			return 0, ErrSpan
		}
		total += d
	}
	return total, nil
}

// isoForm lets each number have a sign, since Java prints PT-0.2S.
var isoForm = regexp.MustCompile(strings.ReplaceAll(
	`^([+-]?)P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?$`, "#", `(-?\d+(?:[.,]\d+)?)`))

func isoDuration(text string) (time.Duration, error) {
	parts := isoForm.FindStringSubmatch(text)
	if parts == nil || strings.HasSuffix(text, "P") || strings.HasSuffix(text, "T") {
		return 0, ErrSpan
	}
	sign, years, months := parts[1], parts[2], parts[3]
	if strings.ContainsAny(years+months, "123456789") {
		return 0, errMonths
	}
	d, err := sumDurations(parts[4:], "w", "d", "h", "m", "s")
	if sign == "-" {
		d = -d
	}
	return d, err
}

// clockForm needs all three parts: 5:00 may be five hours or five minutes.
var clockForm = regexp.MustCompile(`^(?:(-?\d+) days?,? \+?|([+-]?)(?:(\d+)\.)?)(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$`)

func clockDuration(text string) (time.Duration, error) {
	parts := clockForm.FindStringSubmatch(text)
	if parts == nil {
		return 0, ErrSpan
	}
	// Python's sign is that of the days alone: "-1 day, 23:59:59" is minus one second. Any other is that of the whole.
	signedDays, sign := parts[1], parts[2]
	d, err := sumDurations(append([]string{signedDays}, parts[3:]...), "d", "d", "h", "m", "s")
	if sign == "-" {
		d = -d
	}
	return d, err
}
