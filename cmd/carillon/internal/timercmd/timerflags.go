package timercmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/proto/input"
)

// maxData bounds what --data reads. It is one byte more than the largest payload that any server accepts, so that the
// server refuses a payload that is too large, and names its own limit.
const maxData = 512<<10 + 1

// whenFlags are --in and --at.
type whenFlags struct{ in, at string }

func (w *whenFlags) register(f *pflag.FlagSet) {
	f.StringVar(&w.in, "in", "", "fire after this `duration`, such as 30m, 1h30m, 2d or 1w")
	f.StringVar(&w.at, "at", "",
		"fire at this `timestamp`, such as 2030-01-31T08:00:00Z or \"2030-01-31 08:00 Europe/Berlin\"; "+
			"a time in the past fires at once")
}

// parse returns either a due time or a delay, which the shard's leader counts by its own clock. A recurring timer may
// have neither.
func (w *whenFlags) parse(recurring bool, times *instant.Parser) (due time.Time, after time.Duration, err error) {
	switch {
	case w.in == "" && w.at == "" && recurring:
		return due, 0, nil
	case w.in == "" && w.at == "":
		return due, 0, exit.Missing("--in or --at")
	case w.in != "" && w.at != "":
		return due, 0, exit.Conflict("--in", "--at")
	case w.in != "":
		after, err = input.Span(w.in)
		if err != nil {
			return due, 0, exit.InvalidBecause("--in", w.in, err)
		}
		after = input.Delay(after)
		if after < 0 {
			return due, 0, exit.Invalid("--in", w.in, "0 or more; use --at for a time in the past")
		}
	default:
		var relative bool
		after, relative = input.FromNow(w.at) // "--at 2h" is the same as "--in 2h"
		if !relative || after < 0 {
			due, err = times.Flag("--at", w.at)
			return due, 0, err
		}
	}
	if after == 0 {
		after = client.AtOnce // for a recurring timer, 0 would mean "when its rule says"
	}
	return due, after, nil
}

// timerFlags describe a timer. The schedule, touch and apply commands share them.
type timerFlags struct {
	when       whenFlags
	recurrence recurrenceFlags
	// timer holds the values that need no parsing.
	timer client.Timer

	data     string
	expires  string
	ifExists string
	headers  []string
	labels   []string
}

// The headings under which touch adds flags of its own.
const (
	whenSection   = "When to fire"
	targetSection = "Target and payload"
)

// register defines the flags, except for the omitted ones, which keep their defaults.
func (t *timerFlags) register(f *pflag.FlagSet, omitted ...string) {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	cliflag.Section(all, whenSection, t.when.register)
	cliflag.Section(all, whenSection, t.registerLimits)
	cliflag.Section(all, "Recurrence", t.recurrence.register)
	cliflag.Section(all, "Missed and overlapping runs", t.recurrence.registerPolicies)
	cliflag.Section(all, targetSection, t.registerTarget)
	cliflag.Section(all, "Delivery and retries", t.registerDelivery)
	cliflag.Section(all, "Run history and notices", t.registerMonitoring)
	cliflag.Section(all, "Existing timers and repeated commands", t.registerConflicts)

	f.SortFlags = false
	all.VisitAll(func(flag *pflag.Flag) {
		if !slices.Contains(omitted, flag.Name) {
			f.AddFlag(flag)
		}
	})
}

func (t *timerFlags) registerLimits(f *pflag.FlagSet) {
	cliflag.LimitedDurationVar(f, &t.timer.Window, "window", "more than 0, up to 1d",
		"spread load: let the timer fire up to this `duration` later, when the fewest others are due; at most 1d")
	f.StringVar(&t.expires, "expires", "", "do not deliver the timer after this `timestamp`, or duration from now")
}

func (t *timerFlags) registerTarget(f *pflag.FlagSet) {
	f.StringVar(&t.timer.Queue, "queue", "", "deliver the timer to a worker on this `queue`")
	f.StringVar(&t.timer.Webhook, "webhook", "", "post the timer to this http or https `URL` instead of a queue")
	f.StringVar(&t.data, "data", "", "the `payload`: literal text, @FILE, or - for standard input")
	f.StringVar(&t.timer.ContentType, "content-type", "", "the media `type` of the payload, such as application/json")
	f.StringArrayVar(&t.headers, "header", nil, "send the header `key=value` with each delivery; can be repeated")
	f.StringArrayVar(&t.labels, "label", nil,
		"add the label `key=value`, by which you can find the timer; can be repeated")
}

func (t *timerFlags) registerDelivery(f *pflag.FlagSet) {
	retry := &t.timer.Retry
	cliflag.LimitedDurationVar(f, &retry.Lease, "lease", "100ms to 1d",
		"retry a delivery that is not acked within this `duration`, 100ms to 1d (default 30s)")
	cliflag.LimitedDurationVar(f, &retry.InitialBackoff, "backoff", "1ms to 1d",
		"wait this `duration` before the first retry, 1ms to 1d (default 1s)")
	cliflag.LimitedDurationVar(f, &retry.MaxBackoff, "max-backoff", "--backoff to 1d",
		"never wait longer than this `duration` between retries, at most 1d (default 5m, or --backoff if that is longer)")
	f.Float64Var(&retry.Multiplier, "multiplier", 0,
		"multiply the wait by this `factor` after each retry, 1 to 100 (default 2)")
	cliflag.IntVar(f, &retry.MaxAttempts, "max-attempts", 1, 1_000_000,
		"make the timer a dead letter after this `number` of failed attempts "+
			"(default that of the namespace, or unlimited)")
	f.BoolVar(&t.timer.AtMostOnce, "at-most-once", false,
		"never deliver the timer twice; it is not retried, so it is lost if its worker fails")
	f.IntVar(&t.timer.Priority, "priority", 0,
		"when due timers wait for a worker, a higher `number` is delivered first, 0 to 9")
	f.StringVar(&t.timer.Key, "key", "",
		"count the timer against the queue's per-key limits under this `key`, such as a customer ID")
}

func (t *timerFlags) registerMonitoring(f *pflag.FlagSet) {
	cliflag.IntVar(f, &t.timer.KeepRuns, "keep-runs", 0, 100,
		"keep the outcomes of this `number` of runs for carillon runs, at most 100")
	cliflag.PositiveDurationVar(f, &t.timer.SucceedWithin, "succeed-within",
		"report the timer as missed if no run has succeeded this `duration` after a due time")
	f.StringVar(&t.timer.Notify, "notify", "",
		"send a notice to this `target`, a queue or a URL, when the timer fails, dies, is missed or recovers; "+
			"none turns off the namespace's default")
}

func (t *timerFlags) registerConflicts(f *pflag.FlagSet) {
	f.StringVar(&t.ifExists, "if-exists", "fail", "the `action` if a pending timer has this ID: fail, replace or keep")
	cliflag.RevisionVar(f, &t.timer.ExpectedRevision,
		"with --if-exists replace: replace the timer only if it has this `revision`")
	cliflag.RequestIDVar(f, &t.timer.RequestID)
}

var ifExistsPolicies = map[string]client.IfExists{"fail": client.Fail, "replace": client.Replace, "keep": client.Keep}

// read builds the timer that the flags describe.
func (t *timerFlags) read(cmd *cobra.Command, id string) (timer client.Timer, err error) {
	timer = t.timer
	timer.ID = id
	if err := t.readTimes(cmd, &timer); err != nil {
		return timer, err
	}
	if err := t.check(cmd.Flags()); err != nil {
		return timer, err
	}
	timer.IfExists = ifExistsPolicies[t.ifExists]
	timer.Headers, err = cliflag.ParsePairs("--header", t.headers)
	if err != nil {
		return timer, err
	}
	timer.Labels, err = cliflag.ParsePairs("--label", t.labels)
	if err != nil {
		return timer, err
	}
	if timer.RequestID == "" {
		timer.RequestID = rand.Text()
	}
	if timer.Payload == nil {
		timer.Payload, err = readData(cmd.Context(), t.data, cmd.InOrStdin())
		t.timer.Payload = timer.Payload // standard input cannot be read a second time
	}
	return timer, err
}

// readTimes sets the timer's rule, first due time and expiry.
func (t *timerFlags) readTimes(cmd *cobra.Command, timer *client.Timer) (err error) {
	f, rule := cmd.Flags(), &t.recurrence
	times := instant.NewParser(cmd.Context(), rule.Zone)
	timer.Repeat, err = rule.read(f, times)
	if err != nil {
		return err
	}
	timer.Due, timer.After, err = t.when.parse(timer.Repeat != client.Repeat{}, times)
	if err != nil {
		return err
	}
	timer.Expiry, err = times.Flag("--expires", t.expires)
	if err != nil {
		return err
	}
	if err := rule.checkZone(f, times); err != nil {
		return err
	}

	if hasRule(f) {
		instant.Anchor(cmd.Context(), timer.ID, &timer.Repeat, cmp.Or(rule.start, t.when.at), rule.end)
	} else {
		instant.KeepLocalTime(cmd.Context(), timer, t.when.at, rule.Zone)
	}
	return nil
}

// check refuses flags that contradict each other, and values that the server would take for "use the default".
func (t *timerFlags) check(f *pflag.FlagSet) error {
	_, knownPolicy := ifExistsPolicies[t.ifExists]
	switch {
	case t.timer.Queue == "" && t.timer.Webhook == "":
		return exit.Missing("--queue or --webhook")
	case t.timer.Queue != "" && t.timer.Webhook != "":
		return exit.Conflict("--queue", "--webhook")
	case f.Changed("multiplier") && t.timer.Retry.Multiplier == 0:
		return exit.Invalid("--multiplier", 0, "1 to 100")
	case f.Changed("expected-revision") && t.ifExists != "replace":
		return exit.Requires("--expected-revision", "--if-exists replace")
	case !knownPolicy:
		return exit.Invalid("--if-exists", t.ifExists, "fail, replace or keep")
	}
	return nil
}

// readData returns the payload that --data names. It waits for typed input until the context ends.
func readData(ctx context.Context, data string, in io.Reader) ([]byte, error) {
	name, isFile := strings.CutPrefix(data, "@")
	switch {
	case isFile:
		file, err := os.Open(name)
		if err != nil {
			return nil, exit.InvalidBecause("--data", data, err)
		}
		defer file.Close()
		in = file
	case data != "-":
		return []byte(data), nil
	}

	var payload []byte
	read := make(chan error, 1)
	// A read from a terminal cannot be interrupted, so the goroutine may be left to the end of the process.
	new(sync.WaitGroup).Go(func() {
		var err error
		payload, err = io.ReadAll(io.LimitReader(in, maxData))
		read <- err
	})
	select {
	case err := <-read:
		if err != nil {
			return nil, fmt.Errorf("read --data %s: %w", data, err)
		}
		return payload, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("read --data %s: interrupted", data)
	}
}
