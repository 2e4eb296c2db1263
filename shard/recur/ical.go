package recur

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	ics "github.com/arran4/golang-ical"
	"github.com/teambition/rrule-go"

	"github.com/carillon-timers/carillon/proto/input"
)

const (
	// eventYears is how far ahead an event that recurs is followed, maxOccurrences how many all events of a file may have up to then.
	eventYears     = 30
	maxOccurrences = 200_000
	icalDate       = "20060102"
)

// EventDays reads an iCalendar file, which may be empty: the days that its events touch, by their dates as they are written. Of an event that recurs
// they are those from a year before now on. Errors are of type *Error.
func EventDays(text string, now time.Time) (Days, error) {
	if text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")); text == "" {
		return nil, nil
	}
	file, err := ics.ParseCalendar(strings.NewReader(text))
	if err != nil || !strings.HasSuffix(text, "END:VCALENDAR") {
		return nil, &Error{"ical", text, "an iCalendar file, whole from BEGIN:VCALENDAR to END:VCALENDAR"}
	}
	r := eventReader{now: now, replaced: map[string][]string{}}
	for _, e := range file.Events() {
		r.replaced[e.Id()] = append(r.replaced[e.Id()], values(e, ics.ComponentPropertyRecurrenceId)...)
	}
	for _, e := range file.Events() {
		if r.event(e); r.err != nil {
			return nil, &Error{"ical", cmp.Or(value(e, ics.ComponentPropertySummary), e.Id()), "this event cannot be read: " + r.err.Error()}
		}
	}
	return daysOf(r.ranges), nil
}

type eventReader struct {
	now time.Time
	// replaced has, by UID, the occurrences for which there is an event of their own.
	replaced    map[string][]string
	ranges      [][2]int64
	occurrences int
	err         error
}

func value(e *ics.VEvent, name ics.ComponentProperty) string {
	if p := e.GetProperty(name); p != nil {
		return strings.TrimSpace(p.Value)
	}
	return ""
}

// values are the items of a property that is a list, and may come several times.
func values(e *ics.VEvent, name ics.ComponentProperty) (all []string) {
	for _, p := range e.GetProperties(name) {
		all = append(all, strings.Split(p.Value, ",")...)
	}
	return all
}

// time reads a date, or a date and a time, as if it were UTC.
func (r *eventReader) time(text string) time.Time {
	const layout = icalDate + "T150405"
	text = strings.TrimSpace(text)
	t, err := time.Parse(layout, (text + "T000000")[:min(len(text)+len("T000000"), len(layout))])
	if err != nil {
		r.err = fmt.Errorf("%s is no date, as 20301224", quote(text))
	}
	return t
}

func (r *eventReader) event(e *ics.VEvent) {
	if strings.EqualFold(value(e, ics.ComponentPropertyStatus), "CANCELLED") {
		return
	}
	start, length := r.time(value(e, ics.ComponentPropertyDtStart)), time.Duration(0)
	if end := value(e, ics.ComponentPropertyDtEnd); end != "" {
		length = r.time(end).Sub(start)
	} else if d := value(e, ics.ComponentPropertyDuration); d != "" && r.err == nil {
		length, r.err = input.Span(strings.NewReplacer("p", "", "t", "").Replace(strings.ToLower(d)))
	}
	starts, out := []time.Time{start}, values(e, ics.ComponentPropertyExdate)
	if rule := value(e, ics.ComponentPropertyRrule); rule != "" && r.err == nil {
		starts, out = r.recurrences(rule, start), append(out, r.replaced[e.Id()]...)
	}
	for _, date := range values(e, ics.ComponentPropertyRdate) {
		starts = append(starts, r.time(date))
	}
	day := func(t time.Time) int64 { return floorDiv(t.Unix(), secondsPerDay) }
	left := map[int64]bool{}
	for _, date := range out {
		left[day(r.time(date))] = true
	}
	for _, at := range starts {
		if !left[day(at)] {
			r.ranges = append(r.ranges, [2]int64{day(at), day(at.Add(max(0, length-time.Second)))})
		}
	}
}

func (r *eventReader) recurrences(text string, start time.Time) (starts []time.Time) {
	defer func() {
		if recover() != nil { // rrule, at the tenth Monday of a month
			r.err = errors.New("its rule names no day")
		}
	}()
	option, err := rrule.StrToROption(text)
	if err == nil && option.Freq > rrule.DAILY {
		err = errors.New("it recurs more often than daily")
	}
	if r.err = err; err != nil {
		return nil
	}
	horizon := r.now.AddDate(eventYears, 0, 0)
	option.Dtstart, option.Until = start, cmp.Or(option.Until, horizon)
	option.Byhour, option.Byminute, option.Bysecond = nil, nil, nil
	rule, err := rrule.NewRRule(*option)
	if r.err = err; err != nil {
		return nil
	}
	for next, before := rule.Iterator(), r.occurrences; ; r.occurrences++ {
		switch at, ok := next(); {
		case r.occurrences > maxOccurrences:
			r.err = fmt.Errorf("the events of a file occur at most %d times, and at most 10 never", maxOccurrences)
			return nil
		case !ok || at.After(horizon):
			if r.occurrences == before {
				r.occurrences += maxOccurrences / 10 // a rule that never matches is followed to the year 9999
			}
			return starts
		case at.After(r.now.AddDate(-1, 0, 0)):
			starts = append(starts, at)
		}
	}
}
