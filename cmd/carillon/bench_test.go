package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/bench"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

func TestBenchFlags(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ args, errs string }{
		{"bench", "missing subcommand: expected schedule, cancel, fire, failover or mixed"},
		{"bench what", `invalid subcommand "what": expected schedule`},
		{"bench schedule --callers 0", `invalid --callers "0": expected 1 to 10,000`},
		{"bench schedule --batch 1001", `invalid --batch "1001": expected 1 to 1,000`},
		{"bench schedule --payload -1", `invalid --payload "-1"`},
		{"bench fire --payload 65537", `invalid --payload "65537": expected 0 to 65,536`},
		{
			"bench schedule --callers x",
			`invalid --callers "x": expected a whole number (the number of concurrent callers`,
		},
		{
			"bench schedule --duration 5x",
			`invalid --duration "5x": expected a duration such as 180s, 1500ms, 30m, 1h30m, 2d`,
		},
		{"bench schedule --rate fast", `invalid --rate "fast": expected a number (`},
		{"bench schedule --count 10000001", `invalid --count "10000001": expected 0 to 10,000,000`},
		{"bench schedule --duration 2h", `invalid --duration "2h"`},
		{"bench schedule --rate NaN", `invalid --rate "NaN"`},
		{"bench schedule --in 1s", `invalid --in "1s": expected 1m to`},
		{"bench schedule extra", `unexpected argument "extra"`},
		{"bench cancel --count 0", `invalid --count "0"`},
		{"bench fire --rate 0", `invalid --rate "0"`},
		{"bench fire --rate 100000 --duration 30m", "at most 10,000,000 timers within --duration"},
		{"bench schedule --in 5000d", `invalid --in "5000d": expected 1m to 3650d`},
		{"bench fire --burst 5 --drain 5", "--burst and --drain cannot be used together"},
		{"bench fire --burst 5 --rate 10", "--burst and --rate cannot be used together"},
		{"bench fire --drain 5 --ahead 1m", "--drain and --ahead cannot be used together"},
		{"bench fire --drain 0", `invalid --drain "0": expected 1 to 10,000,000`},
		{"bench fire --burst 0", `invalid --burst "0": expected 1 to 10,000,000`},
		{"bench fire --drain -5", `invalid --drain "-5"`},
		{"bench fire --concurrency 0", `invalid --concurrency "0"`},
		{"bench failover --ahead 1ms", `invalid --ahead "1ms"`},
		{"bench failover --wait 0s", `invalid --wait "0s"`},
		{"bench mixed --batch 2", `invalid --batch "2"`},
	} {
		if r := carillon(t, "", strings.Fields(test.args)...); r.code != exit.Usage ||
			!strings.Contains(r.errs, test.errs) {
			t.Errorf("carillon %s: want exit code 2 and %q: %v", test.args, test.errs, r)
		}
	}
}

// Each load against a real node, small: nothing fails, nothing is left.
func TestBenchLoads(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	for _, test := range []struct {
		args     string
		measures []string
	}{
		{"schedule --callers 4 --count 60", []string{"schedule"}},
		{"schedule --callers 2 --batch 50 --count 120 --rate 2000", []string{"schedule"}},
		{"cancel --callers 4 --count 50", []string{"cancel"}},
		{"cancel --callers 2 --batch 40 --count 100", []string{"cancel"}},
		{"fire --rate 300 --duration 200ms --ahead 1500ms", []string{"schedule", "lateness"}},
		{"fire --burst 200 --ahead 300ms", []string{"schedule", "burst"}},
		{"fire --drain 300 --concurrency 20", []string{"schedule", "drain", "drain with acks"}},
		{"failover --rate 300 --duration 200ms --ahead 1500ms", []string{"schedule", "lateness"}},
		{
			"mixed --rate 400 --duration 1500ms --ahead 150ms --wait 5s",
			[]string{"schedule", "reschedule", "cancel", "get", "lateness"},
		},
	} {
		r := carillon(t, "", append(append([]string{"bench"}, strings.Fields(test.args)...), "-o", "json")...)
		var report bench.Report
		if err := json.Unmarshal([]byte(r.out), &report); r.code != exit.OK || err != nil {
			t.Errorf("bench %s: %v: %v", test.args, err, r)
			continue
		}
		var names []string
		for _, m := range report.Measures {
			names = append(names, m.Name)
			if m.Count == 0 || m.Rate <= 0 || m.Errors > 0 {
				t.Errorf("bench %s: %+v", test.args, m)
			}
		}
		if !slices.Equal(names, test.measures) {
			t.Errorf("bench %s: measures %v, want %v", test.args, names, test.measures)
		}
	}
	if r := carillon(t, "", "list", "-o", "json"); r.out != "[]\n" {
		t.Errorf("timers are left: %v", r)
	}
	r := carillon(t, "", "bench", "schedule", "--count", "30", "--batch", "10", "--callers", "1", "--keep")
	if r.code != exit.OK || !strings.Contains(r.out, "30 timers, whose IDs start with bench-") {
		t.Errorf("--keep: %v", r)
	}
}

// interruptWhen runs a command line, and interrupts it once the number of timers says so.
func interruptWhen(t *testing.T, args string, now func(count int64) bool) (code int, out, errs string) {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Addrs: []string{os.Getenv("CARILLON_ADDR")}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer interrupt()
	watcher.Go(func() {
		defer interrupt()
		poll := time.NewTicker(time.Millisecond)
		defer poll.Stop()
		for range poll.C {
			if count, err := c.Count(ctx, client.CountQuery{}); err != nil || now(count) {
				return
			}
		}
	})
	var stdout, stderr bytes.Buffer
	code = run(ctx, strings.Fields(args), strings.NewReader(""), &stdout, &stderr)
	return code, stdout.String(), stderr.String()
}

// An interrupted run says what it has measured and takes its timers away.
func TestBenchInterrupted(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	for args, pending := range map[string]int64{
		"bench fire --rate 100 --duration 1m --ahead 500ms":    20,
		"bench schedule --callers 200 --count 0 --duration 1m": 2000, // many calls are under way when it ends
	} {
		code, out, errs := interruptWhen(t, args, func(count int64) bool { return count >= pending })
		if code != exit.Failed || !strings.Contains(out, "interrupted") ||
			strings.Contains(out, "first error") ||
			!strings.Contains(errs, "interrupted") {
			t.Errorf("carillon %s: exit code %d\n%s%s", args, code, out, errs)
		}
	}
	if r := carillon(t, "", "list", "-o", "json"); r.out != "[]\n" {
		t.Errorf("timers are left: %v", r)
	}
}

// An interrupt while a bench cleaned up made its result one of an interrupted run, with exit code 1. It is cleaned up
// to the end.
func TestBenchInterruptedAfterwards(t *testing.T) {
	if ranInChild(t) {
		return
	}
	startNode(t)
	most := int64(0)
	cleansUp := func(count int64) bool {
		most = max(most, count)
		return count < most
	}
	code, out, errs := interruptWhen(t, "bench schedule --count 20000 --batch 500 --callers 4 --duration 1m", cleansUp)
	if code != exit.OK || strings.Contains(out, "interrupted") || strings.Contains(out, "kept") {
		t.Errorf("exit code %d\n%s%s", code, out, errs)
	}
}

// A run that began no timer ends at once: its clean-up once cancelled IDs that never were for 30 seconds, as fast as it
// could, and then failed to count what was left.
func TestBenchNothingBegun(t *testing.T) {
	if ranInChild(t) {
		return
	}
	n := startNode(t)
	for _, args := range []string{"schedule", "fire", "mixed"} {
		r := carillon(t, "", "bench", args, "--duration", "1ns")
		if r.code != exit.OK || strings.Contains(r.out, "first error") {
			t.Errorf("bench %s: %v", args, r)
		}
	}
	response, err := http.Get("http://" + n.Addrs().HTTP + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	calls := regexp.MustCompile(`carillon_grpc_calls_total\{code="OK",method="\S*/CancelBatch"\} (\S+)`).FindSubmatch(metrics)
	if err != nil || calls == nil || len(calls[1]) > 1 {
		t.Errorf("want fewer than 10 calls that cancel, got %q, %v", calls, err)
	}
}
