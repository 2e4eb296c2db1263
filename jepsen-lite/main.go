// Command jepsen-lite starts a real cluster, breaks it while timers fall due, records what the clients saw, and judges
// it. It exits with 1 if a promise was broken, and prints the story of each timer that shows it.
// docs/internals/fault-testing.md describes the scenarios and the checks.
//
// The faults are in nemesis.go, the drills in life.go, their steps in operator.go, and the traps in traps.go. The files
// far*.go aim at timers on disk, and power.go cuts the power.
// Package workload has the load, package judge checks what the clients saw, and package local runs the servers.
//
// Each call of the load has a goroutine, at most 4,096 at once.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	var o Options
	flag.StringVar(&o.Binary, "binary", "bin/carillon", "the `carillon` to run")
	flag.StringVar(&o.Older, "older", "bin/carillon-first", "the `carillon` of an earlier feature level, for the scenario old-binary")
	flag.StringVar(&o.Previous, "previous", "bin/carillon-previous", "the `carillon` of the last release, for the scenario upgrade")
	flag.BoolVar(&o.Mix, "mix", true, "touches, keys, applies, calendars and bulk jobs beside the workload")
	flag.StringVar(&o.Scenario, "scenario", "kills", "one of those in docs/internals/fault-testing.md: "+scenarios())
	flag.IntVar(&o.Rounds, "rounds", 3, "how often a drill is done")
	flag.IntVar(&o.Kills, "kills", 20, "how often a leader is hit")
	flag.IntVar(&o.Rate, "rate", 200, "timers a second")
	flag.IntVar(&o.Shards, "shards", 16, "shards of the cluster")
	flag.IntVar(&o.MemoryMiB, "memory", 512, "the `MiB` of each node in the scenario memory")
	flag.StringVar(&o.Out, "out", "", "where the logs and the history go (a temporary directory if empty, removed when green)")
	flag.StringVar(&o.Pages, "pages", "jepsen-lite/out", "the `directory` for the run's page, SCENARIO.html")
	flag.Uint64Var(&o.Seed, "seed", uint64(time.Now().UnixNano()), "seed of the run")
	flag.DurationVar(&o.Timeout, "timeout", 10*time.Minute, "gives up after this")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	o.Random = rand.New(rand.NewPCG(o.Seed, 1))
	green, err := Run(ctx, o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "jepsen-lite:", err)
		os.Exit(1)
	}
	if !green {
		os.Exit(1)
	}
}
