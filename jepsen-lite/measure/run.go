package measure

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// loadGC is the GOGC of the load: its heap is a few MiB, which Go would look through some hundred times a second.
	loadGC = 400
	// startLimit bounds the start of a system.
	startLimit = 2 * time.Minute
)

// restSizes are the numbers of shards with which Carillon is at rest.
var restSizes = []int{3, 16, 64, 256}

// Options are those of the command line.
type Options struct {
	binary, against     string
	json, only, systems string
	duration, timeout   time.Duration
	pending             int64
	mainShards, rounds  int
	sizes               []int
	locked              bool
	setup               setup
	carillonFlags       string
	firstPort           int
	dir                 string
	began               time.Time
}

// Main is the command: it measures Carillon, and its peers if there are any.
func Main(peers ...Subject) {
	debug.SetGCPercent(loadGC)
	slog.SetLogLoggerLevel(slog.LevelWarn) // of the SDK
	o := Options{sizes: restSizes, began: time.Now()}
	names := []string{"carillon"}
	for _, p := range peers {
		names = append(names, p.Name)
	}
	flag.StringVar(&o.binary, "binary", "bin/carillon", "the `carillon` to run")
	flag.StringVar(&o.against, "against", "", "compare it with this `carillon`, both at the same time")
	flag.BoolVar(&o.locked, "locked", false, "run -binary with TLS and tokens")
	flag.IntVar(&o.rounds, "rounds", 5, "how often they are compared, each time in both orders; the median counts")
	flag.StringVar(&o.systems, "systems", strings.Join(names, ","), "the `systems` that are measured, separated by commas")
	flag.StringVar(&o.only, "only", "", "only these `targets`, separated by commas, as T1,T9; -against has some by default")
	flag.DurationVar(&o.duration, "duration", 5*time.Second, "how long a load lasts; a steady one twice that")
	flag.Int64Var(&o.pending, "pending", 1_000_000, "how many timers are pending for T12, T13 and T15")
	flag.IntVar(&o.mainShards, "shards", 16, "shards of Carillon, but for T1 and T3")
	flag.StringVar(&o.json, "json", "", "also write the results to this `file`, as JSON")
	flag.DurationVar(&o.timeout, "timeout", time.Hour, "gives up after this")
	flag.StringVar(&o.carillonFlags, "server-flags", "", "further `flags` of carillon server, separated by spaces")
	flag.IntVar(&o.firstPort, "port", 0, "the first of the servers' 25 ports; 0 takes any that are free")
	o.setup = plain
	flag.Func("setups", "the conditions: plain, realistic or slow-disk", func(text string) error {
		setups, err := parseSetups(text)
		if err == nil {
			o.setup = setups[0]
		}
		return err
	})
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()
	if err := o.run(ctx, peers); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (o *Options) run(ctx context.Context, peers []Subject) (err error) {
	if err := o.check(); err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp("", "carillon-measure-"); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			err = os.RemoveAll(o.dir)
		} else {
			fmt.Fprintln(os.Stderr, "the logs are in", o.dir)
		}
	}()
	if err := os.Chmod(o.dir, 0o755); err != nil { // some servers run as another user
		return err
	}
	if o.against != "" {
		return o.pairs(ctx)
	}
	all := append([]Subject{o.carillon()}, peers...)
	var columns []*column
	for name := range strings.SplitSeq(o.systems, ",") {
		i := slices.IndexFunc(all, func(s Subject) bool { return s.Name == name })
		if i < 0 {
			return fmt.Errorf("-systems %q is none of them", name)
		}
		c, failed := o.measure(ctx, all[i])
		if failed != nil { // the others have their turn all the same
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failed))
		}
		columns = append(columns, c)
	}
	machine := machine()
	fmt.Printf("\n%s", markdown(machine, columns))
	return errors.Join(err, o.save(map[string]any{"machine": machine, "systems": columns}))
}

func (o *Options) carillon() Subject {
	return Subject{
		Name:    "carillon",
		Sharded: true,
		New: func(c Config) System {
			return &carillon{binary: o.binary, locked: o.locked, shards: c.Shards, config: c, flags: strings.Fields(o.carillonFlags)}
		},
	}
}

// check finds targets that are none.
func (o *Options) check() error {
	for target := range strings.SplitSeq(o.only, ",") {
		if !slices.ContainsFunc(slices.Concat(stages...), func(s step) bool { return target == "" || s.is(target) }) {
			return fmt.Errorf("-only %q is none of the targets", target)
		}
	}
	return nil
}

func (s step) is(target string) bool { return slices.Contains(strings.Fields(s.targets), target) }

// chosen are the steps that -only asks for.
func (o *Options) chosen(all []step) (some []step) {
	for _, s := range all {
		if o.only == "" || slices.ContainsFunc(strings.Split(o.only, ","), s.is) {
			some = append(some, s)
		}
	}
	return some
}

// measure makes the column of a subject.
func (o *Options) measure(ctx context.Context, s Subject) (*column, error) {
	c := &column{Title: s.New(Config{}).Title()}
	for i, stage := range stages {
		steps := o.chosen(stage)
		sizes := []int{o.mainShards}
		if i == 0 && s.Sharded {
			sizes = o.sizes
		}
		for _, shards := range sizes {
			if len(steps) == 0 {
				continue
			}
			err := o.stage(ctx, s.New(o.config(o.setup, shards)), steps, c)
			if missing := (*exec.Error)(nil); errors.As(err, &missing) && errors.Is(err, exec.ErrNotFound) {
				c.Title += fmt.Sprintf(" (%s is not installed)", missing.Name)
				return c, nil
			}
			if err != nil {
				c.Notes = append(c.Notes, err.Error())
				return c, err
			}
		}
	}
	return c, nil
}

// stage runs steps on fresh servers.
func (o *Options) stage(ctx context.Context, s System, steps []step, c *column) error {
	d, err := o.start(ctx, s, c)
	defer s.Stop()
	if err != nil {
		return err
	}
	c.Title = s.Title()
	for _, step := range steps {
		o.log("%s: %s", s.Title(), step.targets)
		rows, err := step.run(d, ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", step.targets, err)
		}
		for _, r := range rows {
			o.log("  %s: %s", r.What, numbers(r.Values))
		}
		c.add(rows...)
	}
	return nil
}

// start starts a system in a directory of its own; what is to be said of it becomes a note of the column.
func (o *Options) start(ctx context.Context, s System, c *column) (*driver, error) {
	dir, err := os.MkdirTemp(o.dir, "")
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	if err := s.Start(ctx, dir); err != nil {
		return nil, fmt.Errorf("start: %w", err)
	}
	if r, ok := s.(Replicated); ok {
		if _, err := r.Leader(ctx); err != nil { // all take part
			return nil, fmt.Errorf("start: %w", err)
		}
	}
	note := func(format string, args ...any) { c.Notes = append(c.Notes, fmt.Sprintf(format, args...)) }
	return &driver{System: s, Options: o, note: note, setup: o.setup}, nil
}

// log tells on standard error how far the run is; the table alone goes to standard output.
func (o *Options) log(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6.1fs  %s\n", time.Since(o.began).Seconds(), fmt.Sprintf(format, args...))
}

func (o *Options) save(results any) error {
	if o.json == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(o.json), 0o755); err != nil {
		return err
	}
	text, err := json.MarshalIndent(results, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(o.json, append(text, '\n'), 0o644)
}

// machine describes where the figures come from, with the load that others put on it.
func machine() string {
	load, err := os.ReadFile("/proc/loadavg")
	average := "not known"
	if fields := strings.Fields(string(load)); err == nil && len(fields) > 0 {
		average = fields[0]
	}
	return fmt.Sprintf("%d CPUs, %s/%s, servers and load on one machine, one system at a time, load average at the end %s, %s",
		runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, average, time.Now().UTC().Format(time.DateOnly))
}
