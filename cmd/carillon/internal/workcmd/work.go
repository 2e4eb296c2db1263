package workcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// maxWorkConcurrency is the SDK's limit.
const maxWorkConcurrency = 10_000

// workFlags are the flags of work.
type workFlags struct {
	conn.Flags
	client.WorkOptions
	output     render.Format
	count      int
	refuseCode int
	extend     bool
}

const workHelp = `Receive timers from one or more queues, until Ctrl-C. By default, each delivery is printed as a line
of JSON and acked.

With a COMMAND, work runs it for each delivery, with the payload on standard input. Exit code 0 acks
the timer. The code of --refuse-code makes it a dead letter. Any other code fails the attempt, and
the timer is retried after its backoff. While the command runs, work keeps extending the lease.

If the timer keeps its runs (--keep-runs), the last line that the command printed becomes the run's
note. A success prefers standard output, and a failure standard error.

The command gets these environment variables.

  CARILLON_ID, CARILLON_NAMESPACE, CARILLON_QUEUE, CARILLON_SHARD, CARILLON_CONTENT_TYPE
  CARILLON_DUE, CARILLON_HANDED_OUT, CARILLON_LEASE_END, CARILLON_LATENESS_MS
  CARILLON_ATTEMPT, CARILLON_EPOCH, CARILLON_REVISION
  CARILLON_LAST           1 if this is the last attempt, or else 0
  CARILLON_AT_MOST_ONCE   1 or 0
  CARILLON_HEADER_X       the header X, in upper case, with _ for all but letters and digits
  CARILLON_LABEL_X        the label X, spelled in the same way

Ctrl-C or SIGTERM stops the worker gracefully. It takes no new deliveries, and gives running
commands --stop-timeout to finish. After that, or on a second Ctrl-C, it kills them. Unfinished
deliveries go to other workers and do not count as attempts. At-most-once timers cannot go to
another worker, so they are handled even beyond --count.

In the output, handed_out is when the leader dispatched the delivery, by its clock. lateness_ms is
the time from the due time to the arrival, by this machine's clock; for a retry it includes all
backoffs. Connection changes and failures are reported on standard error.`

// NewCommand returns the work command.
func NewCommand() *cobra.Command {
	var w workFlags
	cmd := &cobra.Command{
		Use:   "work QUEUE... [-- COMMAND [ARG...]]",
		Short: "Receive due timers from queues, and print them or run a command for each",
		Long:  workHelp,
		Example: `  carillon work demo
  carillon work demo --count 1 | jq -r .payload
  carillon work mail newsletters --concurrency 4 -- ./send-mail.sh
  carillon work videos --stop-timeout 10m --refuse-code 65 -- ./encode.sh
  carillon work demo -- sh -c 'echo "$CARILLON_ID: $(cat)"'`,
		Args: checkArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash > 0 {
				return w.run(cmd, args[:dash], args[dash:])
			}
			return w.run(cmd, args, nil)
		},
	}
	w.register(cmd.Flags())
	return cmd
}

func (w *workFlags) register(f *pflag.FlagSet) {
	w.Concurrency = client.DefaultConcurrency
	w.DrainTimeout = client.DefaultDrainTimeout
	cliflag.IntVar(f, &w.Concurrency, "concurrency", 1, maxWorkConcurrency,
		"handle at most this `number` of deliveries at once, 1 to 10,000")
	cliflag.IntVar(f, &w.count, "count", 0, cliflag.NoMax, "exit after this `number` of deliveries; 0 is unlimited")
	f.StringVar(&w.Name, "name", "", "the worker's `name` in the nodes' logs (default host name and process ID)")
	cliflag.IntVar(f, &w.refuseCode, "refuse-code", 1, 255,
		"make the timer a dead letter if COMMAND exits with this `code`, 1 to 255")
	f.BoolVar(&w.extend, "extend", true,
		"extend the lease while COMMAND runs; with --extend=false, COMMAND is terminated when the lease ends")
	cliflag.PositiveDurationVar(f, &w.DrainTimeout, "stop-timeout",
		"after Ctrl-C, give running commands this `duration` to finish")
	cliflag.OutputVar(f, &w.output, render.FormatJSON)
	w.RegisterWithNamespace(f)
	f.Lookup("timeout").Usage = "give up if no node can be reached within this `duration`"
}

// checkArgs requires at least one queue, and a command if there is a --.
func checkArgs(cmd *cobra.Command, args []string) error {
	switch dash := cmd.ArgsLenAtDash(); {
	case dash == 0 || len(args) == 0:
		return cliflag.MissingArg(cmd, "QUEUE")
	case dash < 0:
		return checkNoCommand(args)
	case dash == len(args):
		return exit.Missing("COMMAND after --")
	}
	return nil
}

func (w *workFlags) run(cmd *cobra.Command, queues, argv []string) error {
	for _, flag := range []string{"refuse-code", "extend"} {
		if len(argv) == 0 && cliflag.OnCommandLine(cmd.Flags(), flag) {
			return exit.Requires("--"+flag, "a COMMAND")
		}
	}
	errs := &lockedWriter{w: cmd.ErrOrStderr()}
	w.Logger = slog.New(&notices{out: errs})
	dialCtx, cancelDial := w.WithTimeout(cmd.Context())
	defer cancelDial()
	c, err := w.Dial(dialCtx, errs)
	if err != nil {
		return err
	}
	defer c.Close()

	ctx, cancel := context.WithCancelCause(cmd.Context())
	defer cancel(nil)
	programs := &runner{
		argv:       argv,
		refuseCode: w.refuseCode,
		extend:     w.extend,
		out:        &lockedWriter{w: cmd.OutOrStdout()},
		errs:       errs,
	}
	defer programs.kill() // those that did not finish within --stop-timeout
	stopWatching := onSecondSignal(cmd.Context(), func() {
		programs.kill()
		c.Close()
	})
	defer stopWatching()

	handle := w.printer(cmd.OutOrStdout(), cancel)
	if len(argv) > 0 {
		handle = programs.handle
	}
	if conn.ClockOf(ctx, c).Test {
		handle = byTestClock(handle)
	}
	if w.count > 0 {
		w.Concurrency = min(w.Concurrency, w.count)
		handle = countdown(w.count, handle, ctx.Done(), func() { cancel(nil) })
	}
	if err := c.WorkQueues(ctx, queues, handle, w.WorkOptions); err != nil {
		return err
	}
	if err := context.Cause(ctx); errors.Is(err, errOutput) {
		return err
	}
	return nil
}

// checkNoCommand catches a forgotten --. The command would be taken for a queue, and deliveries would be acked although
// it has never run.
func checkNoCommand(queues []string) error {
	for i, word := range queues[1:] {
		info, statErr := os.Stat(word)
		isFile := statErr == nil && !info.IsDir()
		_, lookErr := exec.LookPath(word)
		isProgram := i == 0 && lookErr == nil
		if cliflag.LooksLikePath(word) || isFile || isProgram {
			return exit.Usagef("%q looks like a program or a file; put -- before a command, or name this queue first",
				word)
		}
	}
	return nil
}

// errOutput means that standard output can no longer be written, for example because a pipe was closed.
var errOutput = errors.New("print delivery")

// received is a delivery as it is printed.
type received struct {
	client.Delivery
	Received   string // to the microsecond
	LatenessMs float64
}

// JSONFields lists what -o json prints.
func (received) JSONFields() string {
	return `namespace id queue payload? payload_base64? content_type? headers? labels? due handed_out received lease_end?
		lateness_ms attempt last? at_most_once? epoch revision shard`
}

func lateness(d client.Delivery) float64 {
	return float64(d.Received.Sub(d.Due).Microseconds()) / 1000
}

// printer returns a handler that prints each delivery. If that fails, it stops the worker and the delivery is not acked.
func (w *workFlags) printer(out io.Writer, cancel context.CancelCauseFunc) client.Handler {
	var mu sync.Mutex // keeps lines apart
	return func(_ context.Context, d client.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		err := w.print(out, d)
		if err != nil {
			err = fmt.Errorf("%w: %w", errOutput, err)
			cancel(err)
		}
		return err
	}
}

func (w *workFlags) print(out io.Writer, d client.Delivery) error {
	if w.output == render.FormatJSON {
		return render.JSON(out, received{
			Delivery:   d,
			Received:   d.Received.UTC().Format("2006-01-02T15:04:05.000000Z07:00"),
			LatenessMs: lateness(d),
		})
	}
	note := ""
	switch {
	case d.AtMostOnce:
		note = "at most once  "
	case d.Last:
		note = "last attempt  "
	}
	_, err := fmt.Fprintf(out, "%s  %-24s  attempt %d  %slate %.1f ms  %s\n",
		render.Timestamp(d.Due), render.Safe(d.ID), d.Attempt, note, lateness(d), render.PayloadPreview(d.Payload))
	return err
}

// countdown calls stop after n deliveries. It releases any further delivery once the worker has stopped, except for an
// at-most-once timer, which cannot be released.
func countdown(n int, handle client.Handler, stopped <-chan struct{}, stop func()) client.Handler {
	var started, finished atomic.Int64
	return func(ctx context.Context, d client.Delivery) error {
		position := started.Add(1)
		if position > int64(n) && !d.AtMostOnce {
			<-stopped // released earlier, it would come straight back
			return client.ErrGiveBack
		}
		err := handle(ctx, d)
		done := finished.Add(1)
		if done == int64(n) {
			stop()
		}
		return err
	}
}

// onSecondSignal calls f if another signal follows the one that ended the context. Call stop when the worker has ended.
func onSecondSignal(ctx context.Context, f func()) (stop func()) {
	done, end := context.WithCancel(context.Background())
	context.AfterFunc(ctx, func() {
		again, stop := signal.NotifyContext(done, os.Interrupt, syscall.SIGTERM)
		defer stop()
		<-again.Done()
		if done.Err() == nil {
			f()
		}
	})
	return end
}

// byTestClock converts the arrival time of a delivery to the test clock, which stands at the due time when the delivery
// is dispatched.
func byTestClock(handle client.Handler) client.Handler {
	return func(ctx context.Context, d client.Delivery) error {
		d.Received = d.Due.Add(d.Received.Sub(d.HandedOut))
		return handle(ctx, d)
	}
}
