package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// A consumer drops a delivery whose run ID it has seen. Two runs with one ID would lose work, and two attempts with
// different IDs would do it twice.
func TestRunIDTellsRunsApartAndAttemptsNot(t *testing.T) {
	t.Parallel()
	repeat := func(tick, fired int64) *logv1.Extra {
		return &logv1.Extra{Repeat: &logv1.Repeat{TickMs: tick, Fired: fired}}
	}
	runs := map[string]*Record{
		"a timer":                      {Created: 10, Due: 500},
		"scheduled anew, equal due":    {Created: 11, Due: 500},
		"rescheduled":                  {Created: 10, Due: 501},
		"a due time of a repeat":       {Created: 10, Due: 600, Extra: repeat(600, 0)},
		"its next due time":            {Created: 10, Due: 700, Extra: repeat(700, 1)},
		"fired by hand":                {Created: 10, Due: 600, Extra: repeat(700, 1)},
		"fired by hand again, at once": {Created: 10, Due: 600, Extra: repeat(700, 2)},
	}
	seen := map[int64]string{}
	for name, record := range runs {
		id := record.RunID()
		if other, taken := seen[id]; taken || id <= 0 {
			t.Errorf("%s has the run ID %d, which is not positive or is that of %q", name, id, other)
		}
		seen[id] = name
		record.Revision++
		record.Attempt++
		if again := record.RunID(); again != id {
			t.Errorf("%s: the second attempt has the run ID %d, the first %d", name, again, id)
		}
	}
}
