package recur

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// EventDays returns the days of all events of a file.
func EventDays(text string, now time.Time) (Days, error) {
	events, err := embedded().ReadEvents(context.Background(), text, now)
	return DaysOf(events), err
}

var newYear2030 = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// calendarWith makes a file of one event, whose first line is line 3; "|" ends a line.
func calendarWith(event string) string {
	return strings.ReplaceAll("BEGIN:VCALENDAR|BEGIN:VEVENT|"+event+"|END:VEVENT|END:VCALENDAR|", "|", "\r\n")
}

const (
	berlinMondays = "DTSTART;TZID=Europe/Berlin:20300107T090000|"
	// tokyoMondays are on Sundays in UTC.
	tokyoMondays = "DTSTART;TZID=Asia/Tokyo:20300107T080000|RRULE:FREQ=WEEKLY;COUNT=3|"
	nextEvent    = "|END:VEVENT|BEGIN:VEVENT|"
	ownZone      = "|END:VEVENT|BEGIN:VTIMEZONE|TZID:Our office|" +
		"BEGIN:STANDARD|DTSTART:16010101T030000|TZOFFSETFROM:+0200|TZOFFSETTO:+0100|RRULE:FREQ=YEARLY;BYDAY=-1SU;BYMONTH=10|END:STANDARD|" +
		"BEGIN:DAYLIGHT|DTSTART:16010101T020000|TZOFFSETFROM:+0100|TZOFFSETTO:+0200|RRULE:FREQ=YEARLY;BYDAY=-1SU;BYMONTH=3|END:DAYLIGHT|" +
		"END:VTIMEZONE|BEGIN:VEVENT|STATUS:CANCELLED"
)

// Times in UTC were compared with local times, and several forms of the RFC were passed over without a word.
func TestEventsAsTheRFCSays(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ event, want string }{
		{berlinMondays + "RRULE:FREQ=WEEKLY;UNTIL=20300121T080000Z", "2030-01-07 2030-01-14 2030-01-21"},
		{berlinMondays + "RRULE:FREQ=WEEKLY;UNTIL=20300121T075959Z", "2030-01-07 2030-01-14"},
		{berlinMondays + "RRULE:FREQ=WEEKLY;UNTIL=20300114", "2030-01-07 2030-01-14"},
		{"DTSTART;TZID=America/Los_Angeles:20300107T200000|RRULE:FREQ=DAILY;UNTIL=20300109T035959Z", "2030-01-07"},
		{`DTSTART;TZID="W. Europe Standard Time":20300107T090000|RRULE:FREQ=WEEKLY;UNTIL=20300114T080000Z`, "2030-01-07 2030-01-14"},
		{"DTSTART;TZID=/example.org/1/Europe/Berlin:20300107T090000|RRULE:FREQ=WEEKLY;UNTIL=20300114T080000Z", "2030-01-07 2030-01-14"},
		{"DTSTART;TZID=Our office:20300701T090000|RRULE:FREQ=WEEKLY;UNTIL=20300708T070000Z" + ownZone, "2030-07-01 2030-07-08"},
		{"DTSTART;TZID=Our office:20300107T090000|RRULE:FREQ=WEEKLY;UNTIL=20300114T070000Z" + ownZone, "2030-01-07"},
		{tokyoMondays + "EXDATE:20300113T230000Z", "2030-01-07 2030-01-21"},
		{tokyoMondays + "EXDATE;VALUE=DATE:20300114,20300107", "2030-01-21"},
		{tokyoMondays + "UID:a" + nextEvent + "UID:a|RECURRENCE-ID:20300113T230000Z|DTSTART:20300116", "2030-01-07 2030-01-16 2030-01-21"},
		{tokyoMondays + "UID:a" + nextEvent + "UID:a|RECURRENCE-ID:20300113T230000Z|STATUS:CANCELLED", "2030-01-07 2030-01-21"},
		{"DTSTART;TZID=Asia/Tokyo:20300107T080000|DTEND:20300107T160000Z", "2030-01-07..2030-01-08"},
		{"dtstart;value=date:20300107|rrule:freq=weekly;count=2", "2030-01-07 2030-01-14"},
		{"DTSTART:20300107|RRULE:FREQ=WEEKLY;COUNT=2|RRULE:FREQ=MONTHLY;COUNT=2", "2030-01-07 2030-01-14 2030-02-07"},
		{berlinMondays + "RDATE;VALUE=PERIOD:20300201T230000Z/P2D,20300301T080000Z/20300302T080000Z",
			"2030-01-07 2030-02-02..2030-02-03 2030-03-01..2030-03-02"},
		{"DTSTART:20300101|RRULE:FREQ=MONTHLY;BYDAY=1MO,TU;COUNT=4", "2030-01-01 2030-01-07..2030-01-08 2030-01-15"},
		{"DTSTART:20300131|RRULE:FREQ=MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1;COUNT=3", "2030-01-31 2030-02-28 2030-03-29"},
		{"DTSTART:20291231|RRULE:FREQ=YEARLY;BYWEEKNO=1;BYDAY=MO;COUNT=2", "2029-12-31 2030-12-30"},
		{"DTSTART:20300419|RRULE:FREQ=YEARLY;BYEASTER=-2;COUNT=2", "2030-04-19 2031-04-11"},
		{"DTSTART:20300107T090000|RRULE:FREQ=WEEKLY;BYHOUR=9,15;COUNT=3", "2030-01-07 2030-01-14"},
		{"DTSTART:20300107 |RRULE:FREQ=YEARLY;COUNT=2; |BEGIN:VALARM |DURATION:P9D|END:VALARM\t", "2030-01-07 2031-01-07"},
		{"DTSTART:20300107|END:VEVENT|END:VCALENDAR||BEGIN:VCALENDAR|BEGIN:VEVENT|DTSTART:20300109", "2030-01-07 2030-01-09"},
		{"DTSTART:20101225|RRULE:FREQ=YEARLY;UNTIL=20191231", "2019-12-25"},
	} {
		days, err := EventDays(calendarWith(c.event), newYear2030)
		if got := strings.Join(days.Texts(), " "); got != c.want || err != nil {
			t.Errorf("%s:\ngot  %s, %v\nwant %s", c.event, got, err, c.want)
		}
	}
}

// What cannot be followed is an error with its line, never a calendar with other days.
func TestEventErrorsNameTheLine(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ event, want string }{
		{"SUMMARY:a", "line 2: the event has no DTSTART"},
		{"SUMMARY:a| b|DTSTART:20300230", `line 5: "20300230" is no date`},
		{"DTSTART:20300107|DTEND:20300101", "line 4: the event ends before"},
		{"DTSTART:20300107|what is this", "line 4: expected NAME:VALUE"},
		{"DTSTART:20300107|BEGIN:VEVENT", "line 4: expected END:VEVENT"},
		{"DTSTART:20300107|EXRULE:FREQ=DAILY", "line 4: EXRULE"},
		{"DTSTART:20300107|RRULE:FREQ=YEARLY;RSCALE=HEBREW", `line 4: "RSCALE=HEBREW"`},
		{"DTSTART:20300107|RRULE:FREQ=DAILY;INTERVAL=0", `line 4: "INTERVAL=0"`},
		{"DTSTART:20300107|RRULE:FREQ=DAILY|EXDATE:20300107T230000Z", "line 5: the day of"},
		{"DTSTART;TZID=Nowhere:20300107T090000|RRULE:FREQ=DAILY;UNTIL=20300109T080000Z", `line 4: time zone "Nowhere"`},
		{tokyoMondays + "UID:a" + nextEvent + "UID:a|RECURRENCE-ID;RANGE=THISANDFUTURE:20300113T230000Z", "line 9: RANGE"},
	} {
		if _, err := EventDays(calendarWith(c.event), newYear2030); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.event, err, c.want)
		}
	}
}

// A rule that seldom matches kept a processor busy for minutes, also after its caller had gone.
func TestEventWorkIsBounded(t *testing.T) {
	t.Parallel()
	const rare = "DTSTART:00020101|RRULE:FREQ=DAILY;BYMONTH=2;BYMONTHDAY=30;COUNT=5"
	many := calendarWith(strings.Repeat(rare+nextEvent, 1000) + rare)
	for text, want := range map[string]string{
		calendarWith("DTSTART:20300101|RRULE:FREQ=DAILY;BYSETPOS=2" + strings.Repeat(",2", 2000)): "BYSETPOS needs",
		many: "too many events or occurrences",
	} {
		if _, err := EventDays(text, newYear2030); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	work := &budget{ctx: ctx}
	rule, _ := readRecurrence(property{value: "FREQ=DAILY;BYMONTH=2;BYMONTHDAY=30"})
	_ = work.spend(property{}, 1)
	cancel()
	if _, err := rule.expand(0, 0, maxSeconds, work); !errors.Is(err, context.Canceled) || work.spent > 2*stepsPerCheck {
		t.Errorf("%v after %d steps", err, work.spent)
	}
	var holidays []string
	for i := range 1000 {
		holidays = append(holidays, fmt.Sprintf("DTSTART:1970%02d%02d|RRULE:FREQ=YEARLY", i%12+1, i%28+1))
	}
	if _, err := EventDays(calendarWith(strings.Join(holidays, nextEvent)), newYear2030); err != nil {
		t.Errorf("a thousand yearly holidays: %v", err)
	}
}

// Whatever the file: no panic, and an error of ours or days that can be written and read again.
func FuzzEvents(f *testing.F) {
	f.Add(calendarWith(tokyoMondays + "EXDATE:20300113T230000Z|RDATE;VALUE=PERIOD:20300201T230000Z/P2D"))
	f.Add(calendarWith("DTSTART;TZID=Our office:20300701T090000|RRULE:FREQ=YEARLY;BYWEEKNO=-1;UNTIL=20330708T070000Z" + ownZone))
	f.Add(calendarWith("DTSTART:99991231|DURATION:P9D"))
	f.Fuzz(func(t *testing.T, text string) {
		days, err := EventDays(text, newYear2030)
		if _, ours := errors.AsType[*Error](err); err != nil && !ours {
			t.Fatal(err)
		}
		if _, err := ParseDays("days", days.Texts()); err != nil {
			t.Fatal(err)
		}
	})
}
