package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// This file runs T18: it measures an empty cluster, and then another one at each checkpoint of a fill with far timers.

const farTarget = "T18"

// farOptions are those of the command line of Far.
type farOptions struct {
	Options
	setup       farSetup
	checkpoints []int64 // rising
	serverFlags string
	keepDir     string
	fillLimit   time.Duration
	readLimit   time.Duration
	settle      time.Duration
	chosen      []string // of farMeasurements
	withEmpty   bool

	backlog, backlogMemoryMiB int64
	// results are saved as JSON.
	results map[string]any
}

func (o *farOptions) measures(name string) bool { return slices.Contains(o.chosen, name) }

// Far is the command that measures Carillon with many far timers.
func Far(args []string) {
	debug.SetGCPercent(loadGC)
	slog.SetLogLoggerLevel(slog.LevelError) // of the SDK, whose servers are killed on purpose
	o, err := parseFar(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := o.run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func parseFar(args []string) (*farOptions, error) {
	o := &farOptions{Options: Options{began: time.Now()}, results: map[string]any{}}
	f := flag.NewFlagSet("benchcluster far", flag.ExitOnError)
	timers := f.String("timers", "1M,10M", "measure at these `counts` of far timers, such as 500k,1M,10M")
	backlog := f.String("backlog", "5M", "the `count` of overdue timers in backlog; instant has a fifth of it")
	f.Int64Var(&o.backlogMemoryMiB, "backlog-memory", 1024, "the `MiB` of each of the three nodes in backlog and instant")
	f.StringVar(&o.binary, "binary", "bin/carillon", "the `carillon` to run")
	f.StringVar(&o.setup.Shape, "shape", shapeSmall, "small: 100 B; realistic: 1 KiB of JSON, labels and headers")
	f.StringVar(&o.setup.Due, "due", dueSpread, "spread: at random over 30 days; fixed: 30 days after each is scheduled")
	f.IntVar(&o.setup.Nodes, "nodes", 1, "the number of nodes, 1 or 3")
	f.IntVar(&o.setup.Shards, "shards", 16, "the number of shards")
	f.IntVar(&o.setup.Port, "port", 17600, "the first `port`; each node takes four: client, peer, gossip and HTTP")
	f.StringVar(&o.serverFlags, "server-flags", "", "further `flags` of carillon server, separated by spaces")
	f.StringVar(&o.keepDir, "dir", "", "keep the data in this `directory`, and go on from the timers that it has")
	f.DurationVar(&o.fillLimit, "fill-limit", 24*time.Hour, "fill for at most this long, then measure")
	f.DurationVar(&o.readLimit, "read-limit", 20*time.Second, "give up a count, a list or a forecast after this long")
	f.DurationVar(&o.settle, "settle", 20*time.Second, "the least time between a fill and the measurements")
	f.DurationVar(&o.duration, "duration", 5*time.Second, "how long throughput is measured; lateness twice that")
	only := f.String("only", strings.Join(farMeasurements, ","), "the `measurements` to make; all but backlog and instant come with a fill")
	f.BoolVar(&o.withEmpty, "empty", true, "measure an empty cluster first, for the ratios")
	f.StringVar(&o.json, "json", "", "also write the results to this `file`, as JSON")
	err := f.Parse(args)
	if err != nil {
		return nil, err
	}
	o.chosen = strings.Split(*only, ",")
	isUnknown := func(name string) bool { return !slices.Contains(farMeasurements, name) }
	o.checkpoints, err = parseCounts(*timers)
	o.backlog, _ = parseCount(*backlog) // checked below
	switch {
	case err != nil:
		return nil, err
	case o.backlog < fillBatch:
		return nil, fmt.Errorf("invalid -backlog %q: expected a count from %d, such as 5M", *backlog, fillBatch)
	case o.backlogMemoryMiB < 1:
		return nil, fmt.Errorf("invalid -backlog-memory %d: expected a number of MiB, such as 1024", o.backlogMemoryMiB)
	case f.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q: expected only flags", f.Arg(0))
	case slices.ContainsFunc(o.chosen, isUnknown):
		return nil, fmt.Errorf("invalid -only %q: expected some of %s", *only, strings.Join(farMeasurements, ","))
	case o.duration < time.Second:
		return nil, fmt.Errorf("invalid -duration %v: expected at least 1s", o.duration)
	case o.fillLimit < time.Second:
		return nil, fmt.Errorf("invalid -fill-limit %v: expected at least 1s", o.fillLimit)
	}
	return o, o.setup.check()
}

func parseCount(text string) (int64, error) {
	return strconv.ParseInt(strings.NewReplacer("k", "000", "M", "000000").Replace(text), 10, 64)
}

// parseCounts reads a list such as 500k,1M,10M.
func parseCounts(list string) (counts []int64, err error) {
	least := int64(fillBatch)
	for text := range strings.SplitSeq(list, ",") {
		count, err := parseCount(text)
		if err != nil || count < least {
			return nil, fmt.Errorf("invalid -timers %q: expected rising counts from %d, such as 1M,10M", list, fillBatch)
		}
		counts = append(counts, count)
		least = count + 1
	}
	return counts, nil
}

func (o *farOptions) run(ctx context.Context) (err error) {
	if o.keepDir == "" {
		o.dir, err = os.MkdirTemp("", "carillon-measure-")
	} else {
		o.dir, err = filepath.Abs(o.keepDir)
	}
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			fmt.Fprintln(os.Stderr, "the logs are in", o.dir)
		} else if o.keepDir == "" {
			err = os.RemoveAll(o.dir)
		}
	}()
	ofBacklog := func(name string) bool { return slices.Contains(backlogMeasurements, name) }
	if slices.ContainsFunc(o.chosen, func(name string) bool { return !ofBacklog(name) }) {
		err = o.measureFill(ctx)
	}
	if slices.ContainsFunc(o.chosen, ofBacklog) && ctx.Err() == nil {
		results, failed := o.measureBacklog(ctx)
		o.results["backlog"] = results
		err = errors.Join(err, failed, o.save(o.results))
	}
	return err
}

// measureFill measures an empty cluster, and one that is filled with far timers.
func (o *farOptions) measureFill(ctx context.Context) error {
	full, err := o.openCluster(filepath.Join(o.dir, "full"))
	if err != nil {
		return err
	}
	defer full.close(o.keepDir != "")
	last := o.checkpoints[len(o.checkpoints)-1]
	if full.progress.Sent > last {
		return fmt.Errorf("invalid -timers %d: expected at least the %d that %s has", last, full.progress.Sent, o.dir)
	}
	empty, err := o.measureEmpty(ctx)
	if err != nil {
		return fmt.Errorf("empty cluster: %w", err)
	}
	if err := full.start(ctx); err != nil {
		return err
	}
	if err := full.mend(ctx); err != nil {
		return err
	}
	return o.measureCheckpoints(ctx, full, empty)
}

// measureEmpty makes the column to which the others are compared. Its fill starts on fresh nodes, too.
func (o *farOptions) measureEmpty(ctx context.Context) (*column, error) {
	empty := &column{Title: "empty"}
	if !o.withEmpty {
		return empty, nil
	}
	o.log("measuring an empty cluster")
	if err := o.onFreshCluster(ctx, empty, (*farCluster).nearSteps); err != nil {
		return nil, err
	}
	return empty, o.onFreshCluster(ctx, empty, func(c *farCluster) []farStep { return []farStep{c.standIns} })
}

// onFreshCluster runs steps on a cluster whose data is deleted afterwards.
func (o *farOptions) onFreshCluster(ctx context.Context, results *column, steps func(*farCluster) []farStep) error {
	dir, err := os.MkdirTemp(o.dir, "empty-")
	if err != nil {
		return err
	}
	c, err := o.openCluster(dir)
	if err != nil {
		return err
	}
	defer c.close(false)
	if err := c.start(ctx); err != nil {
		return err
	}
	c.column = results
	return c.runSteps(ctx, steps(c)...)
}

// measureCheckpoints fills the cluster, and prints the table so far at each checkpoint. A measurement that fails does
// not end the run, since the fill may have taken hours.
func (o *farOptions) measureCheckpoints(ctx context.Context, c *farCluster, empty *column) (failed error) {
	var columns []*column
	for _, count := range o.checkpoints {
		if count < c.progress.Filled {
			continue
		}
		c.column = &column{}
		if err := c.fillAndSettle(ctx, count); err != nil {
			return errors.Join(failed, fmt.Errorf("fill to %d: %w", count, err))
		}
		c.column.Title = number(float64(c.progress.Filled))
		o.log("measuring with %s far timers", c.column.Title)
		steps := c.nearSteps()
		if o.measures("disk") {
			steps = append(steps, c.onDisk)
		}
		failed = errors.Join(failed, c.runSteps(ctx, steps...))

		columns = append(columns, c.column)
		about := fmt.Sprintf("%s; server flags %q; %s", o.setup, o.serverFlags, machine())
		fmt.Printf("\n%s\n", farTable(about, empty, columns))
		o.results["machine"], o.results["empty"], o.results["checkpoints"] = about, empty, columns
		failed = errors.Join(failed, o.save(o.results))
		if c.progress.Filled < count || ctx.Err() != nil {
			break
		}
	}
	return failed
}

// farTable has a column for each checkpoint, and beside it the ratios to the empty cluster.
func farTable(about string, empty *column, checkpoints []*column) string {
	var b, notes strings.Builder
	var all column // each row once
	fmt.Fprintf(&b, "%s.\n\n| %s | aim | empty |", about, farTarget)
	for _, n := range empty.Notes {
		fmt.Fprintf(&notes, "\nEmpty: %s\n", n)
	}
	for _, c := range checkpoints {
		fmt.Fprintf(&b, " %s | ratio |", c.Title)
		for _, r := range c.Rows {
			if all.find(r) == nil {
				all.add(r)
			}
		}
		for _, n := range c.Notes {
			fmt.Fprintf(&notes, "\nAt %s: %s\n", c.Title, n)
		}
	}
	b.WriteString("\n|---|---|---:|" + strings.Repeat("---:|---:|", len(checkpoints)) + "\n")
	for _, r := range all.Rows {
		base := empty.values(r)
		fmt.Fprintf(&b, "| %s | %s | %s |", r.What, r.Aim, numbers(base))
		for _, c := range checkpoints {
			values := c.values(r)
			fmt.Fprintf(&b, " %s | %s |", numbers(values), numbers(quotients(values, base)))
		}
		b.WriteString("\n")
	}
	return b.String() + notes.String()
}

// values are those of the row that is about the same; nil if there is none.
func (c *column) values(like Row) []float64 {
	if r := c.find(like); r != nil {
		return r.Values
	}
	return nil
}

// quotients divides each value by its base; nil if a base is missing or 0.
func quotients(values, bases []float64) (all []float64) {
	for i, v := range values {
		if i >= len(bases) || bases[i] == 0 {
			return nil
		}
		all = append(all, v/bases[i])
	}
	return all
}
