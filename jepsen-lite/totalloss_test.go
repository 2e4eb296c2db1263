package main

import (
	"testing"
	"time"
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
		report := Judge([]Event{{Kind: Schedule, ID: "t1", Outcome: OK, Start: c.start * second, End: c.end * second}})
		if left := withoutExcused(report.Violations, losses); (len(left) == 0) != c.mayBeLost {
			t.Errorf("a timer %s that never fires: %v", name, left)
		}
	}
}

func TestOnlyRunsAfterTheBackupMayStayWithoutAnAck(t *testing.T) {
	t.Parallel()
	lost := loss{backup: 1000 * ms, dead: 2000 * ms}
	for name, c := range map[string]struct {
		sort    Sort
		due     int64
		excused bool
	}{
		"before the backup":        {sort: Delayed, due: 900},
		"after the backup":         {sort: Delayed, due: 1500, excused: true},
		"in the new cluster":       {sort: Delayed, due: 2500},
		"of a timer that has each": {sort: Each, due: 1500},
	} {
		report := Judge([]Event{
			at(Schedule, 0, 5, func(e *Event) { e.Sort, e.Due, e.Every = c.sort, c.due, 400 }),
			delivered(c.due, c.due, 1, func(e *Event) { e.Silent = true }),
		})
		if len(report.Violations) != 1 || lost.excused(report.Violations[0]) != c.excused {
			t.Errorf("a run %s: want one violation, excused: %v; got %v", name, c.excused, report.Violations)
		}
	}
}
