package convert

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// A timer for the year 0030, which was meant to be 2030, fired at once and without a word.
func TestATimeLongAgoGetsAWarning(t *testing.T) {
	t.Parallel()
	now := time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)
	in := func(year int) *timestamppb.Timestamp { return timestamppb.New(now.AddDate(year-now.Year(), 0, 0)) }
	for _, c := range []struct {
		timer *carillonv1.Timer
		want  string
	}{
		{&carillonv1.Timer{When: &carillonv1.Timer_Due{Due: in(30)}}, "the due date 0030-06-01 is more than a year ago"},
		{&carillonv1.Timer{When: &carillonv1.Timer_Due{Due: in(1970)}}, "the due date 1970-06-01"},
		{&carillonv1.Timer{Local: "0030-01-31 08:00 Europe/Berlin"}, "the due date 0030-01-31"},
		{&carillonv1.Timer{Repeat: &carillonv1.Repeat{Start: in(30)}}, "the start 0030-06-01"},
		{&carillonv1.Timer{When: &carillonv1.Timer_Due{Due: in(2026)}}, ""},
		{&carillonv1.Timer{Repeat: &carillonv1.Repeat{Start: in(1970)}}, ""},
		{&carillonv1.Timer{}, ""},
	} {
		if got := TimerPastWarning(c.timer, now); !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%v: got %q, want %q", c.timer, got, c.want)
		}
	}
}
