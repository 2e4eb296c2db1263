package measure

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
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

// loadGC is the GOGC of the load: its heap is a few MiB, which Go would look through some hundred times a second.
const loadGC = 400

// Options are those of the command line.
type Options struct {
	binary, against     string
	json, only, systems string
	setups              []setup
	update              bool
	duration, timeout   time.Duration
	repeatUntil         time.Duration
	pending             int64
	mainShards, rounds  int
	locked              bool
	carillonFlags       string
	firstPort           int
	dir                 string
	began               time.Time
}

// Main is the command: it measures Carillon, and its peers if there are any.
func Main(peers ...Subject) {
	debug.SetGCPercent(loadGC)
	slog.SetLogLoggerLevel(slog.LevelWarn) // of the SDK
	o := Options{began: time.Now()}
	names := []string{carillonName}
	for _, p := range peers {
		names = append(names, p.Name)
	}
	flag.StringVar(&o.binary, "binary", "bin/carillon", "the `carillon` to run")
	flag.StringVar(&o.against, "against", "", "compare it with this `carillon`, both at the same time")
	flag.BoolVar(&o.locked, "locked", false, "run -binary with TLS and tokens")
	flag.IntVar(&o.rounds, "rounds", 5, "how often they are compared, each time in both orders; the median counts")
	flag.StringVar(&o.systems, "systems", strings.Join(names, ","), "the `systems` that are measured, separated by commas")
	flag.StringVar(&o.only, "only", "", "only these `targets` or steps, separated by commas, as T5,T19a; -against has some by default")
	flag.Func("setups", "only these `setups` of plain,realistic,slow-disk; -against takes one, plain by default", o.parseSetups)
	flag.DurationVar(&o.duration, "duration", 3*time.Second, "how long a load lasts; idle time and lateness take twice that")
	flag.Int64Var(&o.pending, "pending", 1_000_000, "how many timers are pending for T12 to T15, and T21")
	flag.IntVar(&o.mainShards, "shards", 16, "shards of Carillon")
	flag.StringVar(&o.carillonFlags, "server-flags", "", "further `flags` of carillon server, separated by spaces")
	flag.IntVar(&o.firstPort, "port", 0, "the first of 26 ports for the servers; 0 takes any that are free")
	flag.StringVar(&o.json, "json", "", "also write the results to this `file` after each step; the former file gets the suffix .old")
	flag.BoolVar(&o.update, "update", false, "add to the results in -json: measure what -only names, or else what lacks a figure")
	flag.DurationVar(&o.repeatUntil, "repeat-until", 18*time.Minute, "repeat a step that went wrong only until the run is this old")
	flag.DurationVar(&o.timeout, "timeout", time.Hour, "gives up after this")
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
	if err := o.complete(); err != nil {
		return err
	}
	stages, errStages := o.choose(plan)
	subjects, errSubjects := o.subjects(peers)
	if err := errors.Join(errStages, errSubjects); err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp("", "carillon-measure-"); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			err = os.RemoveAll(o.dir)
		} else if os.Remove(o.dir) != nil { // it is not empty
			fmt.Fprintln(os.Stderr, "the logs are in", o.dir)
		}
	}()
	if err := os.Chmod(o.dir, 0o755); err != nil { // some servers run as another user
		return err
	}
	if o.against != "" {
		return o.pairs(ctx, stages)
	}
	version, err := o.version(ctx)
	if err != nil {
		return err
	}
	r, err := o.newRunner(version)
	if err != nil {
		return err
	}
	err = r.run(ctx, subjects, stages)
	o.log("done")
	fmt.Printf("\n%s", r.report.markdown())
	return errors.Join(err, o.save(r.report))
}

// complete fills in the defaults that depend on -against, and checks the options.
func (o *Options) complete() error {
	switch {
	case o.setups == nil && o.against == "":
		o.setups = allSetups
	case o.setups == nil:
		o.setups = []setup{plain}
	}
	if o.against != "" && o.only == "" {
		o.only = pairTargets[o.setups[0]]
	}
	switch {
	case o.against != "" && len(o.setups) > 1:
		return fmt.Errorf("invalid -setups %v: expected one setup with -against", o.setups)
	case o.update && (o.json == "" || o.against != ""):
		return errors.New("invalid -update: expected it with -json and without -against")
	case o.duration < time.Second:
		return fmt.Errorf("invalid -duration %v: expected at least 1s", o.duration)
	case o.pending < 1:
		return fmt.Errorf("invalid -pending %d: expected at least 1", o.pending)
	}
	return nil
}

// subjects are those that -systems asks for.
func (o *Options) subjects(peers []Subject) (chosen []Subject, err error) {
	all := append([]Subject{o.carillon()}, peers...)
	for name := range strings.SplitSeq(o.systems, ",") {
		i := slices.IndexFunc(all, func(s Subject) bool { return s.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("invalid -systems %q: expected some of those that -h lists", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func (o *Options) carillon() Subject {
	return Subject{Name: carillonName, New: func(c Config) System {
		return &carillon{binary: o.binary, locked: o.locked, shards: c.shards, config: c}
	}}
}

// version is that of -binary, as in "carillon 3400674".
func (o *Options) version(ctx context.Context) (string, error) {
	path, err := filepath.Abs(o.binary)
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, path, "version").Output()
	if err != nil {
		return "", fmt.Errorf("invalid -binary %q: %w", o.binary, err)
	}
	version, _, _ := strings.Cut(strings.TrimSpace(string(out)), " (")
	return version, nil
}

// newRunner begins a report, or goes on with that in -json.
func (o *Options) newRunner(version string) (*runner, error) {
	settings := fmt.Sprintf("-duration %v -pending %d -shards %d", o.duration, o.pending, o.mainShards)
	if o.locked {
		settings += " -locked"
	}
	if o.carillonFlags != "" {
		settings += fmt.Sprintf(" -server-flags %q", o.carillonFlags)
	}
	if !o.update {
		if o.json != "" {
			if err := os.Rename(o.json, o.json+".old"); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
		return &runner{Options: o, report: &report{Machine: machine(), Version: version, Settings: settings}}, nil
	}
	before, err := readReport(o.json)
	if err != nil {
		return nil, err
	}
	if before.Settings != settings {
		return nil, fmt.Errorf("invalid -update with %s: expected the settings of %s, which are %s", settings, o.json, before.Settings)
	}
	return &runner{Options: o, report: before, later: version}, nil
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
	return fmt.Sprintf("%d CPUs, %s/%s, servers and load on one machine, one system at a time, load average %s, %s",
		runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, average, time.Now().UTC().Format(time.DateOnly))
}
