package raftfsm

import (
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// poisoned returns a replica that leads epoch 2 at 10,000, after a leader whose clock was an hour ahead.
func poisoned(t *testing.T) *replica {
	const hour = 3_600_000
	r := newReplica(t, Options{Rules: grid{}})
	r.apply(begin(1, 1000))
	r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{
		schedule("near", 9_000), schedule("far", 100_000), schedule("moved", 100_000), schedule("broken", 2000),
		scheduleOf(&logv1.Schedule{
			Id:    "each",
			DueMs: 9_000,
			Queue: "q",
			Extra: &logv1.Extra{
				Repeat: &logv1.Repeat{
					Misfire: misfireOne,
					Overlap: overlapSkip,
					EveryMs: 5000,
					TickMs:  9_000,
					StartMs: 9_000,
				},
			},
		}),
	}})
	r.apply(&logv1.Entry{Epoch: 1, ClockMs: hour, Commands: []*Command{schedule("x", hour)}})
	entry, _ := r.prepared(2, 9_500)
	entry.Begin = &logv1.Begin{Node: "n2"}
	r.apply(entry)
	r.f.Lead(2)
	return r
}

// A leader whose clock was an hour ahead for three seconds made everything that came later an hour late: delays and the like counted from
// the highest clock in the log.
func TestDelaysCountFromTheLeadersClock(t *testing.T) {
	t.Parallel()
	r := poisoned(t)
	const now = 10_000
	delay := func(c *logv1.Schedule) *Command { c.Queue = "q"; return scheduleOf(c) }
	broken := retry("broken", 2, 0, 2)
	for _, c := range []struct {
		name string
		cmd  *Command
		want int64
	}{
		{"a delay", delay(&logv1.Schedule{Id: "in", DelayMs: 1000, IsDelay: true}), now + 1001},
		{
			name: "a period",
			cmd: delay(&logv1.Schedule{
				Id:    "every",
				First: true,
				Extra: &logv1.Extra{Repeat: &logv1.Repeat{Misfire: misfireOne, Overlap: overlapSkip, EveryMs: 2000}},
			}),
			want: now + 2001,
		},
		{
			name: "a period with a start",
			cmd: delay(&logv1.Schedule{
				Id:    "grid",
				First: true,
				Extra: &logv1.Extra{
					Repeat: &logv1.Repeat{Misfire: misfireOne, Overlap: overlapSkip, EveryMs: 2000, StartMs: 1500},
				},
			}),
			want: 11_500,
		},
		{
			name: "a reschedule by a delay",
			cmd: &Command{
				Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "moved", DelayMs: 7000, IsDelay: true}},
			},
			want: now + 7001,
		},
		{"the next due time of a repeat", complete("each", 2, 0, 2), 14_000},
	} {
		if got := r.one(2, now, c.cmd); got.Code != OK || got.Due != c.want {
			t.Errorf("%s: %+v, want due at %d", c.name, got, c.want)
		}
	}
	if got := r.one(2, now, broken); got.Code != OK || got.Due < now+900 || got.Due > now+1100 {
		t.Errorf("a back-off of 1 s: %+v, now is %d", got, now)
	}
}

// After the leader with the wrong clock a cancel knows what that one may have dispatched, which is all that was due by its clock; after the
// next leader it is what was due by a right one. It was all that was due within the hour, for ever.
func TestFiringAfterAWrongClock(t *testing.T) {
	t.Parallel()
	r := poisoned(t)
	if got := r.one(2, 10_000, cancel("far")); got.Answer != AnswerFiring {
		t.Errorf("a timer that the leader before may have dispatched: answer %d", got.Answer)
	}
	entry, _ := r.prepared(3, 11_000)
	entry.Begin = &logv1.Begin{Node: "n3"}
	r.apply(entry)
	r.f.Lead(3)
	if got := r.one(3, 11_000, cancel("near")); got.Answer != AnswerFiring {
		t.Errorf("a timer that was due under the leader before: answer %d", got.Answer)
	}
	if got := r.one(3, 11_000, cancel("moved")); got.Answer != AnswerCancelled {
		t.Errorf("a timer that nobody can have dispatched: answer %d", got.Answer)
	}
}

// The clock of a new leader may be a little behind that of the one before: the clock of the log stands still, delays are exact.
func TestClockStandsStill(t *testing.T) {
	t.Parallel()
	r := leading(t)
	c := scheduleOf(&logv1.Schedule{Id: "a", Queue: "q", DelayMs: 100, IsDelay: true})
	for _, now := range []struct{ now, clock int64 }{{5000, 5000}, {4000, 5000}, {3999, 3999}, {4200, 4200}} {
		clock, _ := r.f.Prepare(1, now.now, []*Command{c})
		if clock != now.clock || c.GetSchedule().DueMs != now.now+101 {
			t.Errorf("at %d: the entry's clock is %d, want %d; 100 ms later is %d", now.now, clock, now.clock, c.GetSchedule().DueMs)
		}
		c.GetSchedule().DelayMs, c.GetSchedule().IsDelay = 100, true
	}
}

// From feature level 1 on the clock of the log comes back from where a wrong one has brought it. Until then what is
// made due at once was due in an hour, a pause that freezes kept no time, and nothing that was remembered was ever
// forgotten.
func TestTheLogsClockComesBack(t *testing.T) {
	t.Parallel()
	r := poisoned(t)
	withID := schedule("asked", 3_600_500)
	withID.GetSchedule().RequestId = []byte("once")
	before := r.one(2, 10_000, withID)
	r.apply(&logv1.Entry{Epoch: 2, ClockMs: 3_600_000, Commands: []*Command{cancel("x")}})
	r.apply(&logv1.Entry{Epoch: 2, ClockMs: 10_000, Level: 1})
	r.same(r.restored())

	now := &Command{Kind: &logv1.Command_Reschedule{Reschedule: &logv1.Reschedule{Id: "far", Now: true}}}
	if got := r.one(2, 10_000, now); got.Code != OK || got.Due != 10_000 {
		t.Errorf("fire now: %+v", got)
	}
	freeze := &Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "moved", Freeze: true}}}
	resume := &Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "moved"}}}
	if got := r.one(2, 20_000, freeze); got.Code != OK {
		t.Errorf("freeze: %+v", got)
	}
	if got := r.one(2, 30_000, resume); got.Code != OK || got.Due != 110_000 {
		t.Errorf("resume after ten seconds, 80 before it was due: %+v", got)
	}
	if got := r.one(2, 30_000, withID); got.Revision != before.Revision {
		t.Errorf("a write that comes again: %+v, want %+v", got, before)
	}
	if s, ok := r.f.Get("default", "x"); !ok || s.FinishedAt != 10_000 {
		t.Errorf("finished by the wrong clock: %v, at %d", ok, s.FinishedAt)
	}
	r.apply(&logv1.Entry{Epoch: 2, ClockMs: 10_001 + DefaultRetentionMillis})
	if st := r.f.Stats(); st.Finished != 0 || st.Requests != 0 || st.Clock != 10_001+DefaultRetentionMillis {
		t.Errorf("after the retention there are %d finished timers and %d writes, the clock is %d", st.Finished, st.Requests, st.Clock)
	}
}

// A recurring timer that was paused goes on at its due time though the clock of the log is far ahead.
func TestResumeUnderAWrongClock(t *testing.T) {
	t.Parallel()
	r := poisoned(t)
	pause := &Command{Kind: &logv1.Command_Pause{Pause: &logv1.Pause{Id: "each"}}}
	resume := &Command{Kind: &logv1.Command_Resume{Resume: &logv1.Resume{Id: "each"}}}
	if got := r.one(2, 8000, pause); got.Code != OK {
		t.Errorf("pause: %+v", got)
	}
	if got := r.one(2, 8500, resume); got.Code != OK || got.Due != 9_000 {
		t.Errorf("resume: %+v", got)
	}
}
