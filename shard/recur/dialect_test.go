package recur

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/proto/input"
)

// Lines of Quartz and AWS fired a day late, or were refused with the wrong field.
func TestDialects(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		dialect    Dialect
		expr, want string // the stored expression, or a part of the error
	}{
		{DialectQuartz, "0 15 10 ? * 6L", "0 15 10 * * FRIL"},
		{DialectQuartz, "0 0 9 ? * 2-6 *", "0 0 9 * * MON-FRI"},
		{DialectQuartz, "0 0 9 ? * 1,7,3#2", "0 0 9 * * SUN,SAT,TUE#2"},
		{DialectQuartz, "0 /20 22-1 ? nov-feb 6-2/2", "0 */20 22,23,0,1 * NOV,DEC,JAN,FEB FRI,SUN"},
		{DialectQuartz, "0 0 9 ? * L", "0 0 9 * * SAT"},
		{DialectQuartz, "0 0 9 L-2 * ?", "0 0 9 L-2 * *"},
		{DialectQuartz, "0 0 9 ? * 0", "from 1 (Sunday) to 7"},
		{DialectQuartz, "0 0 9 ? * 2 2030", `use "0 0 9 * * MON", and give the years`},
		{DialectQuartz, "0 9 * * 2", "6 or 7 fields"},
		{DialectAWS, "0 18 ? * 2-6 *", "0 0 18 * * MON-FRI"},
		{DialectSpring, "0 15 10 ? * 6L", "0 15 10 * * 6L"},
		{DialectSpring, "0 0 9 1-7 * MON", "0 0 9 1-7 * &MON"},
		{DialectSpring, "0 0 9 1 1 1; 0 0 9 */2 * 1", "0 0 9 1 1 &1; 0 0 9 */2 * 1"},
		{DialectSpring, "0 0 9 13 * &5", "0 0 9 13 * &5"},
		{DialectSpring, "0 0 9 1-7 * MON#2", "never matches"},
		{DialectQuartz, "0 0 9 ? * &2", "from 1 (Sunday) to 7"},
		{DialectCron, "cron(0 12 * * ? *)", "another dialect is set"},
		{DialectUnknown, "cron(0 12 * * ? *)", "0 0 12 * * *"},
		{DialectUnknown, "cron(15 10 ? * 6L *); 0 9 * * 6", "0 15 10 * * FRIL; 0 9 * * 6"},
		{DialectUnknown, "0 12 * * ? *", `AWS, with the year last: use "0 0 12 * * *"`},
		{DialectUnknown, "0 0 9 ? * 2 *", `Quartz: use "0 0 9 * * MON", or set the dialect to quartz`},
		{DialectUnknown, "H/15 H(9-16) * * THU", `Jenkins: use "*/15 9 * * THU"`},
		{DialectUnknown, "at(2030-01-01T00:00:00)", "fires once"},
	} {
		rule, err := embedded().CronIn(c.dialect, c.expr, "")
		if err != nil && (!strings.Contains(err.Error(), c.want) || c.want[0] == '0') || err == nil && rule.Expr() != c.want {
			t.Errorf("%q: %+v, %v, want %s", c.expr, rule, err, c.want)
		}
	}
	if rule, err := embedded().CronIn(DialectUnknown, "rate(5 minutes)", ""); err != nil || rule.Period() != 300_000 {
		t.Error(rule, err)
	}
}

// Spring's expressions with both day fields were refused, and the same meaning in Celery and systemd had no form.
func TestBothDayFieldsMayHaveToMatch(t *testing.T) {
	t.Parallel()
	from := millis(t, "2030-01-01T00:00:00Z")
	for expr, want := range map[string][]string{
		"0 9 13 * &FRI":           {"2030-09-13T09:00:00Z", "2030-12-13T09:00:00Z"},
		"0 9/24 1-7 * &mon":       {"2030-01-07T09:00:00Z", "2030-02-04T09:00:00Z"}, // which is stored in other words
		"0 9 L * &SAT,7":          {"2030-03-31T09:00:00Z", "2030-06-30T09:00:00Z"},
		"0 9 29 2 &MON":           {"2044-02-29T09:00:00Z", "2072-02-29T09:00:00Z"},
		"0 9 1 10 *; 0 9 13 * &5": {"2030-09-13T09:00:00Z", "2030-10-01T09:00:00Z"},
	} {
		s := series(t, series(t, expr, "").Rule.Expr(), "")
		if got := s.list(from, 2); !slices.Equal(got, want) || !s.Rule.BothDays() || s.Rule.Warning() != "" {
			t.Errorf("%q, stored as %q: got %v, want %v; warning %q", expr, s.Rule.Expr(), got, want, s.Rule.Warning())
		}
	}
	if series(t, "0 9 13 * 5; 0 9 */2 * 5", "").Rule.BothDays() {
		t.Error("an expression without & needs feature level 5")
	}
}

// A zone or a command behind the fields was reported as a bad day of week, as a year, or as one field too many.
func TestStrayWordsAreNamed(t *testing.T) {
	t.Parallel()
	forms := map[string]Dialect{
		"0 9 * * * %": DialectUnknown, "0 0 9 * * 1-5 %": DialectCron, "% 0 9 * * *": DialectUnknown,
		"@daily %": DialectUnknown, "@every 1h (%)": DialectUnknown, "0 9 * * *; 0 8 * * 1 %": DialectUnknown,
		"0 0 9 * * MON %": DialectSpring, "0 0 9 ? * 2 %": DialectQuartz, "cron(0 9 ? * 2 *) %": DialectUnknown,
	}
	zones := []string{"Europe/Berlin", "america/new_york", "Europe/Berln", "US/Pacific", "UTC", "PST", "Japan", "+02:00", "GMT-5"}
	for form, dialect := range forms {
		for _, zone := range zones {
			expr := strings.Replace(form, "%", zone, 1)
			_, err := embedded().CronIn(dialect, expr, "")
			if err == nil || !strings.Contains(err.Error(), `the time zone "`+zone+`" belongs in the field zone`) {
				t.Errorf("%q: %v", expr, err)
			}
		}
	}
	for expr, want := range map[string]string{
		"0 9 * * * /usr/bin/backup": "is a command", "0 9 * * MON/WED": "day of week", "0 9 * * MONDAY": "day of week",
		"+5 * * * *": "minute", "0 25 * MAR SAT": "hour",
	} {
		if _, err := embedded().CronIn(DialectUnknown, expr, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", expr, err, want)
		}
	}
}

func TestDialectWarning(t *testing.T) {
	t.Parallel()
	for expr, readings := range map[string][]string{
		"0 15 10 ? * 6L":           {"the last Saturday", "the last Friday"},
		"0 0 9 ? * 2-6":            {"Tuesday to Saturday", "Monday to Friday"},
		"0 0 9 * * 2#1":            {"first Tuesday", "first Monday"},
		"0 9 * * *; 0 0 9 ? * 1,7": {"Sunday and Monday", "Sunday and Saturday"},
		"0 9 * * 1-5":              nil, "0 0 9 ? * MON#2": nil, "0 0 9 ? * 0-4": nil, "0 0 9 ? * 1-7": nil, "0 0 9 ? * */2": nil,
		"0 0 9 1 JUL ?": nil, "cron(0 9 ? * 2 *)": nil, "0 9 * * 5L": nil,
	} {
		got := DialectWarning(DialectUnknown, expr)
		if (got == "") != (readings == nil) || got != "" && !regexp.MustCompile(strings.Join(readings, ".*Quartz.*")).MatchString(got) {
			t.Errorf("%q: %q", expr, got)
		}
		if got := DialectWarning(DialectSpring, expr); got != "" {
			t.Errorf("%q with a dialect: %q", expr, got)
		}
	}
}

func TestDescribe(t *testing.T) {
	t.Parallel()
	for expr, want := range map[string]string{
		"0 15 10 ? * FRIL":    "at 10:15 on the last Friday of the month",
		"0 9,17 * * 1-5":      "at 09:00 and 17:00 on Monday to Friday",
		"*/15 * * * *":        "every 15 minutes on every day",
		"* * * * * *":         "every second on every day",
		"59 59 23 * * *":      "at 23:59:59 on every day",
		"*/25 9-17 L,1 1,7 *": "at minutes 0, 25 and 50 of hours 9 to 17 on day 1 and the last day of the month, in January and July",
		"0 9 3 * */7":         "at 09:00 on day 3 of the month, if that is Sunday",
		"0 9 13 * 5; @hourly": "at 09:00 on day 13 of the month, and also on Friday; and at minute 0 of every hour on every day",
		"0 9 13 * &5":         "at 09:00 on day 13 of the month, if that is Friday",
		"@every 90s":          "every 90 seconds",
	} {
		if got := series(t, expr, "").Rule.Describe(); got != want {
			t.Errorf("%q: %q", expr, got)
		}
	}
}

// A step that leaves one value lost its "*" before the rule for the two day fields was applied. What is stored must read back
// as the same rule, and a rule of an older version as it did there.
func TestStarStep(t *testing.T) {
	t.Parallel()
	from := millis(t, "2030-01-01T00:00:00Z")
	for _, c := range []struct {
		expr, zone  string
		flag        bool
		first, were string
	}{
		{"0 9 3 * */7", "", true, "2030-02-03T09:00:00Z", "2030-01-03T09:00:00Z"},
		{"0 9 */31 * 1", "", true, "2030-04-01T09:00:00Z", "2030-01-01T09:00:00Z"},
		{"0 9 3 * */7; 0 0 1 6 *", "", true, "2030-02-03T09:00:00Z", "2030-01-03T09:00:00Z"},
		{"0 9 ? * */7", "", false, "2030-01-06T09:00:00Z", "2030-01-06T09:00:00Z"},
		{"0 */24 31 3 *", "Asia/Beirut", true, "2031-03-30T21:00:00Z", "2030-03-30T22:00:00Z"},
		{"0 */24 31 3 *", "Europe/Berlin", false, "2030-03-30T23:00:00Z", "2030-03-30T23:00:00Z"},
	} {
		s := series(t, c.expr, c.zone)
		flag, stored := s.Rule.StarStep(), s.Rule.Expr()
		s.Rule, _ = embedded().StoredCron(stored, c.zone, flag)
		if got := s.list(from, 1)[0]; got != c.first || flag != c.flag {
			t.Errorf("%q, stored as %q and %v: %s", c.expr, stored, flag, got)
		}
		s.Rule, _ = embedded().StoredCron(c.expr, c.zone, false)
		if got := s.list(from, 1)[0]; got != c.were {
			t.Errorf("%q of an older version: %s", c.expr, got)
		}
	}
}

// A period whose start a clock change skips stayed at 03:00 for ever.
func TestPeriodFromSkippedStart(t *testing.T) {
	t.Parallel()
	start, _ := input.Parts("2030-03-31 02:30 Europe/Berlin")
	got := embedded().Anchor(Anchor{Start: start, Period: true})
	if want := (Anchored{Zone: "Europe/Berlin", LocalStart: "2030-03-31 02:30:00 Europe/Berlin"}); got != want {
		t.Errorf("%+v", got)
	}
	rule, _ := embedded().Period("P1M", got.Zone)
	s := Series{Rule: rule.WithSkippedStart(start.Wall.UnixMilli()), Start: millis(t, "2030-03-31T01:00:00Z"), End: MaxMillis}
	if got := s.list(0, 3); !slices.Equal(got, []string{"2030-03-31T01:00:00Z", "2030-04-30T00:30:00Z", "2030-05-31T00:30:00Z"}) {
		t.Error(got)
	}
	s.Start += time.Hour.Milliseconds()
	if got := s.list(0, 2)[1]; got != "2030-04-30T02:00:00Z" {
		t.Errorf("after the start has moved: %s", got)
	}
}

// The hint was the name with the fewest other letters, which may be half a day away.
func TestZoneHints(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"GMT+8": "+08:00 is Etc/GMT-8", "UTC-05:00": "Etc/GMT+5", "+0530": "Asia/Kolkata", "Asia/Beijing": "Asia/Shanghai",
		"PST": "America/Los_Angeles", "cest": "Europe/Berlin", "IST": "(India)", "W. Europe Standard Time": "Europe/Berlin",
		"Pacific Daylight Time": "America/Los_Angeles", "Europe/Berlni": "Europe/Berlin", "Amerika/New York": "America/New_York",
		"Asia/Nanjing": "", "XST": "", "Etc/GMT+15": "", "Europe/Atlantis": "", "Europe/Parma": "",
	} {
		_, err := LoadZone(name)
		if err == nil || !strings.Contains(err.Error(), want) || want == "" && !strings.HasSuffix(err.Error(), "Europe/Berlin or UTC") {
			t.Errorf("%q: %v", name, err)
		}
	}
	for alias, zones := range zoneNames() {
		for _, name := range regexp.MustCompile(`\w+/[\w/+-]+`).FindAllString(zones, -1) {
			if embedded().files[name] == nil {
				t.Errorf("%s: there is no zone %s", alias, name)
			}
		}
	}
}
