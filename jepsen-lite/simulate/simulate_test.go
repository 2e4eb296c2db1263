package simulate

import (
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
)

var (
	seedFlag   = flag.Uint64("seed", 1, "the first seed; 0 takes a random one")
	seedsFlag  = flag.Int("seeds", defaultSeeds, "how many seeds to run, unless -for is given")
	forFlag    = flag.Duration("for", 0, "go on with the next seeds for so long")
	repeatFlag = flag.Bool("repeat", false, "run the first seed again and again")
	onlyFlag   = flag.String("only", "", "use only these faults and commands, separated by commas")
	keepOnFlag = flag.Bool("keep-going", false, "go on after a failure")
	outFlag    = flag.String("out", "../out/simulate", "the directory for the files of failed runs")
)

const (
	// childVariable makes the test binary simulate one seed. It holds a task as JSON.
	childVariable = "CARILLON_SIMULATE"
	// childTimeout is far beyond what a seed takes on a busy machine. A seed that reaches it has stopped simulated time.
	childTimeout = 4 * time.Minute
	// coverageSeeds is from how many seeds on each rare path must have been reached.
	coverageSeeds = 500
	// unfinished begins the name of a run's directory until the run has failed, so that an interrupted one looks different.
	unfinished = "unfinished-"
	// progressEvery is after how many runs a line shows that the command is alive.
	progressEvery = 50
	// shownViolations is how many violations of a run are printed.
	shownViolations = 3
)

// task is one run. Each has a process of its own, so that a panic or a hang in a node is a failure like any other.
type task struct {
	Seed          uint64
	Only          []string
	IgnoreFlushes bool
	Dir           string
}

// outcome is what a run tells its parent.
type outcome struct {
	Violations []string
	Reached    map[string]int
	Simulated  time.Duration
}

// Whatever a seed does to a cluster, the promises hold.
func TestSimulation(t *testing.T) {
	if encoded := os.Getenv(childVariable); encoded != "" {
		go endWithParent()
		defer bubble.ForgiveRaftLeak()
		synctest.Test(t, func(t *testing.T) { simulateTask(t, encoded) })
		return
	}
	t.Parallel()
	c := &campaign{first: cmp.Or(*seedFlag, 1+rand.Uint64N(1e9)), began: time.Now(), reached: map[string]int{}}
	if *onlyFlag != "" {
		c.only = strings.FieldsFunc(*onlyFlag, func(r rune) bool { return r == ',' || r == ' ' })
	}
	if _, err := drawPlan(c.first, c.only); err != nil {
		t.Fatal(err)
	}
	t.Logf("the first seed is %d", c.first)
	var lanes sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		lanes.Go(func() {
			for seed, ok := c.next(t); ok; seed, ok = c.next(t) {
				c.runSeed(t, seed)
			}
		})
	}
	lanes.Wait()
	c.summarize(t)
}

// A simulation that passes on disks which ignore flushes would prove nothing.
func TestALyingDiskFailsTheRun(t *testing.T) {
	t.Parallel()
	o, _ := task{Seed: 1, Only: []string{"power-all"}, IgnoreFlushes: true, Dir: t.TempDir()}.run()
	if o.Simulated == 0 || len(o.Violations) == 0 {
		t.Errorf("got %+v, want a finished run with violations", o)
	}
}

func TestASeedRepeatsItsPlan(t *testing.T) {
	t.Parallel()
	used := map[string]bool{}
	for seed := range uint64(300) {
		first, err := drawPlan(seed, nil)
		second, _ := drawPlan(seed, nil)
		if err != nil || first.String() != second.String() {
			t.Fatalf("got %v and then %v, with the error %v", first, second, err)
		}
		for _, name := range allNames() {
			used[name] = used[name] || first.has(name)
		}
	}
	for name, ok := range used {
		if !ok {
			t.Errorf("no plan has %s", name)
		}
	}
}

func TestOnlyCanAskForCalmRuns(t *testing.T) {
	t.Parallel()
	if p, err := drawPlan(1, []string{"calm", "isolate"}); err != nil || !p.calm || !p.has("isolate") {
		t.Errorf("got %v and the error %v, want a calm plan that isolates", p, err)
	}
	for _, names := range [][]string{{"calm"}, {"calm", "clock"}, {"calm", "kill", "stop"}} {
		if _, err := drawPlan(1, names); err == nil {
			t.Errorf("%q is accepted", names)
		}
	}
}

// campaign is the runs of one command.
type campaign struct {
	first uint64
	only  []string
	began time.Time

	mu sync.Mutex
	// What follows is guarded by mu.
	started, failed int
	simulated, cpu  time.Duration
	reached         map[string]int // in how many runs
}

func (c *campaign) next(t *testing.T) (seed uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	over := c.started >= *seedsFlag
	if *forFlag > 0 {
		over = time.Since(c.began) > *forFlag
	}
	if over || t.Failed() && !*keepOnFlag {
		return 0, false
	}
	if c.started++; c.started%progressEvery == 0 {
		t.Logf("run %d begins", c.started)
	}
	if *repeatFlag {
		return c.first, true
	}
	return c.first + uint64(c.started-1), true
}

// runSeed keeps the files of a run that has failed.
func (c *campaign) runSeed(t *testing.T, seed uint64) {
	out, err := filepath.Abs(*outFlag)
	err = errors.Join(err, os.MkdirAll(out, 0o755))
	dir, errDir := os.MkdirTemp(out, fmt.Sprintf("%sseed-%d-", unfinished, seed))
	if err := errors.Join(err, errDir); err != nil {
		t.Error(err)
		return
	}
	o, cpu := task{Seed: seed, Only: c.only, Dir: dir}.run()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.simulated += o.Simulated
	c.cpu += cpu
	for path, times := range o.Reached {
		c.reached[path] += min(1, times)
	}
	if len(o.Violations) == 0 {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
		return
	}
	c.failed++
	kept := filepath.Join(out, strings.TrimPrefix(filepath.Base(dir), unfinished))
	if err := os.Rename(dir, kept); err != nil {
		t.Error(err)
	}
	again := fmt.Sprintf("-seed %d -repeat", seed)
	if len(c.only) > 0 {
		again += " -only " + strings.Join(c.only, ",")
	}
	plan, _ := drawPlan(seed, c.only) // the names have been checked
	t.Errorf("\nFAILED %v\n%s\nThe story is in %s: violations.txt (%d), history.txt and nodes.log.\nRepeat it with: make simulate SIMFLAGS='%s'\n",
		plan, strings.Join(o.Violations[:min(len(o.Violations), shownViolations)], ""), kept, len(o.Violations), again)
}

func (c *campaign) summarize(t *testing.T) {
	var table strings.Builder
	for _, path := range RarePaths() {
		fmt.Fprintf(&table, "%7d  %s\n", c.reached[path], path)
		if c.reached[path] == 0 && c.started >= coverageSeeds && c.only == nil && !*repeatFlag {
			t.Errorf("in none of %d runs %s", c.started, path)
		}
	}
	t.Logf("%d runs, %d failed; %v of simulated time in %v of CPU time\n   runs  in which\n%s",
		c.started, c.failed, c.simulated.Round(time.Second), c.cpu.Round(time.Second), &table)
}

// run starts the process of a task, and waits for its outcome.
func (k task) run() (o outcome, cpu time.Duration) {
	encoded, _ := json.Marshal(k) // of texts and numbers
	child := exec.Command(os.Args[0], "-test.run=^TestSimulation$", "-test.timeout="+childTimeout.String())
	// With one processor no time is spent on waking threads.
	child.Env = append(os.Environ(), childVariable+"="+string(encoded), "GOMAXPROCS=1", "GOGC=400", "TZ=UTC")
	_, _ = child.StdinPipe() // without it the child ends at once, which is a failure
	output, failure := child.CombinedOutput()
	raw, err := os.ReadFile(filepath.Join(k.Dir, "outcome.json"))
	if err == nil {
		err = json.Unmarshal(raw, &o)
	}
	if failure = cmp.Or(failure, err); failure != nil {
		lines := strings.SplitAfter(string(output), "\n")
		o.Violations = append(o.Violations,
			fmt.Sprintf("the run has crashed, see crash.txt: %v\n%s", failure, strings.Join(lines[:min(len(lines), 20)], "")))
		_ = os.WriteFile(filepath.Join(k.Dir, "crash.txt"), output, 0o644) // its beginning is printed in any case
	}
	if child.ProcessState != nil {
		cpu = child.ProcessState.UserTime() + child.ProcessState.SystemTime()
	}
	return o, cpu
}

// endWithParent ends the process of a task when its input does. The parent keeps that open for as long as it lives.
func endWithParent() {
	_, _ = io.Copy(io.Discard, os.Stdin) // an error is an end too
	os.Exit(1)
}

// simulateTask is the process of a task.
func simulateTask(t *testing.T, encoded string) {
	var k task
	if err := json.Unmarshal([]byte(encoded), &k); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(k.Dir, "nodes.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	result, err := Run(t.Context(), Options{Seed: k.Seed, Only: k.Only, IgnoreFlushes: k.IgnoreFlushes, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	o := outcome{Reached: result.Reached, Simulated: result.Simulated}
	for _, v := range result.Violations {
		o.Violations = append(o.Violations, v.String())
	}
	raw, _ := json.Marshal(o) // of texts and numbers
	files := map[string]string{
		"outcome.json":   string(raw),
		"violations.txt": strings.Join(o.Violations, "\n"),
		"history.txt":    historyText(result.History),
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(k.Dir, name), []byte(content), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// historyText has a line for each event, in the order of time.
func historyText(events []judge.Event) string {
	slices.SortStableFunc(events, func(a, b judge.Event) int { return cmp.Compare(a.Start, b.Start) })
	var text strings.Builder
	for _, e := range events {
		fmt.Fprintf(&text, "%-16s %v\n", cmp.Or(e.ID, "===="), e)
	}
	return text.String()
}
