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
		if got := tm.mayBeDue(due, h, at.to); got != want {
			t.Errorf("due %s is allowed: %v, want %v", show(due), got, want)
		}
	}
}

// A job moved a run onto a holiday, and re-arming put it back where it had been. The list then does not show whether the undo
// has taken the move back, and the model assumed that it had. But if not, no calendar brings the run before the job's time.
func TestAnUndoMayLeaveATimeThatAHolidayHides(t *testing.T) {
	t.Parallel()
	const today = 20_000 * day
	const first = today + 2*day
	at := exactly(today + hour)
	for due, want := range map[millis]bool{today + 2*hour: true, first: true, today + 3*hour: false} {
		tenant := newTenant("tenant")
		tenant.holidays = holidays{today: today, today + day: today}
		tm := newTimer("a", settings{rule: rule{start: today, every: hour, skipHolidays: true}}, noInterval)
		tm.adopt(first, first)
		tenant.timers["a"] = tm
		before := tm.copy()
		tm.moveBy(-10*minute, at)
		tm.adopt(first, first)
		tenant.undo(&job{action: "move"}, change{before: before, version: tm.version}, at)
		tm = tenant.timer("a")
		tm.otherwise = nil // a comparison keeps the first possibility that fits
		delete(tenant.holidays, today)
		tm.followCalendar(tenant.holidays, interval{from: at.from + 1, to: at.to + 1})
		if got := tm.mayBeDue(due, tenant.holidays, at.to); got != want {
			t.Errorf("due %s is allowed: %v, want %v", show(due), got, want)
		}
	}
}

// A job resumed a timer, and the misfire policy chose its run then. The undo paused the timer as it was, which the list does
// not tell from putting it back. The model then held the run against the time of a later resume.
func TestAnUndoMayLeaveARunThatAResumeHasChosen(t *testing.T) {
	t.Parallel()
	const start = 20_000 * day
	for run, tooLate := range map[millis]bool{start + 2*hour: false, start + hour: true} {
		tenant := newTenant("tenant")
		tm := newTimer("a", settings{rule: rule{start: start, every: hour}}, noInterval)
		tenant.put(tm, exactly(start-hour))
		tm.adopt(start, start)
		tm.pause(false, nil, exactly(start-minute))
		before := tm.copy()
		tm.resume(exactly(start + 2*hour + minute))
		tm.adopt(start+2*hour, start+2*hour)
		tenant.undo(&job{action: "resume"}, change{before: before, version: tm.version}, exactly(start+2*hour+2*minute))
		tm = tenant.timer("a")
		tm.adopt(run, run)
		tm.resume(exactly(start + 3*hour + minute))
		if got := tm.tooLate(nil); got != tooLate {
			t.Errorf("the run of %s is too late: %v, want %v", show(run), got, tooLate)
		}
	}
}

// Once its back-off is over, catching up gives an imported run its own time again. The model looked for that on the grid.
func TestAnImportedRetryMayBeCaughtUpOffTheGrid(t *testing.T) {
	t.Parallel()
	const start = 20_000 * day
	const chosen, retry = start + 7, start + 2*hour
	for at, want := range map[millis]bool{retry - 1: false, retry + 2*hour: true} {
		tm := newTimer("a", settings{rule: rule{start: start, every: hour, catchUp: 5}}, noInterval)
		tm.reschedule(exactly(chosen), exactly(start))
		tm.nack(exactly(retry-chosen), false, nil, exactly(chosen))
		tm.imported(exactly(chosen))
		if got := tm.mayBeDue(chosen, nil, at); got != want {
			t.Errorf("at %s the run is allowed: %v, want %v", show(at), got, want)
		}
	}
}

// mayBeDue reports whether one of the possibilities of a recurring timer allows a due time.
func (t *timer) mayBeDue(due millis, h holidays, at millis) bool {
	return t != nil && (t.copy().locate(due, h, at) || t.otherwise.mayBeDue(due, h, at))
}
