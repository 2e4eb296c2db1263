package main

import (
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

// A total loss excuses only the timers that were accepted between the backup and the loss.
func TestOnlyTimersAfterTheBackupMayBeLost(t *testing.T) {
	t.Parallel()
	const second = int64(time.Second)
	losses := []loss{{backup: 10 * second, dead: 20 * second}}
	for name, c := range map[string]struct {
		start, end int64
		mayBeLost  bool
	}{
		"in the backup":            {start: 8, end: 9},
		"after the backup":         {start: 11, end: 12, mayBeLost: true},
		"retried across the loss":  {start: 19, end: 25},
		"in the new cluster alone": {start: 21, end: 25},
	} {
		report := judge.Judge([]judge.Event{
			{Kind: judge.Schedule, ID: "t1", Outcome: judge.OK, Start: c.start * second, End: c.end * second},
		})
		if left := withoutExcused(report.Violations, losses); (len(left) == 0) != c.mayBeLost {
			t.Errorf("a timer %s that never fires: %v", name, left)
		}
	}
}

func TestOnlyRunsAfterTheBackupMayStayWithoutAnAck(t *testing.T) {
	t.Parallel()
	const ms = int64(time.Millisecond)
	lost := loss{backup: 1000 * ms, dead: 2000 * ms}
	for name, c := range map[string]struct {
		sort    judge.Sort
		due     int64
		excused bool
	}{
		"before the backup":        {sort: judge.Delayed, due: 900},
		"after the backup":         {sort: judge.Delayed, due: 1500, excused: true},
		"in the new cluster":       {sort: judge.Delayed, due: 2500},
		"of a timer that has each": {sort: judge.Each, due: 1500},
	} {
		report := judge.Judge([]judge.Event{
			{Kind: judge.Schedule, ID: "t", End: 5 * ms, Outcome: judge.OK, Sort: c.sort, Due: c.due, Every: 400},
			{Kind: judge.Deliver, ID: "t", Start: c.due * ms, End: c.due * ms, Due: c.due, HandedOut: c.due, Silent: true},
		})
		if len(report.Violations) != 1 || lost.excused(report.Violations[0]) != c.excused {
			t.Errorf("a run %s: want one violation, excused: %v; got %v", name, c.excused, report.Violations)
		}
	}
}
