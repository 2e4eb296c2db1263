// Command jepsen-lite starts a real cluster, breaks it while timers fall due, records what the clients saw, and judges
// it. It exits with 1 if a promise was broken, and prints the story of each timer that shows it.
// docs/internals/fault-testing.md describes the scenarios and the checks.
//
// The faults are in nemesis.go, the drills in life.go, their steps in operator.go, and the traps in traps.go. The files
// far*.go aim at timers on disk, power.go cuts the power, and baddays.go gives a tenant more timers than fit in memory.
// Package workload has the load, package judge checks what the clients saw, and package local runs the servers.
//
// Each call of the load has a goroutine, at most 4,096 at once.
package main

import (
	"cmp"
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
	flag.IntVar(&o.Shards, "shards", 0, "shards of the cluster (default 16, and 4 in bad-days)")
	flag.IntVar(&o.MemoryMiB, "memory", 0, "the `MiB` of each node in the scenarios memory (default 512) and bad-days (192)")
	flag.StringVar(&o.Days, "days", "", "the `names` of the days of bad-days, separated by commas (default all)")
	flag.IntVar(&o.Times, "times", 3, "how many times a node's memory the payloads of a bad day take")
	flag.IntVar(&o.Payload, "payload", 48<<10, "the `bytes` of each payload of a bad day")
	flag.StringVar(&o.ServerFlags, "server-flags", "", "further `flags` of carillon server, separated by spaces")
	flag.StringVar(&o.Out, "out", "", "where the logs and the history go (a temporary directory if empty, removed when green)")
	flag.StringVar(&o.Pages, "pages", "jepsen-lite/out", "the `directory` for the run's page, SCENARIO.html")
	flag.Uint64Var(&o.Seed, "seed", uint64(time.Now().UnixNano()), "seed of the run")
	flag.DurationVar(&o.Timeout, "timeout", 10*time.Minute, "gives up a run, or a day of bad-days, after this")
	flag.Parse()
	if o.Scenario == "bad-days" {
		o.Shards, o.MemoryMiB = cmp.Or(o.Shards, dayShards), cmp.Or(o.MemoryMiB, dayMemoryMiB)
	}
	o.Shards, o.MemoryMiB = cmp.Or(o.Shards, 16), cmp.Or(o.MemoryMiB, 512)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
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
