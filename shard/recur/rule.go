// Package recur says when something that repeats is due: every so often, or by a cron expression in a time zone. It is
// pure: it reads no clock, no file of the machine and no environment.
//
// Invariants:
//
//  1. A rule that is accepted has a next due time.
//  2. Next never falls as its argument grows, and is later than its argument.
//  3. No argument causes a panic, and each call ends: it looks at the months of 40 years at most.
//  4. CatchUp fires no due time twice.
//
// A Rule is immutable: any number of goroutines may use it.
package recur

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/proto/input"
)

// Limits of rules and times.
const (
	// MinMillis and MaxMillis bound all times, in Unix milliseconds: the years 1 to 9999.
	MinMillis = -62_135_596_800_000
	MaxMillis = 253_402_300_799_999
	// MaxPeriodMillis bounds a period: 100 years of 365.25 days. The shortest is one millisecond.
	MaxPeriodMillis = 36525 * 24 * 3600 * 1000
	// MaxExprBytes bounds a cron expression.
	MaxExprBytes = 256
)

// Rule says when something is due again. It is immutable.
type Rule struct {
	period int64 // milliseconds; 0 for a rule by the calendar
	cron   spec
	// next is the rule of the expressions behind the first; nil if there is one.
	next *Rule
	// days or months is a period by the calendar.
	days, months int
	skippedStart int64 // see WithSkippedStart
	zone         *Zone
	expr         string
}

// Cron reads a cron expression: five fields (minute, hour, day of month, month, day of week), six with seconds in
// front, a macro (@hourly and its like), or "@every" with a duration of whole milliseconds; or several, parted by ";".
// The zone is an IANA name; an empty one is UTC. The zone of @every has no influence on its times. Errors are of type
// *Error.
func (z *Zones) Cron(expr, zone string) (*Rule, error) { return z.StoredCron(expr, zone, true) }

// StoredCron reads an expression as it was stored: with the Expr and the StarStep of its rule.
func (z *Zones) StoredCron(expr, zone string, starStep bool) (*Rule, error) {
	in, err := z.Zone(zone)
	if err != nil {
		return nil, err
	}
	if len(expr) > MaxExprBytes {
		return nil, &Error{"cron", expr, "at most 256 bytes"}
	}
	if first, rest, several := strings.Cut(expr, ";"); several {
		return z.several(first, rest, zone, starStep)
	}
	text := strings.Trim(expr, blanks)
	if period, ok := strings.CutPrefix(text, "@every"); ok {
		ms, limit := parsePeriod(strings.Trim(period, blanks))
		if limit != "" {
			return nil, &Error{"cron", expr, limit}
		}
		return &Rule{period: ms, zone: in}, nil
	}
	var starsIn *Zone
	if starStep {
		starsIn = in
	}
	c, plain, limit := parseSpec(text, starsIn)
	if limit != "" {
		return nil, &Error{"cron", expr, cmp.Or(foreignHint(text), limit)}
	}
	if plain == "" {
		plain = expr
	}
	if len(plain) > MaxExprBytes { // with the seconds in front
		return nil, &Error{"cron", expr, "at most 254 bytes"}
	}
	return &Rule{cron: c, zone: in, expr: plain}, nil
}

func (z *Zones) several(first, rest, zone string, starStep bool) (*Rule, error) {
	if strings.Trim(first, blanks) == "" || strings.Trim(rest, blanks) == "" {
		return nil, &Error{"cron", first + ";" + rest, "an expression on either side of each ;"}
	}
	r, err := z.StoredCron(first, zone, starStep)
	if err == nil {
		r.next, err = z.StoredCron(rest, zone, starStep)
	}
	if err != nil {
		return nil, err
	}
	r.expr = first + ";" + rest
	if r.period > 0 || r.next.period > 0 {
		return nil, &Error{"cron", r.expr, "@every stands alone"}
	}
	return r, nil
}

// Extended reports whether the expression has what the first versions of Carillon do not read.
func (r *Rule) Extended() bool { return r.next != nil || r.cron.special.any() }

// BothDays reports whether the expression has "&", which nodes below feature level 5 do not read.
func (r *Rule) BothDays() bool {
	return r != nil && (r.cron.bothDays || r.next.BothDays())
}

// Warning says what is valid in the rule, and likely not meant; mostly empty.
func (r *Rule) Warning() string {
	for ; r != nil; r = r.next {
		if c := &r.cron; c.month != 0 && !c.needsBoth() {
			return `both day fields are set, so it is due on each day that fits either; ` +
				`for days that fit both, write & before the day of week: the first Monday of a month is "1-7 * &MON" or "* * MON#1"`
		}
	}
	return ""
}

// Every makes a rule of a fixed period in milliseconds, 1 to MaxPeriodMillis. The zone, as of Cron, only says how its
// times are shown. Errors are of type *Error.
func (z *Zones) Every(period int64, zone string) (*Rule, error) {
	in, err := z.Zone(zone)
	if err != nil {
		return nil, err
	}
	if period < 1 || period > MaxPeriodMillis {
		return nil, &Error{"every", strconv.FormatInt(period, 10) + " ms", periodLimit}
	}
	return &Rule{period: period, zone: in}, nil
}

const periodLimit = "a period of 1 ms to 100 years"

// parsePeriod reads the duration of @every; limit is empty if it is valid.
func parsePeriod(text string) (ms int64, limit string) {
	d, err := input.Span(text)
	switch {
	case err != nil:
		return 0, "@every needs a duration, as in @every 1m30s"
	case d < time.Millisecond || d > MaxPeriodMillis*time.Millisecond:
		return 0, periodLimit
	case d%time.Millisecond != 0:
		return 0, "a period of whole milliseconds"
	}
	return d.Milliseconds(), ""
}

// Period is the fixed period in milliseconds, 0 for a rule by the calendar.
func (r *Rule) Period() int64 { return r.period }

// Expr is the cron expression as it is stored: as it was given, but for "?" and steps that leave one value (see
// StarStep). Of a period by the calendar it is that, of a fixed one empty.
func (r *Rule) Expr() string { return r.expr }

// Zone is the zone that the rule follows, or whose clock shows its times.
func (r *Rule) Zone() *Zone { return r.zone }

// Series is a rule with a beginning and an end, in Unix milliseconds.
type Series struct {
	Rule *Rule
	// Start is the earliest due time; a fixed period counts from it: Start, Start + period, Start + 2 periods, ...
	Start int64
	// End is the latest due time; MaxMillis for none.
	End int64
	// Except are days of the rule's zone on which nothing is due.
	Except []Days
}

// Next returns the first due time later than after, in Unix milliseconds; false if there is none.
func (s Series) Next(after int64) (due int64, ok bool) {
	for {
		due, ok = s.next(after)
		if !ok || len(s.Except) == 0 {
			return due, ok
		}
		after, ok = s.LeftOut(due)
		if !ok {
			return due, true
		}
	}
}

// next is Next whatever is left out.
func (s Series) next(after int64) (due int64, ok bool) {
	start, end := max(s.Start, MinMillis), min(s.End, MaxMillis)
	after = max(after, start-1)
	if after >= end {
		return 0, false
	}
	if period := s.Rule.period; period > 0 {
		due = start
		if after >= start {
			due += ((after-start)/period + 1) * period // both are far from overflowing: times are bounded
		}
		return due, due <= end
	}
	if s.Rule.byCalendar() {
		due = s.Rule.nextPeriod(start, after)
		return due, due <= end
	}
	for r := s.Rule; r != nil; r = r.next {
		if at, found := r.nextCron(floorDiv(after, millisPerSecond)); found && at*millisPerSecond <= end {
			due, end, ok = at*millisPerSecond, at*millisPerSecond, true
		}
	}
	return due, ok
}

const millisPerSecond = 1000

func floorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// Error says which field of a rule is not valid: "cron", "zone", "every", "period" or "except".
type Error struct {
	Field string
	// Value is what was given, as it came: it may be long and may be no text.
	Value string
	// Limit says what would be right.
	Limit string
}

func (e *Error) Error() string {
	return fmt.Sprintf("invalid %s %s: %s", e.Field, quote(e.Value), e.Limit)
}

// maxQuotedBytes cuts what an error repeats.
const maxQuotedBytes = 40

func quote(s string) string {
	if len(s) > maxQuotedBytes {
		return strconv.QuoteToASCII(s[:maxQuotedBytes]) + "..."
	}
	return strconv.QuoteToASCII(s)
}
