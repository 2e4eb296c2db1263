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
var pairTargets = map[setup]string{
	plain:     "T1a,T3,T9,T19a,T5,T7,T8,T12",
	realistic: "T19a,T5,T7,T8",
	slowDisk:  "T19a,T4,T5,T7,T8",
}

// pairs puts each load on two clusters at the same time, one of each binary, again and again: what the machine does hits both. The median
// of the ratios counts.
func (o *Options) pairs(ctx context.Context, stages []stage) error {
	all := [2]column{{Title: "-binary"}, {Title: "-against"}}
	for round := range 2 * o.rounds {
		o.log("round %d of %d", round+1, 2*o.rounds)
		for _, stage := range stages {
			if err := o.pair(ctx, stage, round%2, &all); err != nil {
				return err
			}
		}
	}
	fmt.Printf("\n%s", ratios(&all, o.rounds))
	for _, c := range all {
		for _, note := range c.Notes {
			fmt.Printf("\n%s: %s\n", c.Title, note)
		}
	}
	return o.save(map[string]any{"machine": machine(), "binary": all[0], "against": all[1]})
}

// pair is a stage of a round, with fresh clusters: which node leads what matters. First is which of them is started first, as is its load:
// who comes first at each instant has an advantage of some percent.
func (o *Options) pair(ctx context.Context, stage stage, first int, all *[2]column) error {
	var drivers [2]*driver
	order := []int{first, 1 - first}
	for _, i := range order {
		dir, err := o.stageDir()
		if err != nil {
			return err
		}
		s := o.rival(i, stage)
		defer s.Stop()
		if drivers[i], err = o.start(ctx, s, stage, dir); err != nil {
			return err
		}
	}
	for _, step := range stage.steps {
		o.log("%s", step.id)
		var both sync.WaitGroup
		var failed [2]error
		for _, i := range order {
			both.Go(func() {
				var r *result
				if r, failed[i] = drivers[i].attempt(ctx, step); r != nil {
					all[i].addResult(r)
				}
			})
		}
		both.Wait()
		if err := errors.Join(failed[:]...); err != nil {
			return fmt.Errorf("%s: %w", step.id, err)
		}
	}
	return nil
}

// addResult adds the rows of a step even if they are doubted, and says so: two clusters on one machine may not hold a rate.
func (c *column) addResult(r *result) {
	c.add(r.Rows...)
	c.Notes = append(c.Notes, r.Notes...)
	for _, failure := range r.Failures {
		c.Notes = append(c.Notes, fmt.Sprintf("%s went wrong: %s.", r.Step, failure))
	}
}

// rival is the cluster of -binary for 0, and that of -against for 1.
func (o *Options) rival(i int, stage stage) System {
	config := o.config(stage)
	if i == 0 {
		return o.carillon().New(config)
	}
	if config.firstPort != 0 {
		config.firstPort += carillonPorts
	}
	return &carillon{binary: o.against, shards: config.shards, config: config}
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
