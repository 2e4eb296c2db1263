package recur

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
)

// spec is a cron expression: a bit for each value that matches.
type spec struct {
	second, minute, hour uint64
	day, month, weekday  uint64
	starHour             bool // the hour field begins with "*": real time, not the clock on the wall
	starDay, starWeekday bool // the field begins with "*": both must match then, else one of them
	starStep             bool // one of these three holds by a field such as */7, see starstep.go
	bothDays             bool // the day of week begins with bothMark
	special              specialDays
}

// bothMark before the day of week says that a day must match both day fields. It is not "+", which would turn an offset
// behind five fields into a sixth.
const bothMark = "&"

// needsBoth reports whether a day must match both day fields, and not just one of them.
func (c *spec) needsBoth() bool { return c.starDay || c.starWeekday || c.bothDays }

const blanks = " \t"

var macros = map[string]string{
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
	"@monthly":  "0 0 1 * *",
	"@weekly":   "0 0 * * 0",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@hourly":   "0 * * * *",
}

// fieldKind is one of the six fields.
type fieldKind struct {
	name      string
	low, high int      // of the values that may be named
	star      int      // the highest value that "*" stands for
	names     []string // of the values from low on
	mayBeOpen bool     // "?" is "*"
	also      string   // what else it takes
}

var fieldKinds = [6]fieldKind{
	{name: "second", low: 0, high: 59, star: 59},
	{name: "minute", low: 0, high: 59, star: 59},
	{name: "hour", low: 0, high: 23, star: 23},
	{name: "day of month", low: 1, high: 31, star: 31, mayBeOpen: true, also: "; also L, L-2, 15W and LW"},
	{name: "month", low: 1, high: 12, star: 12, names: []string{
		"JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"}},
	{
		name:      "day of week",
		low:       0,
		high:      7,
		star:      6,
		mayBeOpen: true,
		also:      "; also MON#1 to MON#5, and FRIL",
		names:     []string{"SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"},
	},
}

// parseSpec reads an expression that is not @every; limit says what is wrong with it. plain is another expression of
// the same meaning, if it has something that is written more plainly. With a zone, a "*" before a step that leaves one
// value counts (see starstep.go).
func parseSpec(text string, starsIn *Zone) (c spec, plain, limit string) {
	if limit := misplaced(text); limit != "" {
		return c, "", limit
	}
	if text[0] == '@' {
		expanded, ok := macros[strings.ToLower(text)]
		if !ok {
			return c, "", "the macros are @yearly, @monthly, @weekly, @daily, @hourly and @every DURATION"
		}
		text = expanded
	}
	fields := strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(blanks, r) })
	if len(fields) == 5 {
		fields = append([]string{"0"}, fields...)
	} else if len(fields) != 6 {
		return c, "", fmt.Sprintf("5 fields, or 6 with seconds in front, as \"0 9 * * 1-5\"; there are %d", len(fields))
	}
	var bothDays bool
	fields[weekdayField], bothDays = strings.CutPrefix(fields[weekdayField], bothMark)
	var sets [6]uint64
	written := slices.Clone(fields)
	for i, field := range fields {
		kind := &fieldKinds[i]
		sets[i], fields[i], limit = kind.parse(field, &c.special)
		if limit != "" {
			return c, "", kind.name + " " + limit
		}
	}
	c = spec{
		second:      sets[0],
		minute:      sets[1],
		hour:        sets[2],
		day:         sets[3],
		month:       sets[4],
		weekday:     sets[5],
		special:     c.special,
		bothDays:    bothDays,
		starHour:    fields[2][0] == '*',
		starDay:     fields[3][0] == '*',
		starWeekday: fields[5][0] == '*',
	}
	if starsIn != nil {
		c.keepStars(written, fields, starsIn)
	}
	if !slices.Equal(fields, written) {
		if bothDays {
			fields[weekdayField] = bothMark + fields[weekdayField]
		}
		plain = strings.Join(fields, " ")
	}
	if c.weekday&(1<<7) != 0 { // 7 is Sunday, too
		c.weekday = c.weekday&^(1<<7) | 1
	}
	if !c.possible() {
		return c, "", "it never matches: none of its months has such a day"
	}
	return c, plain, ""
}

// misplaced finds what is no expression at all.
func misplaced(text string) string {
	if text == "" {
		return "must not be empty"
	}
	if strings.Contains(text, "TZ=") {
		return "the time zone belongs in the field zone"
	}
	for i := range len(text) {
		if c := text[i]; (c < ' ' || c > '~') && c != '\t' {
			return "only ASCII characters, and blanks or tabs between the fields"
		}
	}
	return ""
}

// parse reads a field, a list of items, and gives it as plain as it can be written.
func (k *fieldKind) parse(field string, special *specialDays) (set uint64, plain, limit string) {
	if field == "?" && k.mayBeOpen {
		field = "*"
	}
	items := strings.Split(field, ",")
	for i, item := range items {
		if special.add(k, strings.ToUpper(item)) {
			continue
		}
		low, high, step, limit := k.parseItem(item)
		if limit != "" {
			return 0, "", quote(item) + ": " + limit
		}
		for v := low; v <= high; v += step {
			set |= 1 << v
		}
		if step > max(1, high-low) { // the first value alone: */24 is 0
			items[i] = strconv.Itoa(low)
		}
	}
	return set, strings.Join(items, ","), ""
}

// parseItem reads "*", "a", "a-b", each with or without "/step".
func (k *fieldKind) parseItem(item string) (low, high, step int, limit string) {
	span, stepText, stepped := strings.Cut(item, "/")
	from, to, isRange := strings.Cut(span, "-")
	low, high, step = k.low, k.star, 1
	known, counts := true, true
	if span != "*" {
		low, known = k.value(from)
		high = low
		if isRange && known {
			high, known = k.value(to)
			if high == 0 && low > 0 && strings.EqualFold(to, "SUN") { // FRI-SUN
				high = 7
			}
		} else if stepped {
			high = max(low, k.star)
		}
	}
	if stepped {
		step, counts = number(stepText)
	}
	switch values := k.star - k.low + 1; {
	case !known:
		limit = k.values() + k.also
	case high < low:
		limit = "the range runs backwards"
	case !counts || step < 1:
		limit = "the step must be a number from 1 on"
	case step > values:
		limit = fmt.Sprintf("the step is over its range, which has %d values", values)
	}
	return low, high, step, limit
}

// value reads a number or a name.
func (k *fieldKind) value(text string) (int, bool) {
	for i, name := range k.names {
		if strings.EqualFold(text, name) {
			return k.low + i, true
		}
	}
	v, ok := number(text)
	return v, ok && v >= k.low && v <= k.high
}

// values says what value takes.
func (k *fieldKind) values() string {
	if k.names == nil {
		return fmt.Sprintf("numbers from %d to %d, ranges (a-b), steps (*/n, a-b/n) and lists (a,b)", k.low, k.high)
	}
	return fmt.Sprintf("numbers from %d to %d, names from %s to %s, ranges (a-b), steps (*/n, a-b/n) and lists (a,b)",
		k.low, k.high, k.names[0], k.names[len(k.names)-1])
}

// number reads decimal digits alone, without a sign.
func number(text string) (int, bool) {
	n, err := strconv.ParseUint(text, 10, 16)
	return int(n), err == nil
}

// possible tells whether any day matches, ever. The calendar comes round in 400 years.
func (c *spec) possible() bool {
	_, ok := c.nextDay(daysBefore(maxYear-400, 1))
	return ok
}

// onDay tells whether a day matches, by its number in a month of so many days and its weekday (0 is Sunday).
func (c *spec) onDay(day, days, weekday int) bool {
	byDay, byWeekday := c.day&(1<<day) != 0, c.weekday&(1<<weekday) != 0
	if c.special.any() {
		byDay, byWeekday = byDay || c.special.ofMonth(day, days, weekday), byWeekday || c.special.ofWeek(day, days, weekday)
	}
	if c.needsBoth() {
		return byDay && byWeekday
	}
	return byDay || byWeekday
}

// next returns the first matching local time that is not before the given one, both in seconds since 1970-01-01 on the
// wall; false if there is none until the end of the year 9999.
func (c *spec) next(local int64) (int64, bool) {
	day := floorDiv(local, secondsPerDay)
	found, ok := c.nextDay(day)
	if !ok {
		return 0, false
	}
	if found == day {
		if clock, ok := c.nextClock(int(local - day*secondsPerDay)); ok {
			return day*secondsPerDay + int64(clock), true
		}
		found, ok = c.nextDay(day + 1)
		if !ok {
			return 0, false
		}
	}
	clock, _ := c.nextClock(0) // no field is empty
	return found*secondsPerDay + int64(clock), true
}

// weekdayShift makes days since 1970-01-01, a Thursday, count from a Sunday before the year 1.
const weekdayShift = 4 + 7*200_000

// nextDay returns the first matching day that is not before the given one. It looks at no more than the months of 40
// years: the longest wait is for a weekday on February 29 over the end of a century.
func (c *spec) nextDay(from int64) (int64, bool) {
	year, named, ofMonth := time.Unix(from*secondsPerDay, 0).UTC().Date()
	first := from - int64(ofMonth) + 1
	for month := int(named); year <= maxYear; month++ {
		if month > 12 {
			year, month = year+1, 1
		}
		next := daysBefore(year, month+1)
		if c.month&(1<<month) != 0 {
			for day := max(from, first); day < next; day++ {
				if c.onDay(int(day-first)+1, int(next-first), int((day+weekdayShift)%7)) {
					return day, true
				}
			}
		}
		first = next
	}
	return 0, false
}

// nextClock returns the first matching second of a day that is not before the given one.
func (c *spec) nextClock(second int) (int, bool) {
	h, m, s := second/3600, second/60%60, second%60
	if c.hour&(1<<h) != 0 {
		if c.minute&(1<<m) != 0 {
			if next, ok := from(c.second, s); ok {
				return h*3600 + m*60 + next, true
			}
		}
		if next, ok := from(c.minute, m+1); ok {
			return h*3600 + next*60 + bits.TrailingZeros64(c.second), true
		}
	}
	next, ok := from(c.hour, h+1)
	return next*3600 + bits.TrailingZeros64(c.minute)*60 + bits.TrailingZeros64(c.second), ok
}

// from returns the first value of a set that is at least low.
func from(set uint64, low int) (int, bool) {
	rest := set >> low << low
	return bits.TrailingZeros64(rest), rest != 0
}
