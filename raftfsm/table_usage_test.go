package raftfsm

import (
	"strings"
	"testing"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

// Only payloads counted for --max-bytes, so 8 KB of headers were free. What is admitted must be what is counted
// afterwards, and the reported bytes must stay those of the payloads.
func TestAttributesCountForTheQuota(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 200)
	cases := map[string]func(*logv1.Schedule){
		"header": func(m *logv1.Schedule) { m.Headers = []*Pair{{Key: "k", Value: long}} },
		"label":  func(m *logv1.Schedule) { m.Labels = []*Pair{{Key: "k", Value: long}} },
		"key":    func(m *logv1.Schedule) { m.Extra = &logv1.Extra{Key: long} },
		"webhook": func(m *logv1.Schedule) {
			m.Queue, m.Extra = "\x00http://host", &logv1.Extra{Webhook: "http://host/" + long}
		},
		"exceptions": func(m *logv1.Schedule) {
			rule := &logv1.Repeat{Misfire: misfireOne, Overlap: overlapSkip, EveryMs: 5000, Except: long}
			m.Extra = &logv1.Extra{Repeat: rule}
		},
	}
	for name, add := range cases {
		r := newReplica(t, Options{Rules: grid{}})
		r.apply(beginAtNewestLevel(1, 1000))
		timer := &logv1.Schedule{Namespace: "default", Id: "a", DueMs: 5000, Queue: "q", Payload: []byte("12345")}
		add(timer)
		admitted := QuotaBytes(timer)
		if got := r.one(1, 1000, scheduleOf(timer)); got.Code != OK {
			t.Fatalf("%s: %+v", name, got)
		}
		for _, f := range []*FSM{r.f, r.restored().f} {
			used := f.Usage("default").Namespaces[0]
			if admitted < 205 || used.Bytes != 5 || used.Bytes+used.AttributeBytes != admitted {
				t.Errorf("%s: %d bytes were admitted, and the usage is %v", name, admitted, used)
			}
			if got := f.UsageOf("default", "a").Bytes; got != admitted {
				t.Errorf("%s: %d bytes were admitted, and the timer counts %d", name, admitted, got)
			}
		}
		r.one(1, 1000, cancel("a"))
		if left := r.f.Usage("default").Namespaces; len(left) != 0 {
			t.Errorf("%s: %v is left", name, left)
		}
	}
}

// The test clock would wait for a run whose payload fits the quota while its headers do not, and that never comes.
func TestScanTestClockCountsHeadersForTheQuota(t *testing.T) {
	t.Parallel()
	r := newReplica(t, Options{Rules: grid{}})
	r.apply(begin(1, 1000))
	timer := withHeader("a", 5000)
	timer.Extra = &logv1.Extra{
		Repeat: &logv1.Repeat{Misfire: misfireOne, Overlap: overlapAllow, EveryMs: 5000, TickMs: 5000, StartMs: 5000},
	}
	r.apply(&logv1.Entry{Epoch: 1, ClockMs: 1000, Commands: []*Command{scheduleOf(timer)}})
	// The clock is set late, because the check after each entry expects timers to be armed by the real one.
	r.f.o.TestClock = func(string) int64 { return 1000 }
	for left, want := range map[int64]int64{QuotaBytes(timer): timer.DueMs, QuotaBytes(timer) - 1: maxDueMillis} {
		var scan TestClockScan
		r.f.ScanTestClock("default", func(string) int64 { return 0 }, Usage{Timers: 1, Bytes: left}, &scan)
		if scan.Due != want {
			t.Errorf("with %d bytes left it is due at %d, want %d", left, scan.Due, want)
		}
	}
}
