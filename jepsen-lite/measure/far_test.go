package measure

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

func TestParseFar(t *testing.T) {
	t.Parallel()
	o, err := parseFar([]string{"-timers", "500,20k,100M"})
	if err != nil || !slices.Equal(o.checkpoints, []int64{500, 20_000, 100_000_000}) {
		t.Fatalf("got %+v, %v", o, err)
	}
	for _, args := range []string{
		"-timers 10M,1M", "-timers 1M,1M", "-timers 5", "-timers M", "-timers 1G",
		"-shape big", "-due soon", "-nodes 2", "-port 0", "-duration 0s", "-fill-limit 0s", "-only churn,speed",
		"-backlog 5", "-backlog 1M,2M", "-backlog-memory 0",
	} {
		fields := strings.Fields(args)
		if _, err := parseFar(fields); err == nil || !strings.HasPrefix(err.Error(), "invalid "+fields[0]) {
			t.Errorf("%s: got %v", args, err)
		}
	}
}

// A later run computes the same timers, and checks those of the cluster against them.
func TestFarTimers(t *testing.T) {
	t.Parallel()
	const count = 3000
	setup, began := farSetup{Shape: shapeRealistic, Due: dueSpread}, time.Unix(1_800_000_000, 0)
	timers, later := newFarTimers(setup, began), newFarTimers(setup, began)
	middle := began.Add(farRange / 2)
	seen, dueByMiddle := map[string]bool{}, 0.0
	for i := range int64(count) {
		timer := timers.timer(i)
		if len(timer.ID) != 36 || seen[timer.ID] || timer.ID != later.timer(i).ID {
			t.Fatalf("timer %d has the ID %q", i, timer.ID)
		}
		seen[timer.ID] = true
		if len(timer.Payload) != jsonBytes || !json.Valid(timer.Payload) {
			t.Fatalf("timer %d has the payload %q", i, timer.Payload)
		}
		if err := later.verify(i, timer); err != nil {
			t.Fatal(err)
		}
		if timer.Due.Before(middle) {
			dueByMiddle++
		}
	}
	if want := timers.dueBy(middle, count); dueByMiddle < 0.9*want || dueByMiddle > 1.1*want {
		t.Errorf("%v timers are due in the first half, want about %v", dueByMiddle, want)
	}
	moved, changed := timers.timer(0), timers.timer(0)
	moved.Due = moved.Due.Add(time.Millisecond)
	changed.Payload = changed.Payload[1:]
	if timers.verify(0, moved) == nil || timers.verify(0, changed) == nil {
		t.Error("another due time or payload is no error")
	}
}

func TestProgress(t *testing.T) {
	t.Parallel()
	dir, setup := t.TempDir(), farSetup{Shape: shapeSmall, Nodes: 1}
	first, err := readProgress(dir, setup)
	if err != nil {
		t.Fatal(err)
	}
	first.Filled, first.Sent = 5, 7
	if err := first.save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := readProgress(dir, setup)
	if err != nil || got.Filled != 5 || got.Sent != 7 || !got.Began.Equal(first.Began) {
		t.Errorf("got %+v, %v, want %+v", got, err, first)
	}
	setup.Nodes = 3
	if _, err := readProgress(dir, setup); err == nil {
		t.Error("another number of nodes is no error")
	}
}

func TestRateOfLast(t *testing.T) {
	t.Parallel()
	marks := []fillMark{
		{at: time.Unix(0, 0), count: 1000},
		{at: time.Unix(1, 0), count: 1100},
		{at: time.Unix(3, 0), count: 1200},
		{at: time.Unix(5, 0), count: 1220},
	}
	for timers, want := range map[int64]float64{20: 10, 100: 30, 220: 44, 1000: 44} {
		if got := rateOfLast(marks, timers); got != want {
			t.Errorf("the last %d: got %v, want %v", timers, got, want)
		}
	}
}

// A read that is too slow is a result, not a failure of the run.
func TestTimeRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		read := func(ctx context.Context) error { return local.Pause(ctx, 3*time.Second) }
		if got, err := timeRead(t.Context(), time.Minute, read); got != 3000 || err != nil {
			t.Errorf("got %v, %v, want 3000 ms", got, err)
		}
		if _, err := timeRead(t.Context(), time.Second, read); !errors.Is(err, errNotInTime) {
			t.Errorf("beyond the limit: got %v", err)
		}
		wrong := errors.New("wrong count")
		if _, err := timeRead(t.Context(), time.Second, func(context.Context) error { return wrong }); !errors.Is(err, wrong) {
			t.Errorf("got %v, want %v", err, wrong)
		}
	})
}

// Snapshots share their files with the store.
func TestDiskUseCountsLinksOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, make([]byte, 1<<20), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(file, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if got, err := diskUse(dir); err != nil || got >= 2<<20 {
		t.Errorf("got %d, %v, want less than twice the file's 1 MiB", got, err)
	}
}

func TestMetricsGrowth(t *testing.T) {
	t.Parallel()
	before := parseMetrics("# HELP a_total is 5\na_total{shard=\"0\"} 1\na_total{shard=\"1\"} 2\nb 1e+06\n")
	after := parseMetrics("a_total{shard=\"0\"} 2\na_total{shard=\"1\"} 5\nb 1.5e+06\n")
	for series, want := range map[string]float64{"a_total": 4, `a_total{shard="1"}`: 3, "b": 500_000} {
		if got := leastGrowth([]metrics{before}, []metrics{after}, series); got != want {
			t.Errorf("%s: got %v, want %v", series, got, want)
		}
	}
	if got := leastGrowth([]metrics{before, before}, []metrics{after, before}, "b"); got != 0 {
		t.Errorf("with a node on which nothing has changed: got %v, want 0", got)
	}
}

func TestFarTable(t *testing.T) {
	t.Parallel()
	empty, full := &column{}, &column{Title: "1,000", Notes: []string{"a note."}}
	empty.add(Row{What: "p50 / p99", Values: []float64{1, 2}}, Row{What: "on disk", Values: []float64{0}})
	full.add(Row{What: "p50 / p99", Aim: "1.5x", Values: []float64{1, 3}}, Row{What: "on disk", Values: []float64{900}})
	want := `2 CPUs.

| T18 | aim | empty | 1,000 | ratio |
|---|---|---:|---:|---:|
| p50 / p99 | 1.5x | 1 / 2 | 1 / 3 | 1 / 1.50 |
| on disk |  | 0 | 900 |  |

At 1,000: a note.
`
	if got := farTable("2 CPUs", empty, []*column{full}); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
