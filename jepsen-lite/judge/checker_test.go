package judge

import (
	"strings"
	"testing"
	"time"
)

const ms = int64(time.Millisecond)

// at builds an event of timer "t" from milliseconds.
func at(kind Kind, start, end int64, change func(*Event)) Event {
	e := Event{Kind: kind, ID: "t", Start: start * ms, End: end * ms, Outcome: OK}
	if change != nil {
		change(&e)
	}
	return e
}

func due(millis int64) func(*Event) { return func(e *Event) { e.Due = millis } }

func answer(text string) func(*Event) { return func(e *Event) { e.Answer = text } }

// delivered is a delivery of a timer that is due at `due`, dispatched at `out` and received a millisecond later.
func delivered(due, out int64, epoch uint64, change func(*Event)) Event {
	return at(Deliver, out+1, out+2, func(e *Event) {
		e.Due, e.HandedOut, e.Epoch, e.Revision, e.Attempt = due, out, epoch, 7, 1
		if change != nil {
			change(e)
		}
	})
}

// delayed is a schedule with a delay that was accepted for due.
func delayed(delay, due int64) Event {
	return at(Schedule, 0, 5, func(e *Event) { e.Delay, e.Due = delay, due })
}

// TestJudge shows that each promise is judged: a checker that never goes red proves nothing.
func TestJudge(t *testing.T) {
	t.Parallel()
	scheduled := at(Schedule, 0, 5, due(100))
	unknown := at(Schedule, 0, 5, func(e *Event) { e.Outcome = Unknown })
	runJudgeCases(t, map[string]judgeCase{
		"delivered once":         {[]Event{scheduled, delivered(100, 100, 1, nil)}, ""},
		"lost":                   {[]Event{scheduled}, "never delivered"},
		"unknown and never seen": {[]Event{unknown}, ""},
		"unknown and delivered":  {[]Event{unknown, delivered(100, 100, 1, nil)}, ""},
		"early by the leader":    {[]Event{scheduled, delivered(100, 99, 1, nil)}, "dispatched 1 ms before"},
		"early by our clock":     {[]Event{scheduled, delivered(100, 100, 1, func(e *Event) { e.Start = 98 * ms })}, "received 2 ms before"},
		"left unanswered":        {[]Event{scheduled, delivered(100, 100, 1, func(e *Event) { e.Silent = true })}, "until it was acked"},
		"nacked, never again":    {[]Event{scheduled, delivered(100, 100, 1, func(e *Event) { e.Nacked = true })}, "until it was acked"},
		"duplicate is allowed":   {[]Event{scheduled, delivered(100, 100, 1, nil), delivered(100, 300, 2, nil)}, ""},
		"fence stands still":     {[]Event{scheduled, delivered(100, 100, 1, nil), delivered(100, 300, 1, nil)}, "fence did not grow"},
		"a post tells no time": {
			events: []Event{
				scheduled,
				delivered(100, 300, 1, nil),
				delivered(100, 100, 1, func(e *Event) { e.Start, e.Attempt, e.Untimed = 400*ms, 2, true }),
			},
		},
		"a delay":                 {[]Event{delayed(1000, 1400), delivered(1400, 1400, 1, nil)}, ""},
		"a delay that is an hour": {[]Event{delayed(1000, 3_601_000), delivered(3_601_000, 3_601_000, 1, nil)}, "in 1000 ms is due at"},
		"a delay is short": {
			events: []Event{at(Schedule, 0, 5, func(e *Event) { e.Start, e.Delay, e.Due, e.SameClock = 1, 100, 100, true })},
			want:   "1ns too early",
		},
		"refused and delivered": {
			events: []Event{
				at(Schedule, 0, 5, func(e *Event) { e.Outcome, e.Due = Failed, 100 }),
				delivered(100, 100, 1, nil),
			},
			want: "refused",
		},
	})
}

func TestJudgeChanges(t *testing.T) {
	t.Parallel()
	scheduled := at(Schedule, 0, 5, due(100))
	runJudgeCases(t, map[string]judgeCase{
		"cancelled":             {[]Event{scheduled, at(Cancel, 20, 25, answer("cancelled"))}, ""},
		"cancelled, then fired": {[]Event{scheduled, at(Cancel, 20, 25, answer("cancelled")), delivered(100, 100, 1, nil)}, "after CANCELLED"},
		"cancelled while in flight": {
			events: []Event{scheduled, delivered(100, 100, 1, nil), at(Cancel, 120, 125, answer("cancelled"))},
			want:   "though it had been dispatched",
		},
		"cancelled in a back-off": {
			events: []Event{
				scheduled,
				delivered(100, 100, 1, func(e *Event) { e.Nacked = true }),
				at(Cancel, 120, 125, answer("cancelled")),
			},
			want: "",
		},
		"firing": {[]Event{scheduled, delivered(100, 100, 1, nil), at(Cancel, 101, 105, answer("firing"))}, ""},
		"firing, then fired again": {
			events: []Event{
				scheduled,
				delivered(100, 100, 1, nil),
				at(Cancel, 101, 105, answer("firing")),
				delivered(100, 300, 2, nil),
			},
			want: "after FIRING",
		},
		"fired": {[]Event{scheduled, delivered(100, 100, 1, nil), at(Cancel, 120, 125, answer("fired"))}, ""},
		"fired but nobody acked": {
			events: []Event{
				scheduled,
				delivered(100, 100, 1, func(e *Event) { e.Nacked = true }),
				at(Cancel, 120, 125, answer("fired")),
			},
			want: "nobody acked",
		},
		"cancel unknown, never fired": {[]Event{scheduled, at(Cancel, 20, 25, func(e *Event) { e.Outcome = Unknown })}, ""},
		"cancel refused, never fired": {[]Event{scheduled, at(Cancel, 20, 25, func(e *Event) { e.Outcome = Failed })}, "never delivered"},
		"accepted, then not found":    {[]Event{scheduled, at(Cancel, 20, 25, answer("not found"))}, "then not found"},
		"moved":                       {[]Event{scheduled, at(Reschedule, 20, 25, due(200)), delivered(200, 200, 1, nil)}, ""},
		"moved, fired at the old due": {[]Event{scheduled, at(Reschedule, 20, 25, due(200)), delivered(100, 100, 1, nil)}, "after it was moved"},
		"fired at a due nobody asked": {[]Event{scheduled, delivered(90, 100, 1, nil)}, "nobody asked"},
	})
}

func TestJudgeGets(t *testing.T) {
	t.Parallel()
	scheduled := at(Schedule, 0, 5, due(100))
	first, fired := delivered(100, 100, 1, nil), at(Get, 110, 111, answer("fired"))
	runJudgeCases(t, map[string]judgeCase{
		"found": {events: []Event{scheduled, at(Get, 10, 11, answer("pending")), delivered(100, 100, 1, nil)}},
		"not found": {
			events: []Event{scheduled, at(Get, 10, 11, answer("not found")), delivered(100, 100, 1, nil)},
			want:   "not found by a get",
		},
		"back from a cancel": {
			events: []Event{scheduled, at(Cancel, 10, 11, answer("cancelled")), at(Get, 20, 21, answer("pending"))},
			want:   "is pending after CANCELLED",
		},
		"fired, and a duplicate on its way": {
			events: []Event{scheduled, first, fired, delivered(100, 105, 2, func(e *Event) { e.Start = 120 * ms })},
		},
		"fired, and delivered again": {
			events: []Event{scheduled, first, fired, delivered(100, 300, 2, nil)},
			want:   "dispatched after a get showed it as fired",
		},
		"fired, and pending again": {
			events: []Event{scheduled, first, fired, at(Get, 120, 121, answer("pending"))},
			want:   "is pending after a get showed it as fired",
		},
	})
}

// judgeCase is a history and the verdict that it must get.
type judgeCase struct {
	events []Event
	want   string // part of the violation; empty means green
}

func runJudgeCases(t *testing.T, cases map[string]judgeCase) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			report := Judge(c.events)
			var text strings.Builder
			for _, v := range report.Violations {
				text.WriteString(v.String())
			}
			if c.want == "" && text.Len() > 0 {
				t.Errorf("got violations, want none:\n%s", text.String())
			}
			if !strings.Contains(text.String(), c.want) {
				t.Errorf("got %q, want a violation with %q", text.String(), c.want)
			}
		})
	}
}

func TestJudgeCounts(t *testing.T) {
	t.Parallel()
	report := Judge([]Event{
		at(Schedule, 0, 5, due(100)),
		delivered(100, 150, 1, func(e *Event) { e.Nacked = true }),
		delivered(100, 400, 1, func(e *Event) { e.Revision = 9 }),
		delivered(100, 500, 2, func(e *Event) { e.Revision = 9 }),
		{Kind: Fault, Answer: "kill n1"},
	})
	if report.Scheduled != 1 || report.Deliveries != 3 || report.Nacks != 1 || report.Duplicates != 1 {
		t.Errorf("got %+v, want 1 scheduled, 3 deliveries, 1 nack, 1 duplicate", report)
	}
	if want := 51 * time.Millisecond; report.Worst != want || report.WorstID != "t" {
		t.Errorf("worst lateness is %v of %q, want %v of \"t\"", report.Worst, report.WorstID, want)
	}
}
