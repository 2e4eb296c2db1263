package recur

import (
	"strings"
	"time"
)

// specialDays are the days of a cron expression that depend on the month: a bit for each that matches.
type specialDays struct {
	// beforeLast has n of L-n; nearest has n of nW, and 0 for LW.
	beforeLast, nearest uint64
	// nth has 7 n + weekday of weekday#n, where 0 is the last.
	nth uint64
}

func (s *specialDays) any() bool { return *s != specialDays{} }

// add takes an item in upper case, if it is a special one of the field.
func (s *specialDays) add(k *fieldKind, item string) bool {
	set := func(to *uint64, bit int, ok bool) bool {
		if ok {
			*to |= 1 << bit
		}
		return ok
	}
	switch {
	case !k.mayBeOpen:
		return false
	case k.names != nil && strings.HasSuffix(item, "L"):
		weekday, ok := k.value(item[:len(item)-1])
		return set(&s.nth, weekday%7, ok)
	case k.names != nil:
		name, place, _ := strings.Cut(item, "#")
		weekday, ok := k.value(name)
		n, _ := number(place)
		return set(&s.nth, 7*n+weekday%7, ok && n >= 1 && n <= 5)
	case item == "L":
		return set(&s.beforeLast, 0, true)
	case item == "LW":
		return set(&s.nearest, 0, true)
	case strings.HasPrefix(item, "L-"):
		n, ok := number(item[2:])
		return set(&s.beforeLast, n, ok && n < k.high)
	}
	text, near := strings.CutSuffix(item, "W")
	day, ok := k.value(text)
	return set(&s.nearest, day, near && ok)
}

// ofMonth and ofWeek are onDay for the two fields.
func (s *specialDays) ofMonth(day, days, weekday int) bool {
	named := func(d int) bool {
		return d >= 1 && d <= days && (s.nearest&(1<<d) != 0 || d == days && s.nearest&1 != 0)
	}
	if s.beforeLast&(1<<(days-day)) != 0 {
		return true
	}
	switch time.Weekday(weekday) { // the nearest weekday is never in another month
	case time.Saturday, time.Sunday:
		return false
	case time.Monday:
		return named(day) || named(day-1) || day == 3 && named(1)
	case time.Friday:
		return named(day) || named(day+1) || day+2 == days && named(days)
	}
	return named(day)
}

func (s *specialDays) ofWeek(day, days, weekday int) bool {
	return s.nth&(1<<((day+6)/7*7+weekday)) != 0 || day+7 > days && s.nth&(1<<weekday) != 0
}
