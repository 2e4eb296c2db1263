package model

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
)

var (
	seedFlag     = flag.Uint64("seed", 1, "the first seed; 0 takes a random one")
	stepsFlag    = flag.Int("steps", (len(events)+1)*stepsPerEvent-1, "the steps of each run; the default lets each event happen once")
	featuresFlag = flag.String("features", "", "the features, separated by commas; default: all, or with -for what each seed chooses")
	forFlag      = flag.Duration("for", 0, "go on with the next seeds for so long; default: one seed")
	outFlag      = flag.String("out", "../out", "the directory that keeps the log and the steps of a run that has failed")
)

// stuckAfter is the real time after which a run counts as stuck. Simulated time stands still while a goroutine waits for
// a mutex or spins, so no time-out in the bubble would end it.
const stuckAfter = 10 * time.Minute

// The cluster does what the model says, whichever features and events meet. Without flags, one run has all of them.
func TestClusterAgainstModel(t *testing.T) {
	config := Config{Seed: *seedFlag, Steps: *stepsFlag}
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
		passed := t.Run(fmt.Sprint("seed-", config.Seed), func(t *testing.T) { runSeed(t, config) })
		if !passed || !time.Now().Before(end) {
			return
		}
	}
}

// runSeed writes the nodes' log to a file as it comes, so that it also outlasts a panic. It removes the file if all is well.
func runSeed(t *testing.T, config Config) {
	if err := os.MkdirAll(*outFlag, 0o755); err != nil {
		t.Fatal(err)
	}
	log, err := os.CreateTemp(*outFlag, fmt.Sprintf("model-%d-*.log", config.Seed))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	config.Log = log
	watchdog := time.AfterFunc(stuckAfter, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("seed %d is stuck; the nodes' log is %s", config.Seed, log.Name()))
	})
	defer watchdog.Stop()
	defer bubble.ForgiveRaftLeak()
	synctest.Test(t, func(t *testing.T) {
		if err := Run(t.Context(), config); err != nil {
			fmt.Fprintln(log, err)
			t.Fatalf("\n%v\nthe nodes' log and the steps are in %s", err, log.Name())
		}
	})
	if err := os.Remove(log.Name()); err != nil {
		t.Error(err)
	}
}
