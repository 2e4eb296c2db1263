package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/judge"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// This file has what all scenarios do about far timers, and what the drills far-* have in common.

const (
	// horizon is the shortest that a server takes. A timer that is due later may go to the disk.
	horizon    = 2 * time.Second
	scrubEvery = 5 * time.Second
	// stockSize is how many timers the drills far-* keep on disk throughout.
	stockSize = 20_000
	year      = 365 * 24 * time.Hour
)

// stepLine is in the line with which a node logs a step.
func stepLine(step string) string { return " step=" + step }

// isFarDrill reports whether the scenario aims at far timers.
func (r *run) isFarDrill() bool { return strings.HasPrefix(r.Scenario, "far-") }

// farTimers returns the settings of the nodes. They differ, so that the nodes' own comparison of their replicas shows a
// state that depends on where a timer lies. The drills far-* and power* may hit any node, so there each moves all that it
// can to its disk. In bad-days the nodes have the defaults, but one moves even the healthy tenant's far timers to its disk.
func (r *run) farTimers() []local.FarTimers {
	if r.Scenario == "bad-days" {
		usual := local.FarTimers{Memory: fmt.Sprint(min(128, r.MemoryMiB/8), "MiB"), Horizon: time.Hour, ScrubEvery: 24 * time.Hour}
		eager := usual
		eager.Memory = "0"
		return []local.FarTimers{usual, eager}
	}
	budgets := []string{"0", "16KiB", "off"}
	switch {
	case r.isFarDrill() || r.isPowerDrill():
		budgets = []string{"0"}
	case r.Scenario == "memory":
		budgets = []string{"off"} // or the flood would go to disk, and never fill the memory
	}
	var settings []local.FarTimers
	for _, budget := range budgets {
		settings = append(settings, local.FarTimers{Memory: budget, Horizon: horizon, ScrubEvery: scrubEvery})
	}
	return settings
}

// awaitFarMoves returns when timers have gone to a disk and back, or with an error if ctx ends before.
func awaitFarMoves(ctx context.Context, binary string, nodes []*local.Node) error {
	var use local.FarMoves
	for local.KnowsFarTimers(binary) && use.Err() != nil {
		if local.Pause(ctx, 500*time.Millisecond) != nil {
			return use.Err()
		}
		for _, p := range nodes {
			reading, cancel := context.WithTimeout(ctx, time.Second)
			metrics, _ := p.Metrics(reading) // the node may be down or frozen
			cancel()
			use.Note(metrics)
		}
	}
	return nil
}

// judgeReplicas fails a run in which a replica had to be healed although the scenario has not damaged it.
func (r *run) judgeReplicas(report *judge.Report) {
	unexpected := []*regexp.Regexp{local.Diverged}
	if r.Scenario != "far-damage" {
		unexpected = append(unexpected, local.Damaged)
	}
	if err := r.cluster.FindLogged(unexpected...); err != nil {
		report.Violations = append(report.Violations, judge.Violation{Promise: "replicas are equal", Text: err.Error()})
	}
}

// stock is timers that are due in years, so that they lie on disk. They are cancelled one by one from the last.
type stock struct {
	// left are pending. One goroutine at a time uses it.
	left int
}

func stockID(i int) string { return fmt.Sprintf("stock/%07d", i) }

// withStock runs a round of a drill while a client reads and cancels timers of the stock, and checks all of them afterwards.
func withStock(d drill) drill {
	return func(o *operator) {
		if o.round == 0 {
			o.takeStock()
		}
		o.awaitOnDisk()
		o.aside(o.cluster, func(cl *client.Client) error {
			over, used := make(chan struct{}), make(chan error, 1)
			random := rand.New(rand.NewPCG(o.Seed, uint64(200+o.round)))
			ctx, giveUp := context.WithCancel(o.ctx)
			defer giveUp()
			go func() { used <- o.stock.use(ctx, cl, random, over) }() // received below
			d(o)
			close(over)
			if o.err != nil { // nodes may be down, so that a cancel gets no answer
				giveUp()
			}
			return errors.Join(o.err, <-used)
		})
		o.awaitOnDisk()
		o.aside(o.cluster, func(cl *client.Client) error { return o.stock.check(o.ctx, cl) })
	}
}

func (o *operator) takeStock() {
	timers := make([]client.Timer, stockSize)
	for i := range timers {
		id := stockID(i)
		timers[i] = client.Timer{ID: id, After: year + o.nemesis.upTo(year), Queue: "nobody", Payload: []byte(id)}
	}
	o.scheduleAside(timers)
	o.stock.left = stockSize
}

// scheduleAside schedules timers in the namespace that the workload does not use.
func (o *operator) scheduleAside(timers []client.Timer) {
	o.aside(o.cluster, func(cl *client.Client) error {
		_, err := cl.ScheduleBatch(o.ctx, timers)
		return err
	})
}

// awaitOnDisk waits until each node has nearly as many timers on disk as the stock has.
func (o *operator) awaitOnDisk() { o.awaitFar(o.stock.left * 9 / 10) }

func (o *operator) awaitFar(least int) {
	for _, p := range o.cluster.Nodes {
		o.until(fmt.Sprintf("%s has %d timers on disk", p.Name, least), func(client.ClusterStatus) bool {
			metrics, err := p.Metrics(o.ctx)
			return err == nil && metrics.Sum("carillon_cold_timers") >= float64(least)
		})
	}
}

// use reads and cancels timers until over is closed. A call may fail, but it must not give a wrong answer.
func (s *stock) use(ctx context.Context, cl *client.Client, random *rand.Rand, over <-chan struct{}) error {
	for {
		select {
		case <-over:
			return nil
		case <-time.After(20 * time.Millisecond):
		}
		if err := s.cancelLast(ctx, cl); err != nil {
			return err
		}
		pending, cancelled := stockID(random.IntN(s.left)), stockID(s.left+random.IntN(stockSize-s.left))
		status, err := cl.Get(ctx, pending)
		if errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("%s is pending, but: %w", pending, err)
		}
		if err == nil && (status.State != client.Pending || string(status.Payload) != pending) {
			return fmt.Errorf("%s is pending, but a get shows it %v with the payload %q", pending, status.State, status.Payload)
		}
		status, err = cl.Get(ctx, cancelled)
		if err == nil && status.State != client.Cancelled {
			return fmt.Errorf("%s was cancelled, but a get shows it %v", cancelled, status.State)
		}
	}
}

// cancelLast tries until it has an answer, so that the stock knows which timers are left.
func (s *stock) cancelLast(ctx context.Context, cl *client.Client) error {
	id := stockID(s.left - 1)
	for {
		_, err := cl.Cancel(ctx, id)
		if err == nil {
			s.left--
			return nil
		}
		if errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("%s is pending, but: %w", id, err)
		}
		if local.Pause(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("the cancel of %s has got no answer: %w", id, err)
		}
	}
}

// check fails unless the cluster lists exactly the timers that are left.
func (s *stock) check(ctx context.Context, cl *client.Client) error {
	listed := 0
	for t, err := range cl.List(ctx, client.ListQuery{Prefix: "stock/", Limit: 1000}) {
		if err != nil {
			return err
		}
		if t.ID != stockID(listed) {
			return fmt.Errorf("the list has %s in place of %s; %d timers are left", t.ID, stockID(listed), s.left)
		}
		listed++
	}
	if listed != s.left {
		return fmt.Errorf("the list has %d timers of the stock, but %d are left", listed, s.left)
	}
	return nil
}
