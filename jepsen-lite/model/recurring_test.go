package model

import "testing"

// The leader re-armed a run that a client had put on a holiday, just before a job moved it. The model knew only the move.
func TestAMoveMayFindARunOffItsHoliday(t *testing.T) {
	t.Parallel()
	const today, by = 20_000 * day, 500
	h := holidays{today: today}
	at := exactly(today + hour)
	chosen := today + 2*hour + 7
	for due, want := range map[millis]bool{
		chosen + by:             true,
		today + day + by:        true,
		today + day + by + 1:    false,
		today + day + hour + by: false,
	} {
		tm := newTimer("a", settings{rule: rule{start: today, every: hour, skipHolidays: true}}, noInterval)
		tm.reschedule(exactly(chosen), at)
		tm.alsoOffHoliday(h, at, func(tm *timer) { tm.moveBy(by, at) })
		got := false
		for possible := tm; possible != nil; possible = possible.otherwise {
			got = got || possible.copy().locate(due, h, at.to)
		}
		if got != want {
			t.Errorf("due %s is allowed: %v, want %v", show(due), got, want)
		}
	}
}
