package main

import (
	"context"
	"errors"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/workload"
)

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
