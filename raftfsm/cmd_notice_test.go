package raftfsm

import (
	"slices"
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func TestANoticeTakesThePlaceOfTheLastOfItsKind(t *testing.T) {
	t.Parallel()
	w := newFlight(t, 0)
	w.do(declared(&logv1.Repeat{EveryMs: hour}, reported(0, 0), withAttempts(1)))
	for range 3 {
		w.attempt("a", "!no")
		w.attempt("a", "!no")
		w.attempt("a", "")
	}
	refused := w.notices()[2]
	nack := retry(refused.ID, refused.Revision, 0, w.epoch)
	nack.GetRetry().Dead = true
	w.do(nack)
	w.attempt("a", "!no")
	w.attempt("a", "")
	if got := w.expectNotices("flapping", "failing", "dead", "recovered"); got["replaces"] != refused.ID {
		t.Errorf("the payload is %v, want it to replace %s", got, refused.ID)
	}
	if got := w.f.Stats().Dead; got != 7 {
		t.Errorf("%d dead letters, want those of the 7 runs and none of a notice", got)
	}
}

// A handler that puts a notice off schedules a timer with the notice's ID. The next notice once cancelled that timer.
func TestANoticeLeavesAClientsTimerAlone(t *testing.T) {
	t.Parallel()
	for _, dies := range []bool{false, true} {
		w := newFlight(t, 0)
		w.do(declared(&logv1.Repeat{EveryMs: hour}, reported(0, 0)))
		w.attempt("a", "!no")
		id := w.notices()[0].ID
		w.expectNotices("failing", "failing")
		w.do(oneShot(w.now, withAttempts(1), func(m *logv1.Schedule) { m.Id = id }))
		if dies {
			w.attempt(id, "!no")
		}
		before := w.f.Stats()
		w.attempt("a", "")
		w.attempt("a", "!again")
		if got := w.expectNotices("failing again", "recovered", "failing"); got["replaces"] != nil {
			t.Errorf("the notice replaces %v", got["replaces"])
		}
		if after := w.f.Stats(); after.Pending != before.Pending || after.Dead != before.Dead {
			t.Errorf("the shard has %+v, and had %+v", after, before)
		}
	}
}

// A full namespace can still replace and touch its timers. Each of them once began with no notice to withdraw, so the
// notices grew without bound, and past the quota.
func TestNoticesStayBoundedWhileATimerIsReplaced(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]func(*logv1.Schedule){
		"replace":         func(m *logv1.Schedule) { m.IfExists = ifExistsReplace },
		"touch in flight": func(m *logv1.Schedule) { m.Touch, m.IsDelay = &logv1.Touch{}, true },
	} {
		w := newFlight(t, 0)
		for range 5 {
			w.do(oneShot(w.now, reported(0, 0), again))
			w.attempt("a", "!no")
			w.now += hour
			w.fire("a")
		}
		w.failOver()
		if got := w.expectNotices(name, "failing"); got["failures_in_a_row"] != 1.0 || got["replaces"] == nil {
			t.Errorf("%s: the payload is %v", name, got)
		}
	}
}

func TestIDsOfNoticesStayOnTheShard(t *testing.T) {
	t.Parallel()
	for id, want := range map[string]bool{
		"nightly": true, "{order-42}/expire": true, "a}b": false, "{}": false,
		strings.Repeat("x", MaxNotifyingIDBytes): true, strings.Repeat("x", MaxNotifyingIDBytes+1): false,
	} {
		if got := CanNotify(&logv1.Schedule{Id: id}); got != want {
			t.Errorf("%q can notify: %v, want %v", id, got, want)
		}
		if notice, ok := noticeID(id, NoticeRecovered, 99_999_999_999_999); want && (!ok || hashTag(notice) != hashTag(id)) {
			t.Errorf("%q has the notice %q", id, notice)
		}
	}
}

// After an outage of the receiver, "recovered" arrived before the "failing" that it ended.
func TestANoticeDoesNotOvertakeAnEarlierOne(t *testing.T) {
	t.Parallel()
	for name, webhook := range map[string]string{"queue": "", "webhook": "https://example.com/pager"} {
		t.Run(name, func(t *testing.T) {
			w := newFlight(t, 0)
			w.do(declared(&logv1.Repeat{EveryMs: day}, reported(0, 0), func(m *logv1.Schedule) {
				if webhook != "" {
					m.Extra.Reporting.Notify = &logv1.NoticeTarget{Queue: "\x00https://example.com:443", Webhook: webhook}
				}
			}))
			w.attempt("a", "!broken")
			w.attempt("a", "")
			notices := ids(w.f.List(ListQuery{Prefix: "{a}/"}))
			failing, recovered := notices[0], notices[1]
			if webhook == "" {
				w.attempt(failing, "!the pager is down")
			}
			w.failOver()
			if w.dispatch(w.epoch, recovered) {
				t.Fatal("recovered is dispatched first")
			}
			if status, _ := w.f.Get("default", recovered); !strings.Contains(status.Waits, failing) {
				t.Errorf("it waits because %q", status.Waits)
			}
			w.feed.take()
			w.attempt(failing, "")
			if !slices.ContainsFunc(w.feed.take(), func(op Op) bool { return op.Kind == Arm && op.Slot == w.slot(recovered) }) {
				t.Error("it is not armed when its turn has come")
			}
			w.attempt(recovered, "")
		})
	}
}
