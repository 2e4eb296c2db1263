package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/workload"
)

// This file runs the loads of package workload that judge themselves.

// startMix returns what ends the stories of the mix, and gives their violations.
func (r *run) startMix(ctx context.Context) (end func() []judge.Violation, err error) {
	c, err := client.Dial(ctx, client.Config{Addrs: r.cluster.Addrs(), Namespace: "mix", CallTimeout: workload.MixPatience})
	if err != nil {
		return nil, err
	}
	mix := &workload.Mix{Client: c, Seed: r.Seed, Touches: 12, Keys: 3, Applies: 1, BulkTimers: 2000, Concurrency: 64, Log: r.log}
	endStories, err := mix.Start(ctx)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return func() []judge.Violation {
		violations := endStories()
		if err := c.Close(); err != nil {
			violations = append(violations, judge.Violation{Promise: "worker", Text: err.Error()})
		}
		return violations
	}, nil
}

// guards is the run of the scenario guards.
func (r *run) guards(ctx context.Context) (green bool, err error) {
	loading, stop := context.WithCancel(ctx)
	hit := make(chan error, 1)
	go func() { // received below
		defer stop()
		hit <- r.nemesis.HitLeaders(ctx, []fault{kill}, r.Kills)
	}()
	guards := &workload.Guards{Clients: r.workload.Clients, Seed: r.Seed, Timers: 24, Callers: 4, Rest: 20 * time.Millisecond}
	changes, violations := guards.Run(loading)
	r.log("%d changes of %d timers, %d violations", len(changes), guards.Timers, len(violations))
	text, err := json.Marshal(changes)
	err = errors.Join(<-hit, err, os.WriteFile(filepath.Join(r.Out, "changes.json"), text, 0o644))
	return r.conclude(judge.Report{Scheduled: len(changes), Violations: violations}) && err == nil, err
}

// notices is the run of the scenario notices.
func (r *run) notices(ctx context.Context) (green bool) {
	killLeader := func(node, timer string) (restart func(context.Context) error) {
		leader := r.nemesis.node(node)
		r.nemesis.note(judge.Event{Kind: judge.Strike, Worker: node}, "kill -9 %s, which leads the shard of %s", node, timer)
		leader.Kill()
		return func(ctx context.Context) error { return r.nemesis.restart(ctx, leader) }
	}
	notices := &workload.Notices{Client: r.workload.Clients[0], Rounds: r.Rounds, Schedules: 12, Kill: killLeader, Log: r.log}
	return r.conclude(judge.Report{Violations: notices.Run(ctx)})
}
