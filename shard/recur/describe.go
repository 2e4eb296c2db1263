package recur

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// Describe says the rule in English words, so that its author can see how it was read.
func (r *Rule) Describe() string {
	switch {
	case r.period > 0:
		return "every " + periodWords(r.period)
	case r.months > 0 && r.months%12 == 0:
		return "every " + countWords(r.months/12, "year") + ", on the date and at the local time of the start"
	case r.months > 0:
		return "every " + countWords(r.months, "month") + ", on the day and at the local time of the start"
	case r.days > 0 && r.days%7 == 0:
		return "every " + countWords(r.days/7, "week") + ", on the weekday and at the local time of the start"
	case r.days > 0:
		return "every " + countWords(r.days, "day") + ", at the local time of the start"
	}
	var parts []string
	for ; r != nil; r = r.next {
		parts = append(parts, r.cron.timeWords()+" "+r.cron.dayWords())
	}
	return strings.Join(parts, "; and ")
}

func periodWords(millis int64) string {
	for _, unit := range []struct {
		name   string
		millis int64
	}{{"hour", 3_600_000}, {"minute", 60_000}, {"second", 1000}} {
		if millis%unit.millis == 0 {
			return countWords(int(millis/unit.millis), unit.name)
		}
	}
	return countWords(int(millis), "millisecond")
}

func countWords(n int, unit string) string {
	if n == 1 {
		return unit
	}
	return fmt.Sprintf("%d %ss", n, unit)
}

// members lists a set in order.
func members(set uint64) (values []int) {
	for ; set != 0; set &= set - 1 {
		values = append(values, bits.TrailingZeros64(set))
	}
	return values
}

func listWords(words []string, conjunction string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " " + conjunction + " " + words[len(words)-1]
}

// rangeWords names the members of a set, three or more in a row as a range.
func rangeWords(set uint64, name func(int) string) (words []string) {
	for set != 0 {
		first := bits.TrailingZeros64(set)
		length := bits.TrailingZeros64(^(set >> first))
		if length < 3 {
			length = 1
			words = append(words, name(first))
		} else {
			words = append(words, name(first)+" to "+name(first+length-1))
		}
		set &^= (1<<length - 1) << first
	}
	return words
}

// evenStep returns n if a set has every nth of so many values from 0 on, with the same gap across the end; else 0.
func evenStep(set uint64, size int) int {
	values := members(set)
	if len(values) < 2 || size%len(values) != 0 {
		return 0
	}
	step := size / len(values)
	for i, v := range values {
		if v != i*step {
			return 0
		}
	}
	return step
}

// maxListedTimes is how many times of day are named one by one.
const maxListedTimes = 6

func (c *spec) timeWords() string {
	if bits.OnesCount64(c.hour)*bits.OnesCount64(c.minute)*bits.OnesCount64(c.second) <= maxListedTimes {
		var times []string
		for at, ok := c.nextClock(0); ok; at, ok = c.nextClock(at + 1) {
			t := time.Unix(int64(at), 0).UTC()
			times = append(times, clock(t, t))
		}
		return "at " + listWords(times, "and")
	}
	var parts []string
	if c.second != 1 {
		parts = append(parts, unitWords(c.second, 60, "second"))
	}
	parts = append(parts, unitWords(c.minute, 60, "minute"), unitWords(c.hour, 24, "hour"))
	// "every 5 minutes of every hour" says no more than "every 5 minutes".
	for n := len(parts); n > 1 && evenUnit(parts[n-1]) && strings.HasPrefix(parts[n-2], "every "); n-- {
		parts = parts[:n-1]
	}
	text := strings.Join(parts, " of ")
	if strings.HasPrefix(text, "every ") {
		return text
	}
	return "at " + text
}

func evenUnit(words string) bool { return words == "every minute" || words == "every hour" }

func unitWords(set uint64, size int, unit string) string {
	if step := evenStep(set, size); step > 0 {
		return "every " + countWords(step, unit)
	}
	if bits.OnesCount64(set) > 1 {
		unit += "s"
	}
	return unit + " " + listWords(rangeWords(set, strconv.Itoa), "and")
}

const (
	allDays     = 1<<32 - 2
	allMonths   = 1<<13 - 2
	allWeekdays = 1<<7 - 1
)

func (c *spec) dayWords() string {
	everyDay, everyWeekday := c.day == allDays, c.weekday == allWeekdays
	both := c.needsBoth()
	var text string
	switch {
	case everyDay && everyWeekday, !both && (everyDay || everyWeekday):
		text = "on every day"
	case everyDay:
		text = "on " + c.weekdayWords()
	case everyWeekday:
		text = "on " + c.monthDayWords()
	case both:
		text = "on " + c.monthDayWords() + ", if that is " + strings.ReplaceAll(c.weekdayWords(), " and ", " or ")
	default:
		text = "on " + c.monthDayWords() + ", and also on " + c.weekdayWords()
	}
	if c.month != allMonths {
		text += ", in " + listWords(rangeWords(c.month, func(m int) string { return time.Month(m).String() }), "and")
	}
	return text
}

func (c *spec) monthDayWords() string {
	var words []string
	if c.day != 0 {
		words = rangeWords(c.day, strconv.Itoa)
		words[0] = "day " + words[0]
	}
	for _, n := range members(c.special.nearest) {
		if n == 0 {
			words = append(words, "the last weekday")
		} else {
			words = append(words, fmt.Sprintf("the weekday nearest to day %d", n))
		}
	}
	for _, n := range members(c.special.beforeLast) {
		if n == 0 {
			words = append(words, "the last day")
		} else {
			words = append(words, fmt.Sprintf("the last day minus %d", n))
		}
	}
	return listWords(words, "and") + " of the month"
}

var ordinalWords = []string{"last", "first", "second", "third", "fourth", "fifth"}

func (c *spec) weekdayWords() string {
	words := rangeWords(c.weekday, func(d int) string { return time.Weekday(d).String() })
	for _, bit := range members(c.special.nth) {
		words = append(words, fmt.Sprintf("the %s %v of the month", ordinalWords[bit/7], time.Weekday(bit%7)))
	}
	return listWords(words, "and")
}
