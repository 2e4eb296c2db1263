package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// shiftedZone is a grid in a zone whose law the test changes.
type shiftedZone struct {
	grid
	shift *int64
}

func (l shiftedZone) Instant(at *logv1.Local) int64 { return at.WallMs + *l.shift }

// flight is a leader, its entries that are on their way, and a follower. It plays the shard and the executor.
type flight struct {
	*replica
	*rand.Rand
	follower   *replica
	epoch      uint64
	now, shift int64
	flying     []flying
	written    int
}

type flying struct {
	entry *logv1.Entry
	done  func(Result)
}

// flightHorizon is that of the flights with odd seeds, in which both replicas spill.
const flightHorizon = 50

func newFlight(t *testing.T, seed uint64) *flight {
	w := &flight{Rand: rand.New(rand.NewPCG(seed, 19)), now: 1e12}
	o := Options{Rules: shiftedZone{shift: &w.shift}}
	if seed%2 == 1 {
		o = withStore(o, flightHorizon)
	}
	w.replica, w.follower = newReplica(t, o), newReplica(t, o)
	w.failOver()
	return w
}

func eachFlight(t *testing.T, run func(*testing.T, *flight)) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { run(t, newFlight(t, seed)) })
	}
}

// failOver loses what is on its way; the follower leads, and the leader comes back from a snapshot.
func (w *flight) failOver() {
	w.same(w.follower)
	w.replica, w.follower, w.flying = w.follower, w.restored(), nil
	w.epoch++
	e := begin(w.epoch, w.now)
	e.Level = NewestLevel
	w.apply(e)
	w.follower.apply(e)
	w.f.Lead(w.epoch)
}

func (w *flight) send(c *Command) { w.ask(c, func(Result) {}) }

func (w *flight) ask(c *Command, done func(Result)) {
	if answers, _ := w.f.Answer(w.epoch, w.now, []*Command{c}); answers[0] != nil {
		w.check()
		done(*answers[0])
	} else if e, rejected := w.prepared(w.epoch, w.now, c); rejected[0] != nil {
		done(*rejected[0])
	} else {
		w.flying, w.written = append(w.flying, flying{e, done}), w.written+1
	}
}

// land applies entries until so many are left on their way.
func (w *flight) land(left int) {
	for ; len(w.flying) > left; w.flying = w.flying[1:] {
		next := w.flying[0]
		next.done(w.apply(next.entry).Results[0])
		if w.follower.apply(next.entry); w.f.Hash() != w.follower.f.Hash() {
			w.t.Fatalf("the replicas differ after %v", next.entry)
		}
	}
}

func (w *flight) do(c *Command) (r Result) {
	w.ask(c, func(got Result) { r = got })
	w.land(0)
	return r
}

// stir lets something happen to the log.
func (w *flight) stir() {
	for _, r := range []*replica{w.replica, w.follower} {
		r.load(w.now+flightHorizon/2, nil)
		r.spill(nil)
	}
	switch n := w.IntN(60); {
	case n == 0:
		w.failOver()
	case n < 4 && len(w.flying) > 0:
		w.f.ReleaseLocks(w.flying[0].entry.Commands)
		w.flying = w.flying[1:]
	default:
		w.land(w.IntN(4))
	}
}

func (w *flight) has(id string) bool { return w.f.s.find("default", id).found }

// fire does for a timer what the executor would, and returns what was dispatched.
func (w *flight) fire(id string) *Record {
	if !w.has(id) {
		return nil
	}
	info := w.describe(id)
	if !info.OK || info.NextDue > w.now || info.Locked || info.Dispatched {
		return nil
	}
	if !info.Corrects {
		if h := w.f.Dispatch(w.epoch, w.now, []Ref{info.Ref}, nil)[0]; h.Verdict == Deliver {
			return h.Record
		}
	}
	w.send(&Command{Kind: &logv1.Command_Advance{Advance: &logv1.Advance{Id: id, Revision: info.Revision, Attempt: info.Attempt}}})
	return nil
}

func (w *flight) ack(r *Record) { w.send(complete(r.ID, r.Revision, r.Attempt, w.epoch)) }

func touchOf(id string, delay int64, payload int, how *logv1.Touch) *Command {
	return scheduleOf(&logv1.Schedule{Id: id, Queue: "q", IsDelay: true, DelayMs: delay, Payload: fmt.Append(nil, payload), Touch: how})
}

func applyOf(id string, payload int, r *logv1.Repeat) *Command {
	r.Misfire, r.Overlap = misfireOne, overlapOne
	return scheduleOf(&logv1.Schedule{
		Id: id, Queue: "q", First: true, Payload: fmt.Append(nil, payload), Extra: &logv1.Extra{Repeat: r}, Apply: &logv1.Apply{Floating: true},
	})
}

func (w *flight) local(id string, wall int64) *Command {
	due := wall + w.shift
	return scheduleOf(&logv1.Schedule{Id: id, Queue: "q", DueMs: due, Extra: &logv1.Extra{Local: &logv1.Local{WallMs: wall, DueMs: due}}})
}

func forJob(job string, c *Command) *Command { c.Job = job; return c }

func undoOf(job, id string) *Command {
	return &Command{Kind: &logv1.Command_Undo{Undo: &logv1.Undo{Id: id, Job: job}}}
}

// No leader fires before what a touch was answered. The one that answered is on time, a later one late by the slack at most.
func TestTouchesAreNeverEarly(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		const delay, slack = 100, 400
		var due int64
		var epoch uint64
		for step := range 1000 {
			if w.now += w.Int64N(30); w.IntN(4) == 0 {
				w.ask(touchOf("a", delay, step/70, &logv1.Touch{SlackMs: slack}), func(r Result) { due, epoch = max(due, r.Due), w.epoch })
			}
			if w.stir(); !w.has("a") {
				continue
			}
			if at := w.describe("a").NextDue; at > due+slack || epoch == w.epoch && at > due {
				t.Fatalf("step %d: it is %d ms late", step, at-due)
			}
			if r := w.fire("a"); r != nil {
				if w.ack(r); w.now < due {
					t.Fatalf("step %d: fired %d ms early", step, due-w.now)
				}
			}
		}
	})
}

func TestFewTouchesAreWritten(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		const touches = 400
		delay := 1200 + w.Int64N(60_000)
		for i := range touches {
			w.do(touchOf("a", delay, i, &logv1.Touch{SlackMs: 30_000, KeepFirst: true}))
			if w.now += 900 + w.Int64N(200); w.fire("a") != nil {
				t.Fatal("it fired while it was being touched")
			}
		}
		if w.written*20 > touches {
			t.Fatalf("%d entries for %d touches", w.written, touches)
		}
	})
}

func TestLocalTimesFollowTheLaw(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		wall := w.now + 1000
		w.do(w.local("a", wall))
		for ; w.fire("a") == nil; w.now += 5 {
			if w.stir(); w.IntN(40) == 0 && w.now < wall+500 {
				w.shift = w.Int64N(1000) - 500
			}
			if at := w.describe("a").NextDue; at > wall+w.shift || w.now > wall+1000 {
				t.Fatalf("at %d it is due at %d, by the law at %d", w.now, at, wall+w.shift)
			}
		}
		if w.now < wall+w.shift {
			t.Fatalf("fired %d ms early", wall+w.shift-w.now)
		}
	})
}

func TestAppliesInTurnLetItFire(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		for step, last := 0, w.now; step < 400; step++ {
			w.now += w.Int64N(40)
			w.do(applyOf("a", step, &logv1.Repeat{EveryMs: 200 + 100*w.Int64N(3)}))
			if r := w.fire("a"); r != nil {
				w.do(applyOf("a", -step, &logv1.Repeat{EveryMs: 200}))
				if got := w.do(complete("a", r.Revision, 0, w.epoch)); got.Code != OK {
					t.Fatalf("the ack after an apply: %+v", got)
				}
				last = w.now
			}
			if w.now-last > 500 {
				t.Fatalf("step %d: not fired for %d ms", step, w.now-last)
			}
		}
	})
}

// Whatever meets on one ID, the replicas stay sound and equal, a split can read all, and no hold is left.
func TestTouchesAppliesAndJobsMix(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		for step := range 300 {
			id, job := fmt.Sprint("t", w.IntN(3)), fmt.Sprint("j", step/25)
			w.now, w.shift = w.now+w.Int64N(40), int64(step/100%3*50)
			cmds := []*Command{
				touchOf(id, w.Int64N(200), w.IntN(2), &logv1.Touch{SlackMs: 300, MaxWaitMs: 150 * w.Int64N(3), KeepFirst: w.IntN(2) == 0}),
				applyOf(id, w.IntN(2), &logv1.Repeat{EveryMs: 100 + 100*w.Int64N(2)}),
				w.local(id, w.now+100),
				undoOf(job, id),
				undoOf(job, id),
				cancel(id),
				forJob(job, cancel(id)),
				forJob(job, reschedule(id, w.now+50)),
				{Job: job, Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: id}}},
				{Job: job, Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: id}}},
			}
			if keys := ids(w.f.List(ListQuery{Dead: true, Limit: 1})); len(keys) > 0 {
				cmds = append(cmds, &Command{Job: job, Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{Keys: keys}}})
			}
			w.send(cmds[w.IntN(len(cmds))])
			w.stir()
			if r := w.fire(fmt.Sprint("t", w.IntN(3))); r != nil && w.IntN(4) > 0 {
				nack := retry(r.ID, r.Revision, r.Attempt, w.epoch)
				nack.GetRetry().Dead = w.IntN(3) > 0
				w.send([]*Command{nack, complete(r.ID, r.Revision, r.Attempt, w.epoch)}[w.IntN(2)])
			}
		}
		if w.land(0); w.f.leader.locks.Open() > 0 {
			t.Fatal("a hold is left")
		}
		s, err := w.f.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Release()
		for m := range s.Changes(nil, Part{}) {
			if r := validImport(m); r != nil {
				t.Fatal(r.Detail)
			}
		}
		w.now += UndoMillis // the copies go
		w.failOver()
		w.same(w.follower)
	})
}

// While one touch is always on its way, each finds another revision than the one it saw dispatched, and makes the timer
// due at its old bound again.
func TestBoundFiresOnceUnderTouches(t *testing.T) {
	t.Parallel()
	w, fired := newFlight(t, 0), 0
	for i := range 150 {
		if touch := touchOf("a", 1000, i, &logv1.Touch{SlackMs: 1000, MaxWaitMs: 100}); w.f.Yields(w.now, []*Command{touch}) {
			w.land(0)
		} else {
			w.send(touch)
			w.land(1)
		}
		if w.now++; w.fire("a") != nil {
			fired++
		}
	}
	if fired != 1 {
		t.Fatalf("fired %d times for one bound", fired)
	}
}

// P4: a client that was told CANCELLED knows nothing of the job that came before it.
func TestUndoLeavesWhatAClientCancelled(t *testing.T) {
	t.Parallel()
	for _, anew := range []bool{false, true} {
		w := newFlight(t, 0)
		w.do(schedule("a", w.now+1000))
		if w.do(forJob("j", cancel("a"))); anew {
			w.do(schedule("a", w.now+1000))
		}
		answer := w.do(cancel("a")).Answer
		w.now += UndoMillis/2 - 1
		if w.do(undoOf("j", "a")); answer == AnswerCancelled && w.fire("a") != nil {
			t.Errorf("delivered after CANCELLED; scheduled anew in between: %v", anew)
		}
	}
}

// A due time that has come stays; the count must still fit the limit.
func TestApplyLowersMaxCountOfADueTimer(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(applyOf("a", 0, &logv1.Repeat{EveryMs: 100}))
	w.now += 101
	w.ack(w.fire("a"))
	w.land(0)
	w.now += 100
	w.do(applyOf("a", 0, &logv1.Repeat{EveryMs: 100, MaxCount: 1}))
}

// Each of two programs has its grid in force while the other's is due.
func TestAppliesInTurnMissNothing(t *testing.T) {
	t.Parallel()
	w, fired := newFlight(t, 0), 0
	for turn, start := int64(0), w.now; turn < 20; turn++ {
		apply := applyOf("a", 0, &logv1.Repeat{EveryMs: 600, StartMs: start - 100 + turn%2*300 - 600})
		apply.GetSchedule().Apply.Floating = false
		if w.do(apply); w.describe("a").NextDue <= w.now {
			w.ack(w.fire("a"))
			w.land(0)
			fired++
		}
		w.now += 300
	}
	if fired < 5 {
		t.Errorf("it fired %d times in ten periods", fired)
	}
}

// The bound was counted from when a schedule had made the timer, so its first touch had it fire at once.
func TestBoundCountsFromTheFirstTouch(t *testing.T) {
	t.Parallel()
	for _, maxWait := range []int64{10_000, 0} { // of the first touch
		w := newFlight(t, 0)
		w.do(schedule("a", w.now+100_000))
		w.now += 50_000
		first := w.now
		if r := w.do(touchOf("a", 1000, 0, &logv1.Touch{MaxWaitMs: maxWait})); r.Answer != AnswerMoved || r.Due != w.now+1001 {
			t.Errorf("answer %d, due in %d ms; want it moved, and due in 1001", r.Answer, r.Due-w.now)
		}
		w.now += 10
		if r := w.do(touchOf("a", 60_000, 0, &logv1.Touch{MaxWaitMs: 10_000})); r.Answer != AnswerAtBound || r.Due != first+10_000 {
			t.Errorf("answer %d, due %d ms after the first touch; want it at its bound of 10,000", r.Answer, r.Due-first)
		}
	}
}

// A touch that keeps the settings moved a timer beyond its expiry: it was answered as moved, and never fired.
func TestTouchKeepsNoExpiry(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(scheduleOf(&logv1.Schedule{Id: "a", Queue: "q", DueMs: w.now + 100, Extra: &logv1.Extra{ExpiryMs: w.now + 200}}))
	if r := w.do(touchOf("a", 1000, 0, &logv1.Touch{KeepFirst: true})); r.Code != Invalid {
		t.Errorf("%+v, and it expires at %d", r, w.describe("a").Expiry)
	}
}

// A client that has paused a timer knows nothing of the job that paused it before.
func TestUndoLeavesWhatAClientPaused(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(schedule("a", w.now+1000))
	for _, job := range []string{"j", ""} {
		w.do(&Command{Job: job, Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a"}}})
	}
	w.now += 1000
	if w.do(undoOf("j", "a")); w.fire("a") != nil {
		t.Error("delivered, though a client has paused it")
	}
}

// The undo of the last job counted as a change, so that of the job before it took nothing back.
func TestJobsAreUndoneFromTheLastToTheFirst(t *testing.T) {
	t.Parallel()
	for _, client := range []bool{false, true} {
		w := newFlight(t, 0)
		first := w.now + 1000
		w.do(schedule("a", first))
		if w.do(forJob("move", reschedule("a", first+1000))); client {
			first += 2000
			w.do(reschedule("a", first))
		}
		w.do(forJob("pause", &Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a"}}}))
		w.do(forJob("cancel", cancel("a")))
		for _, job := range []string{"cancel", "pause", "move"} {
			w.do(undoOf(job, "a"))
		}
		if w.now = first - 1; w.fire("a") != nil {
			t.Errorf("it is early; a client has moved it in between: %v", client)
		}
		if w.now++; w.fire("a") == nil {
			t.Errorf("it is not due; a client has moved it in between: %v", client)
		}
	}
}

// While the log stood still a lease lapsed before the ack got in, and a cancel then told that a timer was CANCELLED
// whose work had been done.
func TestCancelAfterALapseIsFiring(t *testing.T) {
	t.Parallel()
	for lapsed, want := range map[bool]uint32{true: AnswerFiring, false: AnswerCancelled} {
		w := newFlight(t, 0)
		revision := w.do(schedule("a", w.now+1)).Revision
		w.now++
		w.fire("a")
		w.do(&Command{Kind: &logv1.Command_Retry{Retry: &logv1.Retry{Id: "a", Revision: revision, TokenEpoch: w.f.s.epoch, Lapsed: lapsed}}})
		if attempt := w.describe("a").Attempt; attempt != 1 {
			t.Fatalf("%d attempts have failed", attempt)
		}
		if got := w.do(cancel("a")).Answer; got != want {
			t.Errorf("lapsed: %v; answer %d, want %d", lapsed, got, want)
		}
	}
}

// The connection of a worker broke just after it had got a timer. The node released the timer, and a cancel then answered
// CANCELLED while the handler ran.
func TestCancelAfterALostWorkerIsFiring(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// unanswered has one element for each release: whether its consumer had said nothing.
		unanswered []bool
		want       uint32
	}{
		{name: "given back", unanswered: []bool{false}, want: AnswerCancelled},
		{name: "lost", unanswered: []bool{true}, want: AnswerFiring},
		{name: "lost, then given back by another", unanswered: []bool{true, false}, want: AnswerFiring},
	} {
		w := newFlight(t, 0)
		revision := w.do(schedule("a", w.now+1)).Revision
		for _, unanswered := range c.unanswered {
			w.now++
			w.fire("a")
			release := &logv1.Retry{Id: "a", Revision: revision, TokenEpoch: w.f.s.epoch, Returned: true, Lapsed: unanswered}
			revision = w.do(&Command{Kind: &logv1.Command_Retry{Retry: release}}).Revision
		}
		if attempt := w.describe("a").Attempt; attempt != 0 {
			t.Fatalf("%s: %d attempts have failed", c.name, attempt)
		}
		if got := w.do(cancel("a")).Answer; got != c.want {
			t.Errorf("%s: answer %d, want %d", c.name, got, c.want)
		}
	}
}
