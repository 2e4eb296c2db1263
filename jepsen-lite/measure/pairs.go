package measure

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
)

// pairTargets are what two binaries are compared by, if -only does not say.
const pairTargets = "T1,T3,T9,T5,T7,T8,T12"

// pairs puts each load on two clusters at the same time, one of each binary, again and again: what the machine does hits both. The median
// of the ratios counts.
func (o *Options) pairs(ctx context.Context) error {
	if o.only == "" {
		o.only = pairTargets
	}
	o.sizes = []int{o.mainShards}
	var steps []step
	for _, stage := range stages {
		steps = append(steps, o.chosen(stage)...)
	}
	var all [2]column
	for round := range 2 * o.rounds {
		o.log("round %d of %d", round+1, 2*o.rounds)
		if err := o.pair(ctx, steps, round%2, &all); err != nil {
			return err
		}
	}
	fmt.Printf("\n%s", ratios(&all, o.rounds))
	return o.save(map[string]any{"machine": machine(), "binary": all[0], "against": all[1]})
}

// pair is a round, with fresh clusters: which node leads what matters. First is which of them is started first, as is its load: who comes
// first at each instant has an advantage of some percent.
func (o *Options) pair(ctx context.Context, steps []step, first int, all *[2]column) error {
	var drivers [2]*driver
	order := []int{first, 1 - first}
	for _, i := range order {
		s := o.rival(i)
		defer s.Stop()
		var err error
		if drivers[i], err = o.start(ctx, s, &all[i]); err != nil {
			return err
		}
	}
	for _, step := range steps {
		o.log("%s", step.targets)
		var both sync.WaitGroup
		var failed [2]error
		for _, i := range order {
			both.Go(func() {
				var rows []Row
				rows, failed[i] = step.run(drivers[i], ctx)
				all[i].add(rows...)
			})
		}
		both.Wait()
		if err := errors.Join(failed[:]...); err != nil {
			return fmt.Errorf("%s: %w", step.targets, err)
		}
	}
	return nil
}

// rival is the cluster of -binary for 0, and that of -against for 1.
func (o *Options) rival(i int) System {
	config := o.config(o.setup, o.mainShards)
	if i == 0 {
		return o.carillon().New(config)
	}
	if config.firstPort != 0 {
		config.firstPort += carillonPorts
	}
	return &carillon{binary: o.against, shards: config.Shards, config: config, flags: strings.Fields(o.carillonFlags)}
}

// ratios is the table of both columns, whose rows have the values of one round after the other. A ratio is the mean of those of two rounds,
// one in each order.
func ratios(all *[2]column, rounds int) string {
	var b strings.Builder
	b.WriteString("| | | -binary | -against | ratio | lowest and highest |\n|---|---|---:|---:|---:|---:|\n")
	for _, r := range all[0].Rows {
		mine, theirs := r.Values, all[1].find(r).Values
		width := len(mine) / (2 * rounds)
		var medians [3][]float64
		var ranges []string
		for i := range width {
			var a, b, quotients []float64
			for k := i; k < len(mine); k += 2 * width {
				next := k + width
				a, b = append(a, mine[k], mine[next]), append(b, theirs[k], theirs[next])
				quotients = append(quotients, math.Sqrt(mine[k]/theirs[k]*mine[next]/theirs[next]))
			}
			for j, values := range [][]float64{a, b, quotients} {
				medians[j] = append(medians[j], median(values))
			}
			ranges = append(ranges, fmt.Sprintf("%.2f to %.2f", slices.Min(quotients), slices.Max(quotients)))
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", r.Target, r.What, numbers(medians[0]), numbers(medians[1]), numbers(medians[2]),
			strings.Join(ranges, " / "))
	}
	return b.String()
}

func median(values []float64) float64 {
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}
