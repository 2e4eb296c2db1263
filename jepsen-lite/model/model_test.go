// The race detector has nothing to find here: runs share nothing, and the servers are other processes.
//go:build !race

package model

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	binaryFlag   = flag.String("binary", "", "the carillon to test; default: one built from this tree")
	seedFlag     = flag.Uint64("seed", 1, "the first seed; 0 takes a random one")
	stepsFlag    = flag.Int("steps", 180, "the steps of each run, with -features or -for")
	featuresFlag = flag.String("features", "", "the features, separated by commas; default: all, or with -for what each seed chooses")
	splitsFlag   = flag.Bool("splits-redeliver", false, "let a split forget deliveries in flight, for servers below feature level 4")
	forFlag      = flag.Duration("for", 0, "go on with the next seeds for so long; default: one seed")
)

// shortRuns share the events between them, and each has all other features. An event mostly waits for nodes to start or
// to elect, so three clusters side by side take far less time than one that goes through all events.
var shortRuns = [][]string{
	{"stop", "kill", "restart", "snapshot"},
	{"split", "import"},
	{"restore", "merge"},
}

// The cluster does what the model says, whichever features and events meet.
func TestClusterAgainstModel(t *testing.T) {
	config := Config{Binary: binary(t), Seed: *seedFlag, Steps: *stepsFlag, SplitsRedeliver: *splitsFlag}
	if config.Seed == 0 {
		config.Seed = 1 + rand.Uint64N(1_000_000)
	}
	if *featuresFlag == "" && *forFlag == 0 {
		runShort(t, config)
		return
	}
	if *featuresFlag != "" {
		config.Features = strings.Split(*featuresFlag, ",")
	}
	for end := time.Now().Add(*forFlag); ; config.Seed++ {
		runSeed(t, config)
		if time.Now().After(end) {
			return
		}
	}
}

// runShort makes the short runs at once. Each takes as many steps as let its events happen once, and some after that.
func runShort(t *testing.T, config Config) {
	withoutEvents := slices.DeleteFunc(slices.Clone(Features), func(feature string) bool {
		return slices.ContainsFunc(events, func(s step) bool { return s.feature == feature })
	})
	var runs sync.WaitGroup
	for i, own := range shortRuns {
		c := config
		c.Seed += uint64(i)
		c.Steps = (len(own)+1)*stepsPerEvent - 1
		c.Features = slices.Concat(withoutEvents, own)
		runs.Go(func() { runSeed(t, c) })
	}
	runs.Wait()
}

func TestShortRunsHaveAllEvents(t *testing.T) {
	for _, event := range events {
		if !slices.Contains(slices.Concat(shortRuns...), event.feature) {
			t.Errorf("no short run has the event %s", event.feature)
		}
	}
}

// runSeed keeps the directory of a run that has failed.
func runSeed(t *testing.T, config Config) {
	dir, err := os.MkdirTemp("", "carillon-model-")
	if err != nil {
		t.Error(err)
		return
	}
	config.Dir = dir
	if err := Run(t.Context(), config); err != nil {
		t.Errorf("\n%v\nthe nodes' logs are in %s", err, dir)
		return
	}
	t.Logf("seed %d: no difference in %d steps", config.Seed, config.Steps)
	if err := os.RemoveAll(dir); err != nil {
		t.Error(err)
	}
}

func binary(t *testing.T) string {
	if *binaryFlag != "" {
		return *binaryFlag
	}
	path := filepath.Join(t.TempDir(), "carillon")
	// These are the settings of "make build", whose packages are in the cache.
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", path, "../../cmd/carillon")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	if err != nil {
		t.Fatalf("build carillon: %v\n%s", err, out)
	}
	return path
}
