package recur

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file follows a recurrence rule of iCalendar (RFC 5545, section 3.3.10). Times are those of the clock on the
// wall, in seconds since 1970 as if they were UTC.

// The work for one file is counted in steps, of which one is about a look at a day. A rule may never match, so the
// number of occurrences bounds nothing. A thousand yearly holidays take about a third of maxSteps, which takes a
// fraction of a second.
const (
	maxSteps        = 5_000_000
	lineSteps       = 10
	occurrenceSteps = 20
	stepsPerCheck   = 10_000
)

// budget ends the reading of a file that takes too long, or whose caller has gone.
type budget struct {
	ctx              context.Context
	spent, nextCheck int
}

// spend counts work that a property causes.
func (b *budget) spend(p property, steps int) error {
	b.spent += steps
	if b.spent > maxSteps {
		return p.refuse("the file has too many events or occurrences up to here; use fewer, or a later DTSTART")
	}
	if b.spent < b.nextCheck {
		return nil
	}
	b.nextCheck = b.spent + stepsPerCheck
	return b.ctx.Err()
}

// numberSet is the list of a BY part; nil if the rule has none.
type numberSet map[int]bool

// allows reports whether the nth of so many passes; -1 is the last.
func (s numberSet) allows(n, of int) bool { return s == nil || s[n] || s[n-of-1] }

// recurrence is an RRULE.
type recurrence struct {
	source          property
	frequency       string
	interval, count int
	until           string // as written: its zone is the event's business
	weekStart       int

	seconds, minutes, hours                       numberSet
	monthDays, yearDays, weeks, months, positions numberSet
	// easter has days from Easter Sunday. The RFC does not know BYEASTER; holiday files made with dateutil have it.
	easter numberSet
	// weekdays has, from Sunday on, the ordinals of BYDAY, where 0 is each; nil without BYDAY.
	weekdays []numberSet
}

var icalWeekdays = []string{"SU", "MO", "TU", "WE", "TH", "FR", "SA"}

func readRecurrence(p property) (*recurrence, error) {
	r := &recurrence{source: p, interval: 1, weekStart: int(time.Monday)}
	seen := map[string]bool{}
	for part := range strings.SplitSeq(p.compact(), ";") {
		name, value, _ := strings.Cut(part, "=")
		if part == "" || strings.HasPrefix(name, "X-") {
			continue
		}
		if seen[name] {
			return nil, p.refuse("%s is given twice", name)
		}
		seen[name] = true
		if expected := r.readPart(name, value); expected != "" {
			return nil, p.refuse("%s: expected %s", quote(part), expected)
		}
	}
	return r, r.check()
}

// readPart returns what it expected if the part is wrong.
func (r *recurrence) readPart(name, value string) (expected string) {
	switch name {
	case "FREQ":
		r.frequency = value
	case "UNTIL":
		r.until = value
		if value == "" {
			return "a date, such as 20301224"
		}
	case "INTERVAL":
		r.interval, expected = readPositive(value)
	case "COUNT":
		r.count, expected = readPositive(value)
	case "WKST":
		r.weekStart = slices.Index(icalWeekdays, value)
		if r.weekStart < 0 {
			return "a weekday, such as MO"
		}
	case "BYDAY":
		return r.readWeekdays(value)
	case "BYSECOND":
		r.seconds, expected = readNumbers(value, 0, 59)
	case "BYMINUTE":
		r.minutes, expected = readNumbers(value, 0, 59)
	case "BYHOUR":
		r.hours, expected = readNumbers(value, 0, 23)
	case "BYMONTH":
		r.months, expected = readNumbers(value, 1, 12)
	case "BYMONTHDAY":
		r.monthDays, expected = readOrdinals(value, 31)
	case "BYYEARDAY":
		r.yearDays, expected = readOrdinals(value, 366)
	case "BYWEEKNO":
		r.weeks, expected = readOrdinals(value, 53)
	case "BYSETPOS":
		r.positions, expected = readOrdinals(value, 366)
	case "BYEASTER":
		r.easter, expected = readNumbers(value, -366, 366)
	default:
		return "a part of RFC 5545, such as FREQ, UNTIL, COUNT, INTERVAL or BYDAY"
	}
	return expected
}

func readPositive(text string) (n int, expected string) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > 1_000_000 {
		return 0, "a number from 1 to 1,000,000"
	}
	return n, ""
}

func readNumbers(list string, low, high int) (set numberSet, expected string) {
	set = numberSet{}
	for item := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(item)
		if err != nil || n < low || n > high {
			return nil, "numbers from " + strconv.Itoa(low) + " to " + strconv.Itoa(high)
		}
		set[n] = true
	}
	return set, ""
}

func readOrdinals(list string, most int) (set numberSet, expected string) {
	set, expected = readNumbers(list, -most, most)
	if set[0] {
		return nil, "numbers that count from 1, or back from -1"
	}
	return set, expected
}

func (r *recurrence) readWeekdays(list string) (expected string) {
	r.weekdays = []numberSet{{}, {}, {}, {}, {}, {}, {}}
	for item := range strings.SplitSeq(list, ",") {
		ordinal := item[:max(0, len(item)-2)]
		weekday := slices.Index(icalWeekdays, item[len(ordinal):])
		n, err := strconv.Atoi(cmp.Or(ordinal, "0"))
		if weekday < 0 || err != nil || n < -53 || n > 53 || n == 0 && ordinal != "" {
			return "weekdays, such as MO, 1MO or -1FR"
		}
		r.weekdays[weekday][n] = true
	}
	return ""
}

// check refuses parts that do not go together.
func (r *recurrence) check() error {
	highestOrdinal := 0
	for _, ordinals := range r.weekdays {
		for n := range ordinals {
			highestOrdinal = max(highestOrdinal, n, -n)
		}
	}
	expands := r.namesDays() || r.weeks != nil || r.months != nil || r.hours != nil || r.minutes != nil || r.seconds != nil
	switch {
	case slices.Contains([]string{"HOURLY", "MINUTELY", "SECONDLY"}, r.frequency):
		return r.source.refuse("it recurs more often than daily")
	case !slices.Contains([]string{"DAILY", "WEEKLY", "MONTHLY", "YEARLY"}, r.frequency):
		return r.source.refuse("expected FREQ=DAILY, WEEKLY, MONTHLY or YEARLY")
	case r.positions != nil && !expands:
		return r.source.refuse("BYSETPOS needs another BY part to choose from")
	case r.weeks != nil && r.frequency != "YEARLY":
		return r.source.refuse("BYWEEKNO needs FREQ=YEARLY")
	case highestOrdinal > 0 && (r.frequency == "DAILY" || r.frequency == "WEEKLY" || r.weeks != nil):
		return r.source.refuse("a number in BYDAY needs FREQ=MONTHLY or YEARLY, without BYWEEKNO")
	case highestOrdinal > 5 && r.countsInMonth():
		return r.source.refuse("its rule names no day: a month has a weekday at most 5 times")
	}
	return nil
}

func (r *recurrence) namesDays() bool {
	return r.weekdays != nil || r.monthDays != nil || r.yearDays != nil || r.easter != nil
}

// countsInMonth reports whether 1MO is the first Monday of a month, not of a year.
func (r *recurrence) countsInMonth() bool { return r.frequency == "MONTHLY" || r.months != nil }

// fillFrom takes from the start what the rule leaves open, and returns the seconds of a day at which it occurs, in
// order.
func (r *recurrence) fillFrom(start time.Time) (times []int64) {
	switch {
	case r.namesDays():
	case r.frequency == "WEEKLY" || r.weeks != nil:
		r.readWeekdays(icalWeekdays[start.Weekday()])
	case r.frequency == "YEARLY" && r.months == nil:
		r.months, r.monthDays = numberSet{int(start.Month()): true}, numberSet{start.Day(): true}
	case r.frequency != "DAILY":
		r.monthDays = numberSet{start.Day(): true}
	}
	orOnly := func(set numberSet, n int) numberSet {
		if set == nil {
			return numberSet{n: true}
		}
		return set
	}
	for hour := range orOnly(r.hours, start.Hour()) {
		for minute := range orOnly(r.minutes, start.Minute()) {
			for second := range orOnly(r.seconds, start.Second()) {
				times = append(times, int64(hour*3600+minute*60+second))
			}
		}
	}
	slices.Sort(times)
	return times
}

func dateOf(day int64) time.Time { return time.Unix(day*secondsPerDay, 0).UTC() }

// weekBegin is the first day of the week that holds a day.
func (r *recurrence) weekBegin(day int64) int64 { return day - (day+weekdayShift-int64(r.weekStart))%7 }

// firstWeek is the first day of week 1, which is the week with January 4.
func (r *recurrence) firstWeek(year int) int64 { return r.weekBegin(daysBefore(year, 1) + 3) }

// periodOf numbers the days, weeks, months or years of the rule's frequency.
func (r *recurrence) periodOf(day int64) int64 {
	date := dateOf(day)
	switch {
	case r.frequency == "DAILY":
		return day
	case r.frequency == "WEEKLY":
		return floorDiv(day+weekdayShift-int64(r.weekStart), 7)
	case r.frequency == "MONTHLY":
		return int64(date.Year()*12 + int(date.Month()) - 1)
	case r.weeks != nil: // a week belongs to the year that has most of it
		return int64(dateOf(r.weekBegin(day) + 3).Year())
	}
	return int64(date.Year())
}

// firstDay is periodOf backwards.
func (r *recurrence) firstDay(period int64) int64 {
	switch {
	case r.frequency == "DAILY":
		return period
	case r.frequency == "WEEKLY":
		return period*7 - weekdayShift + int64(r.weekStart)
	case r.frequency == "MONTHLY":
		return daysBefore(0, int(period)+1)
	case r.weeks != nil:
		return r.firstWeek(int(period))
	}
	return daysBefore(int(period), 1)
}

// daysIn appends the days of a period that match, and says how many steps that took.
func (r *recurrence) daysIn(period int64, days []int64) (_ []int64, steps int) {
	begin, end := r.firstDay(period), r.firstDay(period+1)
	for day := begin; day < end; {
		year, month, _ := dateOf(day).Date()
		monthBegin, monthEnd := daysBefore(year, int(month)), daysBefore(year, int(month)+1)
		steps += 2
		if r.months != nil && !r.months[int(month)] {
			day = monthEnd
			continue
		}
		yearBegin, yearEnd := daysBefore(year, 1), daysBefore(year+1, 1)
		for ; day < min(end, monthEnd); day++ {
			steps++
			inMonth := place{n: int(day-monthBegin) + 1, of: int(monthEnd - monthBegin)}
			inYear := place{n: int(day-yearBegin) + 1, of: int(yearEnd - yearBegin)}
			matches := r.monthDays.allows(inMonth.n, inMonth.of) && r.yearDays.allows(inYear.n, inYear.of) &&
				r.weeks.allows(int(day-begin)/7+1, int(end-begin)/7) && r.onWeekday(day, inMonth, inYear) &&
				(r.easter == nil || r.easter[int(day-easterSunday(year))])
			if matches {
				days = append(days, day)
			}
		}
	}
	return days, steps
}

// place says that a day is the nth of so many.
type place struct{ n, of int }

func (r *recurrence) onWeekday(day int64, inMonth, inYear place) bool {
	if r.weekdays == nil {
		return true
	}
	at := inYear
	if r.countsInMonth() {
		at = inMonth
	}
	ordinals := r.weekdays[(day+weekdayShift)%7]
	return ordinals[0] || ordinals[(at.n+6)/7] || ordinals[-((at.of-at.n)/7+1)]
}

// easterSunday is the Gregorian computus, in days since 1970.
func easterSunday(year int) int64 {
	golden, century := year%19, year/100
	fullMoon := (19*golden + 15 + century - century/4 - (8*century+13)/25) % 30 // days after March 21
	if fullMoon == 29 || fullMoon == 28 && golden > 10 {
		fullMoon--
	}
	day := daysBefore(year, 3) + 20 + int64(fullMoon)
	return day + 7 - (day+weekdayShift)%7
}

// expand returns the occurrences after the start that lie from one time to another. The start is the first occurrence,
// whether or not it matches. Without a COUNT the periods before from are not looked at.
func (r *recurrence) expand(start, from, to int64, work *budget) (found []int64, err error) {
	times := r.fillFrom(time.Unix(start, 0).UTC())
	if err := work.spend(r.source, len(times)); err != nil {
		return nil, err
	}
	interval, period := int64(r.interval), r.periodOf(floorDiv(start, secondsPerDay))
	if r.count == 0 && from > start {
		period += (r.periodOf(floorDiv(from, secondsPerDay)) - period) / interval * interval
	}
	var days []int64
	count, last := 1, r.periodOf(floorDiv(to, secondsPerDay))
	for ; period <= last; period += interval {
		var steps int
		days, steps = r.daysIn(period, days[:0])
		size := len(days) * len(times)
		if err := work.spend(r.source, steps+size); err != nil {
			return nil, err
		}
		before := len(found)
		for i := range size {
			at := days[i/len(times)]*secondsPerDay + times[i%len(times)]
			if at <= start || !r.positions.allows(i+1, size) {
				continue
			}
			if at > to || count == r.count {
				return found, work.spend(r.source, (len(found)-before)*occurrenceSteps)
			}
			count++
			if at >= from {
				found = append(found, at)
			}
		}
		if err := work.spend(r.source, (len(found)-before)*occurrenceSteps); err != nil {
			return nil, err
		}
	}
	return found, nil
}
