package raftfsm

import (
	"fmt"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func fireNow(id string) *Command {
	c := reschedule(id, 0)
	c.GetReschedule().Now = true
	return c
}

func resumeOf(id string) *Command {
	return &Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: id}}}
}

// deliver waits for the next delivery of a timer.
func (w *flight) deliver(id string) *Record {
	w.t.Helper()
	for range 3 {
		w.now = max(w.now, w.describe(id).NextDue)
		r := w.fire(id)
		w.land(0)
		if r != nil {
			return r
		}
	}
	w.t.Fatalf("%s is not delivered", id)
	return nil
}

func (w *flight) tokenOf(r *Record) Token {
	return Token{ID: r.ID, Revision: r.Revision, Attempt: r.Attempt, Epoch: w.epoch, DispatchedAt: w.now}
}

// keyOf is all that workers and webhooks make their deduplication keys of.
func keyOf(r *Record) string {
	e := r.Event()
	return fmt.Sprint(r.RunID(), e.Id, e.CreatedMs, e.DueMs, e.Early)
}

// A run that failed after its effect and was then moved came back with another key, so its effect happened twice.
func TestARunKeepsItsKey(t *testing.T) {
	t.Parallel()
	timers := map[string]func(w *flight){
		"once":      func(w *flight) { w.do(schedule("a", w.now+1000)) },
		"recurring": func(w *flight) { w.do(declared(&logv1.Repeat{EveryMs: 24 * hour})) },
		"by hand":   func(w *flight) { w.do(declared(&logv1.Repeat{EveryMs: 24 * hour})); w.do(fireNow("a")) },
		"window":    func(w *flight) { w.do(declared(&logv1.Repeat{EveryMs: 24 * hour}, withWindow(hour))) },
	}
	attempts := map[string]func(w *flight, token Token){
		"failed":    func(w *flight, token Token) { w.do(token.Retry("after its effect")) },
		"in flight": func(*flight, Token) {},
		"failover":  func(w *flight, _ Token) { w.failOver() },
		"released": func(w *flight, token Token) {
			release := token.Retry("")
			release.GetRetry().Returned = true
			w.do(release)
		},
	}
	moves := map[string]func(w *flight){
		"to now":       func(w *flight) { w.do(reschedule("a", w.now)) },
		"to the past":  func(w *flight) { w.do(reschedule("a", w.now-hour)) },
		"twice":        func(w *flight) { w.do(reschedule("a", w.now+2*hour)); w.do(reschedule("a", w.now+hour)) },
		"then fired":   func(w *flight) { w.do(reschedule("a", w.now+hour)); w.do(fireNow("a")) },
		"frozen":       func(w *flight) { w.do(pauseTimer("a", true)); w.now += hour; w.do(resumeOf("a")) },
		"job, restart": func(w *flight) { w.do(forJob("j", reschedule("a", w.now+hour))); w.failOver(); w.failOver() },
		"job, undone":  func(w *flight) { w.do(forJob("j", reschedule("a", w.now+hour))); w.do(undoOf("j", "a")) },
	}
	for kind, create := range timers {
		for how, attempt := range attempts {
			for where, move := range moves {
				w := newFlight(t, 0)
				create(w)
				first := w.deliver("a")
				w.now += 10
				attempt(w, w.tokenOf(first))
				w.now += 10
				move(w)
				again := w.deliver("a")
				if keyOf(again) != keyOf(first) {
					t.Errorf("%s, %s, moved %s: the key is %s, and was %s", kind, how, where, keyOf(again), keyOf(first))
				}
				w.do(w.tokenOf(again).Complete())
				if w.has("a") && keyOf(w.deliver("a")) == keyOf(first) {
					t.Errorf("%s, %s, moved %s: the next run has the same key", kind, how, where)
				}
			}
		}
	}
}

// A backup may be older than a move, so the key of a run is also that of before its first attempt.
func TestAMoveBeforeTheFirstAttemptKeepsTheKey(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 1)
	w.do(schedule("a", w.now+hour))
	saved := keyOf(w.stored())
	w.do(reschedule("a", w.now+2*hour))
	w.stir()
	w.do(fireNow("a"))
	if got := w.deliver("a"); keyOf(got) != saved || EventTime(got.Event()) != w.now {
		t.Errorf("the event is %v; the key was %s", got.Event(), saved)
	}
}

// The next run of a schedule that was moved back by its period took the key of the run before, and was skipped as a duplicate.
func TestARunThatIsBroughtForwardHasAKeyOfItsOwn(t *testing.T) {
	t.Parallel()
	for _, by := range []int64{24 * hour, hour} {
		w := newFlight(t, 0)
		w.do(declared(&logv1.Repeat{EveryMs: 24 * hour}))
		seen := map[string]bool{}
		for run := range 4 {
			if run == 1 {
				w.do(reschedule("a", w.describe("a").NextDue-by))
			}
			r := w.deliver("a")
			if seen[keyOf(r)] {
				t.Errorf("moved by %d ms: run %d has the key of an earlier one", by, run)
			}
			seen[keyOf(r)] = true
			w.now += 10
			w.do(w.tokenOf(r).Complete())
		}
	}
}

// A timer that is retrying when the level rises keeps the key that it had, and an older replica agrees until then.
func TestKeysAcrossTheUpgrade(t *testing.T) {
	t.Parallel()
	newer, older := newReplica(t, Options{}), newReplica(t, Options{})
	older.f.o.newest = EventLevel - 1
	opening := begin(1, 1000)
	opening.Level = EventLevel - 1
	failed := retry("a", 2, 0, 1)
	failed.GetRetry().DueMs = 9000
	for _, e := range []*logv1.Entry{
		opening,
		{Epoch: 1, ClockMs: 1000, Commands: []*Command{schedule("a", 1000), schedule("b", 1000)}},
		{Epoch: 1, ClockMs: 1500, Commands: []*Command{failed, reschedule("b", 2000)}},
	} {
		newer.apply(e)
		older.apply(e)
		newer.same(older)
	}
	if moved, _ := newer.f.Get("", "b"); moved.Record.Extra != nil {
		t.Errorf("below the level a move has stored %v", moved.Record.Extra)
	}
	newer.apply(&logv1.Entry{Epoch: 1, ClockMs: 2000, Level: EventLevel, Commands: []*Command{reschedule("a", 2000)}})
	if moved, _ := newer.f.Get("", "a"); moved.Record.RunID() != hashRun(1000, 1000, 0) {
		t.Errorf("its event is %v", moved.Record.Event())
	}
}

func TestAnImportedRunKeepsItsKey(t *testing.T) {
	t.Parallel()
	for _, timer := range []*Command{schedule("a", 0), applyOf("a", 0, &logv1.Repeat{EveryMs: hour})} {
		w := newFlight(t, 0)
		origin := &logv1.Event{CreatedMs: w.now - 2*hour, DueMs: w.now - hour}
		m := timer.GetSchedule()
		m.Apply, m.First, m.DueMs = nil, false, w.now+1000
		m.Imported = &logv1.Imported{Event: origin}
		w.do(timer)
		if got := w.deliver("a"); got.RunID() != hashRun(w.now-1000-2*hour, w.now-1000-hour, 0) || got.Event().Id != "a" {
			t.Errorf("its event is %v", got.Event())
		}
	}
}

func spawning(id string, every int64) *Command {
	c := applyOf(id, 0, &logv1.Repeat{EveryMs: every})
	withOverlapAllow(c.GetSchedule())
	return c
}

// spawnRun lets the next run of a recurring timer with overlap allow become a timer.
func (w *flight) spawnRun(id string) {
	w.now = max(w.now, w.describe(id).NextDue)
	w.fire(id)
	w.land(0)
}

// The schedules a and {a} name their runs alike. One of them counted its runs and delivered none.
func TestNoIDSwallowsARun(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"a", strings.Repeat("a", MaxIDBytes-len("{}@253402300799999"))} {
		w := newFlight(t, 0)
		w.do(spawning(name, hour))
		w.do(spawning("{"+name+"}", hour))
		due := w.describe(name).NextDue
		for _, zeros := range []string{"", "00"} {
			w.do(schedule(fmt.Sprint("{", name, "}@", zeros, due), due+hour))
		}
		w.spawnRun(name)
		w.spawnRun("{" + name + "}")
		runs := map[string]int64{}
		for _, timer := range w.f.List(ListQuery{}).Timers {
			if of := timer.Record.Extra.GetRunOf(); of != nil && timer.Record.Due == due {
				runs[of.Id] = timer.Record.RunID()
			}
		}
		if len(runs) != 2 || runs[name] == runs["{"+name+"}"] {
			t.Errorf("an ID of %d bytes: the run IDs are %v", len(name), runs)
		}
	}
}

// After a restore, a run becomes a timer a second time, and later than at first.
func TestARunThatBecomesATimerAgainKeepsItsKey(t *testing.T) {
	t.Parallel()
	var keys []string
	for _, late := range []int64{0, 5000} {
		w := newFlight(t, 0)
		w.do(spawning("a", hour))
		due := w.describe("a").NextDue
		w.now = due + late
		w.spawnRun("a")
		keys = append(keys, keyOf(w.deliver(fmt.Sprint("{a}@", due))))
	}
	if keys[0] != keys[1] {
		t.Errorf("the keys are %q", keys)
	}
}
