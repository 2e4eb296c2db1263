package raftfsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm/internal/stablejson"
)

// reported has a timer keep its runs, succeed within a time (0 for any), and notify the queue "ops".
func reported(keepRuns uint32, within int64) func(*logv1.Schedule) {
	return func(m *logv1.Schedule) {
		m.Extra.Reporting = &logv1.Reporting{KeepRuns: keepRuns, SucceedWithinMs: within, Notify: &logv1.NoticeTarget{Queue: "ops"}}
	}
}

func withAttempts(n uint32) func(*logv1.Schedule) {
	return func(m *logv1.Schedule) { m.Retry = &logv1.RetryPolicy{MaxAttempts: n} }
}

func withOverlapAllow(m *logv1.Schedule) { m.Extra.Repeat.Overlap = overlapAllow }

// oneShot is the timer "a", which fires once.
func oneShot(due int64, change ...func(*logv1.Schedule)) *Command {
	m := &logv1.Schedule{Id: "a", Queue: "q", DueMs: due, Extra: &logv1.Extra{}}
	for _, f := range change {
		f(m)
	}
	return scheduleOf(m)
}

// attempt waits for the next delivery of a timer, and acks it with a note, or nacks it if the text begins with "!".
func (w *flight) attempt(id, text string) {
	w.t.Helper()
	for range 3 {
		w.now = max(w.now, w.describe(id).NextDue)
		r := w.fire(id)
		w.land(0)
		if r == nil {
			continue
		}
		token := Token{ID: id, Revision: r.Revision, Attempt: r.Attempt, Epoch: w.epoch, DispatchedAt: w.now}
		answer := token.Complete()
		answer.GetComplete().Note = text
		if problem, fails := strings.CutPrefix(text, "!"); fails {
			answer = token.Retry(problem)
		}
		w.now += 7
		if got := w.do(answer); got.Code != OK {
			w.t.Fatalf("answering %s with %q: %+v", id, text, got)
		}
		return
	}
	w.t.Fatalf("%s is not delivered", id)
}

// watch does what a node does about deadlines.
func (w *flight) watch(waits string) {
	w.f.o.Now = func() int64 { return w.now }
	for _, passed := range w.f.PassedDeadlines(10) {
		w.do(passed.Miss(waits))
	}
}

// notices returns those that are pending, the oldest first.
func (w *flight) notices() []*Record {
	var records []*Record
	for _, status := range w.f.List(ListQuery{Filter: &logv1.Filter{Queue: "ops"}}).Timers {
		records = append(records, status.Record)
	}
	slices.SortFunc(records, func(a, b *Record) int { return int(a.Accepted) - int(b.Accepted) })
	return records
}

// expectNotices acks the pending notices, compares their kinds, and returns the payload of the last.
func (w *flight) expectNotices(step string, want ...string) (payload map[string]any) {
	w.t.Helper()
	var got []string
	for _, notice := range w.notices() {
		payload = nil
		if err := json.Unmarshal(notice.Payload, &payload); err != nil {
			w.t.Fatalf("%s: %v in %s", step, err, notice.Payload)
		}
		got = append(got, notice.Labels[0].Value)
		w.do(complete(notice.ID, notice.Revision, 0, w.epoch))
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s: the notices are %q, want %q", step, got, want)
	}
	return payload
}

func (w *flight) health() *logv1.Health {
	w.f.o.Now = func() int64 { return w.now }
	status, _ := w.f.Get("default", "a")
	return status.Record.Extra.GetHealth()
}

// expectRuns compares the history of "a", as "hours since start: outcome attempts note".
func (w *flight) expectRuns(start int64, want ...string) {
	w.t.Helper()
	outcomes := []string{"", "succeeded", "failed", "skipped", "expired", "cancelled", "sent"}
	reasons := []string{"", "overlap", "misfire", "merged", "late", "paused", "excepted"}
	var got []string
	for _, run := range w.health().GetRuns() {
		got = append(got, fmt.Sprintf("%d: %s %d %s",
			(run.DueMs-start)/hour, outcomes[run.Outcome], int64(run.Attempts)+run.Skipped, run.Note+reasons[run.SkipReason]))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the runs are\n%q, want\n%q", got, want)
	}
}

func TestFailuresAndASuccessRaiseOneNoticeEachAcrossFailovers(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now + hour
	w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}, reported(5, 0)))
	for i := range 4 {
		w.attempt("a", "!disk \"full\"\n")
		w.failOver()
		if got := w.health().FailuresInARow; got != int64(i+1) {
			t.Fatalf("%d failures in a row, want %d", got, i+1)
		}
	}
	if notice := w.notices()[0]; !strings.HasPrefix(notice.ID, "{a}/failing@") || notice.Extra.GetReporting() != nil {
		t.Errorf("the notice is %+v", notice)
	}
	if got := w.expectNotices("failing", "failing"); got["error"] != "disk \"full\"\n" || got["id"] != "a" {
		t.Errorf("the payload is %v", got)
	}
	w.attempt("a", "42 rows")
	w.attempt("a", "43 rows")
	w.expectNotices("recovered", "recovered")
	w.expectRuns(start, "0: succeeded 5 42 rows", "24: succeeded 1 43 rows")
	if h := w.health(); h.FailuresInARow != 0 || h.LastSuccessMs != w.now || h.Runs[1].DurationMs != 7 {
		t.Errorf("the health is %v", h)
	}
}

func TestATimerThatDiesRecoversByARedrive(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now
	redrive := func() { w.do(&Command{Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{}}}) }
	w.do(oneShot(start, reported(5, 0), withAttempts(1)))
	w.attempt("a", "!first")
	w.expectNotices("dead", "dead")
	redrive()
	w.attempt("a", "!second")
	w.expectNotices("dead again", "dead")
	redrive()
	w.attempt("a", "done")
	w.failOver()
	w.expectNotices("redriven", "recovered")
	w.expectRuns(start, "0: failed 1 first", "0: failed 1 second", "0: succeeded 1 done")
}

func TestADeadlineIsMissedOnceAndLeavesTheDeliveryValid(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now + hour
	w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start}, reported(0, hour)))
	w.now = start
	inFlight := w.fire("a")
	w.now += hour - 1
	w.watch("")
	w.expectNotices("in time")
	w.now++
	w.watch("")
	w.watch("")
	if got := w.expectNotices("too late", "missed"); got["reason"] != "a consumer has the run and has not answered yet" {
		t.Errorf("the payload is %v", got)
	}
	if w.fire("a") != nil {
		t.Error("the run was delivered again")
	}
	w.ack(inFlight)
	w.land(0)
	w.expectNotices("acked", "recovered")

	w.now = start + 3*day
	w.watch("no worker")
	w.failOver()
	w.watch("no worker")
	if got := w.expectNotices("no workers", "missed"); got["reason"] != "no worker" || got["due"] != stablejson.InstantText(start+day) {
		t.Errorf("the payload is %v", got)
	}
}

func TestWhatMissesADeadline(t *testing.T) {
	t.Parallel()
	pause := func(w *flight) { w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a"}}}) }
	resume := func(w *flight) { w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}}) }
	for name, c := range map[string]struct {
		// story begins at the first due time.
		story  func(w *flight)
		want   []string
		reason string
	}{
		"a success": {story: func(w *flight) { w.attempt("a", "") }},
		"a pause":   {story: pause},
		"a resume":  {story: func(w *flight) { pause(w); w.now += 5 * hour; resume(w); w.now -= hour + 1 }},
		"a dead run": {
			story: func(w *flight) { w.attempt("a", "!broken") },
			want:  []string{"failing", "dead", "missed"}, reason: "1 attempt has failed: broken",
		},
		"a skipped run": {
			story: func(w *flight) { w.now += hour / 2; w.runOnce() },
			want:  []string{"missed"}, reason: "nobody took the run in time, and it was skipped",
		},
		"a success after an outage": {
			story: func(w *flight) { run := w.fire("a"); w.now += 2 * hour; w.ack(run); w.land(0) },
			want:  []string{"missed", "recovered"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFlight(t, 0)
			start := w.now + hour
			w.do(declared(&logv1.Repeat{EveryMs: day, StartMs: start, MaxLateMs: 1000}, reported(0, hour), withAttempts(1)))
			w.now = start
			c.story(w)
			w.now += 2 * hour
			w.watch("")
			if got := w.expectNotices(name, c.want...); c.reason != "" && got["reason"] != c.reason {
				t.Errorf("the reason is %q, want %q", got["reason"], c.reason)
			}
		})
	}
}

func TestAHolidayMissesNothingAndShowsInTheHistory(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	h.from, h.to = start+day, start+3*day
	w.do(declared(daily(start), reported(5, hour)))
	w.attempt("a", "")
	w.now = start + day + 2*hour
	w.watch("no worker")
	w.expectRuns(start, "0: succeeded 1 ", "24: skipped 1 excepted")
	w.attempt("a", "")
	w.expectRuns(start, "0: succeeded 1 ", "72: succeeded 1 ", "24: skipped 2 excepted")

	h.from, h.to = start+4*day, start+5*day // declared when the timer was armed already
	w.now = start + 4*day + 2*hour
	w.watch("no worker")
	w.expectNotices("holidays")
	w.now += day
	w.watch("no worker")
	w.expectNotices("the day after", "missed")
}

// countedRules counts the calls of Count that are about more than one due time.
type countedRules struct {
	Rules
	counts int
}

func (c *countedRules) Count(r *logv1.Repeat, due, to int64) int64 {
	if to > due {
		c.counts++
	}
	return c.Rules.Count(r, due, to)
}

// Counting takes up to 2,000 steps of a rule under the table's lock. A list once did that for each of its timers.
func TestAListShowsAHolidayWithoutCountingItsRuns(t *testing.T) {
	t.Parallel()
	w, h := newHolidayFlight(t)
	start := w.now + hour
	h.from, h.to = start+day, start+3*day
	w.do(declared(daily(start), reported(5, 0)))
	w.attempt("a", "")
	w.now = start + 2*day
	w.expectRuns(start, "0: succeeded 1 ", "24: skipped 2 excepted")

	rules := &countedRules{Rules: h}
	w.f.o.Rules = rules
	runs := w.f.List(ListQuery{}).Timers[0].Record.Extra.Health.Runs
	if len(runs) != 2 || runs[1].Outcome != runSkipped || rules.counts != 0 {
		t.Errorf("the runs are %v, after %d counts", runs, rules.counts)
	}
}

func TestSkippedRunsHaveTheirReason(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now + hour
	hourly := func(keep uint32) *Command {
		return declared(&logv1.Repeat{EveryMs: hour, StartMs: start, MaxLateMs: 2 * hour}, reported(keep, 0))
	}
	w.do(hourly(10))
	w.now = start
	slow := w.fire("a")
	w.now += 2*hour + 1
	w.ack(slow)
	w.land(0)
	w.now = start + 8*hour + 1
	w.attempt("a", "")
	w.do(&Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "a"}}})
	w.now += 3 * hour
	w.do(&Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "a"}}})
	w.expectRuns(start, "0: succeeded 1 ", "1: skipped 2 overlap", "3: skipped 4 late", "7: skipped 1 merged",
		"8: succeeded 1 ", "9: skipped 2 paused")

	if got := w.do(hourly(2)); got.Detail != "keep_runs" {
		t.Errorf("the apply has changed %q", got.Detail)
	}
	w.do(cancel("a"))
	w.failOver()
	w.expectRuns(start, "9: skipped 2 paused", "11: cancelled 0 ")
}

func TestRunsThatOverlapCountForTheirRecurringTimer(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now + hour
	w.do(declared(&logv1.Repeat{EveryMs: hour, StartMs: start}, reported(5, 90*60_000), withOverlapAllow, withAttempts(2)))
	var runs []string
	for i := range int64(2) {
		w.now = start + i*hour
		w.runOnce()
		id, _ := childID("a", w.now)
		runs = append(runs, id)
		w.attempt(id, "!busy")
	}
	w.expectNotices("two runs fail", "failing")
	w.now = start + 90*60_000
	w.watch("")
	if got := w.expectNotices("the first is late", "missed"); got["id"] != "a" || got["reason"] != "2 attempts have failed: busy" {
		t.Errorf("the payload is %v", got)
	}
	w.attempt(runs[0], "!broken")
	w.attempt(runs[1], "fine")
	w.expectNotices("one dies, one succeeds", "dead", "recovered")
	w.expectRuns(start, "0: failed 2 broken", "1: succeeded 2 fine")
	want := int64(5*RunBytes + RunBytes) // the timer and a dead letter
	got := int64(0)
	for _, usage := range w.f.Usage("default").Namespaces {
		got += usage.AttributeBytes
	}
	if got != want {
		t.Errorf("the histories count %d bytes, want %d", got, want)
	}
}

func TestATimerThatExpiresIsMissed(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now
	revision := w.do(oneShot(start, reported(1, day), withExpiry(start+hour))).Revision
	w.now += hour
	w.do(&Command{Kind: &logv1.Command_Expire{Expire: &logv1.Expire{Id: "a", Revision: revision}}})
	w.expectNotices("expired", "missed")
	w.expectRuns(start, "0: expired 0 ")
}

func TestNoHealthIsKeptBelowItsLevel(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{Rules: grid{}})
	opening := begin(1, 1000)
	opening.Level = ReportingLevel - 1
	r.apply(opening)
	created := r.one(1, 1000, declared(&logv1.Repeat{EveryMs: hour}))
	ack := complete("a", created.Revision, 0, 1)
	ack.GetComplete().Note = "a note"
	r.one(1, created.Due, ack)
	status, _ := r.f.Get("default", "a")
	for _, written := range []*Command{ack, scheduleOf(&logv1.Schedule{Extra: status.Record.Extra})} {
		if field, _ := Above(opening.Level, written); field != "" || status.Fired != 1 {
			t.Errorf("%q is above the level after %d runs", field, status.Fired)
		}
	}
}

// Whatever happens to the log, the notices of a timer alternate between trouble and recovery, and the last is true.
func TestNoticesFollowTheHealthWhileEntriesAreLost(t *testing.T) {
	eachFlight(t, func(t *testing.T, w *flight) {
		w.do(declared(&logv1.Repeat{EveryMs: 5000}, reported(3, 4000), withAttempts(2)))
		w.f.o.Now = func() int64 { return w.now }
		open, seen := map[string]bool{}, map[string]bool{}
		for range 600 {
			w.now += w.Int64N(1500)
			for _, passed := range w.f.PassedDeadlines(1) {
				w.send(passed.Miss(""))
			}
			if r := w.fire("a"); r != nil && w.IntN(2) == 0 {
				w.ack(r)
			} else if r != nil {
				w.send(retry("a", r.Revision, r.Attempt, w.epoch))
			}
			if w.stir(); w.IntN(10) == 0 {
				w.failOver() // deliveries whose answers were lost come again
			}
			w.f.o.Now = func() int64 { return w.now }
			for _, notice := range w.notices() {
				switch kind := notice.Labels[0].Value; {
				case seen[notice.ID]:
				case open[kind] || kind == "recovered" && len(open) == 0:
					t.Fatalf("%s comes while %v are open", notice.ID, open)
				case kind == "recovered":
					clear(open)
				default:
					open[kind] = true
				}
				seen[notice.ID] = true
			}
			h := w.health()
			if open["failing"] != (h.GetFailuresInARow() > 0) || open["missed"] != (h.GetMissed() != nil) {
				t.Fatalf("%v are open, and the health is %v", open, h)
			}
		}
		if len(seen) < 10 {
			t.Errorf("only %d notices", len(seen))
		}
	})
}

// The ack of a run that was applied between the two refused the command that creates the next runs, so they came a commit late.
func TestTheResultOfARunDoesNotHoldUpTheNextRuns(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	start := w.now + hour
	w.do(declared(&logv1.Repeat{EveryMs: hour, StartMs: start}, withOverlapAllow))
	w.now = start
	w.runOnce()
	first, _ := childID("a", start)
	w.ack(w.fire(first))
	w.now += hour
	w.fire("a")
	w.land(0)
	if second, _ := childID("a", w.now); !w.has(second) {
		t.Error("the second run was not created")
	}
}
