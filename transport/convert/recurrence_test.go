package convert

import (
	"testing"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
)

// A released node cannot read "&", and would take the same fields without it for "either".
func TestBothDayFieldsNeedLevel5(t *testing.T) {
	t.Parallel()
	for cron, want := range map[string]bool{"0 0 9 13 * FRI": true, "0 0 9 ? * FRI": false} {
		repeat := &carillonv1.Repeat{Rule: &carillonv1.Repeat_Cron{Cron: cron}, Dialect: carillonv1.Dialect_DIALECT_SPRING}
		timer := &carillonv1.Timer{Id: "a", Target: &carillonv1.Timer_Queue{Queue: "q"}, Repeat: repeat}
		cmd, err := ScheduleCommand(&carillonv1.ScheduleRequest{Timer: timer}, testEnv())
		if err != nil {
			t.Fatal(err)
		}
		if field, _ := raftfsm.Above(4, cmd); (field != "") != want {
			t.Errorf("%q: level 4 has no place for %q", cron, field)
		}
	}
}
