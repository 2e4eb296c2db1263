package timercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/proto/input"
)

type finishedOptions struct {
	query        client.FinishedQuery
	limit        limitFlags
	outcomes     []string
	since, until string
}

// NewFinishedCommand returns the finished command.
func NewFinishedCommand() *cobra.Command {
	var o finishedOptions
	cmd := &cobra.Command{
		Use:   "finished",
		Short: "List the timers that have fired, died, expired or were cancelled",
		Long: `List finished timers, newest first. A namespace keeps them only if it had a --retention when they
were scheduled. Of an ID that was used several times, only the last timer is kept.

A recurring timer is listed once it has ended. For its single runs, see "carillon runs".`,
		Example: `  carillon finished --since 12h
  carillon finished --queue billing --outcome dead --outcome expired
  carillon finished --since "2030-01-30 18:00 Europe/Berlin" --until "2030-01-31 06:00 Europe/Berlin" --all`,
		Args:    cliflag.Args(),
		PreRunE: o.read,
	}
	cliflag.Section(cmd.Flags(), "Filters", func(f *pflag.FlagSet) {
		f.StringVar(&o.query.Prefix, "prefix", "", prefixUsage)
		f.StringVar(&o.query.Search, "search", "", searchUsage)
		f.StringVar(&o.query.Queue, "queue", "", queueUsage)
		f.StringArrayVar(&o.outcomes, "outcome", nil,
			"only timers that ended in this `state`: fired (or succeeded), dead (or failed), cancelled or expired; "+
				"if repeated, any may match")
		f.StringVar(&o.since, "since", "", "only timers that finished at or after this `timestamp`, or this long ago")
		f.StringVar(&o.until, "until", "", "only timers that finished before this `timestamp`, or this long ago")
		markAsFilters(f)
	})
	o.limit.register(cmd.Flags(), "timers")
	return conn.LongTimerCommand(cmd, o.run)
}

func (o *finishedOptions) read(cmd *cobra.Command, _ []string) (err error) {
	o.query.States = nil // with a test clock, the flags are read twice
	for _, text := range o.outcomes {
		state, err := cliflag.OneOf("--outcome", input.FinishedState(text),
			client.Fired, client.Cancelled, client.Dead, client.Expired)
		if err != nil {
			return err
		}
		o.query.States = append(o.query.States, state)
	}
	times := instant.NewParser(cmd.Context(), "")
	o.query.From, err = pastTime(times, "--since", o.since)
	if err != nil {
		return err
	}
	o.query.Before, err = pastTime(times, "--until", o.until)
	if err != nil {
		return err
	}
	_, sinceIsRelative := input.FromNow(o.since)
	_, untilIsRelative := input.FromNow(o.until)
	if sinceIsRelative == untilIsRelative { // else their order depends on the namespace's clock, which only run knows
		if err := o.checkOrder(); err != nil {
			return err
		}
	}
	return o.limit.check(cmd.Flags())
}

func (o *finishedOptions) checkOrder() error {
	if o.since != "" && o.until != "" && o.query.Before.Before(o.query.From) {
		return exit.Invalid("--until", o.until, "a time after --since")
	}
	return nil
}

// pastTime reads a timestamp for which only the past makes sense, so that "12h" means the same as "-12h".
func pastTime(times *instant.Parser, flag, text string) (time.Time, error) {
	if ago, relative := input.FromNow(text); relative {
		return times.Now.Add(-ago.Abs()), nil
	}
	return times.Flag(flag, text)
}

func (o *finishedOptions) run(ctx context.Context, s *conn.Session, _ []string) error {
	if err := o.checkOrder(); err != nil {
		return err
	}
	header := []string{"ID", "OUTCOME", "FINISHED", "DUE", "TARGET", "FAILED"}
	printer := &listPrinter{w: s.Out, output: s.Format, header: header, cells: finishedCells}
	var page client.FinishedPage
	for first := true; (first || page.Next != "") && printer.count < o.limit.most(); first = false {
		o.query.Cursor, o.query.Limit = page.Next, min(o.limit.most()-printer.count, pageByTime)
		var err error
		page, err = s.FinishedPage(ctx, o.query)
		if err != nil {
			return err
		}
		for _, timer := range page.Timers {
			if err := printer.print(timer); err != nil {
				return err
			}
		}
	}
	if err := printer.end(); err != nil {
		return err
	}
	if page.Next != "" {
		fmt.Fprintf(s.Errs, "carillon: showing the newest %d of %s; use --limit or --all for more\n",
			printer.count, render.Thousands(page.Total))
	}
	return nil
}

func finishedCells(t client.TimerStatus) []string {
	return []string{
		render.Safe(t.ID),
		t.State.String(),
		render.Timestamp(t.Finished),
		render.Timestamp(t.Due),
		render.Safe(target(t.Timer)),
		fmt.Sprint(t.Attempt),
	}
}
