// The race detector has nothing to find here: the run has one goroutine, and the servers are other processes.
//go:build !race

package model

import (
	"flag"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var (
	binaryFlag   = flag.String("binary", "", "the carillon to test; default: one built from this tree")
	seedFlag     = flag.Uint64("seed", 1, "the first seed; 0 takes a random one")
	stepsFlag    = flag.Int("steps", 180, "the steps of each run")
	featuresFlag = flag.String("features", "", "the features, separated by commas; default: all, or with -for what each seed chooses")
	splitsFlag   = flag.Bool("splits-redeliver", false, "let a split forget deliveries in flight, for servers below feature level 4")
	forFlag      = flag.Duration("for", 0, "go on with the next seeds for so long; default: one run")
)

// The cluster does what the model says, whichever features and events meet.
func TestClusterAgainstModel(t *testing.T) {
	config := Config{Binary: binary(t), Seed: *seedFlag, Steps: *stepsFlag, SplitsRedeliver: *splitsFlag}
	if config.Seed == 0 {
		config.Seed = 1 + rand.Uint64N(1_000_000)
	}
	switch {
	case *featuresFlag != "":
		config.Features = strings.Split(*featuresFlag, ",")
	case *forFlag == 0:
		config.Features = Features
	}
	for end := time.Now().Add(*forFlag); ; config.Seed++ {
		runSeed(t, config)
		if time.Now().After(end) {
			return
		}
	}
}

// runSeed keeps the directory of a run that has failed.
func runSeed(t *testing.T, config Config) {
	dir, err := os.MkdirTemp("", "carillon-model-")
	if err != nil {
		t.Fatal(err)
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
	if out, err := exec.Command("go", "build", "-o", path, "../../cmd/carillon").CombinedOutput(); err != nil {
		t.Fatalf("build carillon: %v\n%s", err, out)
	}
	return path
}
