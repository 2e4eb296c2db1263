package recur

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Days is a set of dates: the first and the last of each range, in days since 1970-01-01, in order and apart.
type Days []int64

// daysOf joins ranges.
func daysOf(ranges [][2]int64) (d Days) {
	slices.SortFunc(ranges, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	for _, r := range ranges {
		if last := len(d) - 1; last > 0 && r[0] <= d[last]+1 {
			d[last] = max(d[last], r[1])
		} else {
			d = append(d, r[0], r[1])
		}
	}
	return d
}

// ParseDays reads dates and ranges, "2030-05-01" and "2030-12-24..2030-12-26", of a field. Errors are of type *Error.
func ParseDays(field string, items []string) (Days, error) {
	var ranges [][2]int64
	for _, item := range items {
		from, to, isRange := strings.Cut(item, "..")
		if !isRange {
			to = from
		}
		first, err1 := time.Parse(time.DateOnly, strings.TrimSpace(from))
		last, err2 := time.Parse(time.DateOnly, strings.TrimSpace(to))
		if err1 != nil || err2 != nil || last.Before(first) {
			return nil, &Error{field, item, "a date or a range that runs forward, such as 2030-05-01 or 2030-12-24..2030-12-26"}
		}
		ranges = append(ranges, [2]int64{first.Unix() / secondsPerDay, last.Unix() / secondsPerDay})
	}
	return daysOf(ranges), nil
}

// Texts is ParseDays backwards.
func (d Days) Texts() (texts []string) {
	date := func(day int64) string { return time.Unix(day*secondsPerDay, 0).UTC().Format(time.DateOnly) }
	for r := range slices.Chunk(d, 2) {
		texts = append(texts, strings.Join(slices.Compact([]string{date(r[0]), date(r[1])}), ".."))
	}
	return texts
}

// ParseExcept reads what a recurring timer leaves out: dates, ranges and names of calendars, parted by commas. Errors
// are of type *Error.
func ParseExcept(text string) (days Days, calendars []string, err error) {
	var dates []string
	for item := range strings.SplitSeq(text, ",") {
		item = strings.TrimSpace(item)
		switch {
		case item == "":
		case item[0] >= '0' && item[0] <= '9':
			dates = append(dates, item)
		default:
			calendars = append(calendars, item)
		}
	}
	days, err = ParseDays("except", dates)
	return days, calendars, err
}

// LeftOut reports whether an instant is on a day that the series leaves out, and the last millisecond of that range.
func (s Series) LeftOut(at int64) (until int64, out bool) {
	for _, days := range s.Except {
		t := floorDiv(at, millisPerSecond)
		if i, edge := slices.BinarySearch(days, floorDiv(t+s.Rule.zone.at(t).offset, secondsPerDay)); edge || i%2 == 1 {
			return max(at, s.Rule.zone.first((days[i|1]+1)*secondsPerDay)*millisPerSecond-1), true
		}
	}
	return 0, false
}
