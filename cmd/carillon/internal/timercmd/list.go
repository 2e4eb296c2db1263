package timercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// filterFlags select timers.
type filterFlags struct {
	prefix    string
	queue     string
	labels    []string
	states    []string
	dueFrom   string
	dueBefore string
	search    string
	failing   bool
	missed    bool
	recurring bool
}

// The descriptions of the filters that finished timers have, too.
const (
	prefixUsage = "only timers whose ID starts with this `text`"
	searchUsage = "only timers whose ID contains this `text`, in upper or lower case"
	queueUsage  = "only timers for this `queue`"
)

func (l *filterFlags) register(f *pflag.FlagSet) {
	cliflag.Section(f, "Filters", func(f *pflag.FlagSet) {
		f.StringVar(&l.prefix, "prefix", "", prefixUsage)
		f.StringVar(&l.search, "search", "", searchUsage)
		f.StringArrayVar(&l.labels, "label", nil, "only timers with the label `key=value`; if repeated, all must match")
		f.StringArrayVar(&l.states, "state", nil,
			"only timers in this `state`: pending, firing or paused; if repeated, any may match")
		f.StringVar(&l.queue, "queue", "", queueUsage)
		f.StringVar(&l.dueFrom, "due-from", "", "only timers that are next due at or after this `timestamp`")
		f.StringVar(&l.dueBefore, "due-before", "", "only timers that are next due before this `timestamp`")
		f.BoolVar(&l.failing, "failing", false, "only timers that are retrying, or have not succeeded since a run failed")
		f.BoolVar(&l.missed, "missed", false,
			"only timers that have not met their --succeed-within; with --failing, either may match")
		f.BoolVar(&l.recurring, "recurring", false, "only recurring timers")
		markAsFilters(f)
	})
}

func markAsFilters(f *pflag.FlagSet) {
	f.VisitAll(func(flag *pflag.Flag) { cliflag.Annotate(flag, cliflag.FilterAnnotation, "") })
}

// meantByState has what people want who give --state a word that is not the state of an unfinished timer.
var meantByState = map[string]string{
	"failing":   "--failing",
	"retrying":  "--failing",
	"failed":    `--failing or "carillon dead list"`,
	"missed":    "--missed",
	"recurring": "--recurring",
	"dead":      `"carillon dead list"`,
	"fired":     `"carillon finished"`,
	"succeeded": `"carillon finished"`,
	"cancelled": `"carillon finished"`,
	"expired":   `"carillon finished"`,
}

func (l *filterFlags) filter(cmd *cobra.Command) (f client.Filter, err error) {
	f = client.Filter{Queue: l.queue, Search: l.search, Failing: l.failing, Missed: l.missed, Recurring: l.recurring}
	f.Labels, err = cliflag.ParsePairs("--label", l.labels)
	if err != nil {
		return f, err
	}
	for _, text := range l.states {
		state, err := cliflag.OneOf("--state", text, client.Pending, client.Firing, client.Paused)
		if meant := meantByState[text]; meant != "" {
			return f, fmt.Errorf("%w; did you mean %s?", err, meant)
		}
		if err != nil {
			return f, err
		}
		f.States = append(f.States, state)
	}
	times := instant.NewParser(cmd.Context(), "")
	f.DueFrom, err = times.Flag("--due-from", l.dueFrom)
	if err != nil {
		return f, err
	}
	f.DueBefore, err = times.Flag("--due-before", l.dueBefore)
	return f, err
}

// NewCountCommand returns the count command.
func NewCountCommand() *cobra.Command {
	var filters filterFlags
	var query client.CountQuery
	cmd := &cobra.Command{
		Use:   "count",
		Short: "Count unfinished timers",
		Example: `  carillon count
  carillon count --label customer=7 --due-before 1h
  carillon count --state paused -o json | jq .count`,
		Args: cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			query.Prefix = filters.prefix
			query.Filter, err = filters.filter(cmd)
			return err
		},
	}
	filters.register(cmd.Flags())
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		n, err := s.Count(ctx, query)
		if err != nil {
			return err
		}
		if s.Format == render.FormatJSON {
			return render.JSON(s.Out, map[string]int64{"count": n})
		}
		_, err = fmt.Fprintln(s.Out, n)
		return err
	})
}

// pageByTime is the size of a page of a list by time. It is the largest, because each such page may look at all records.
const pageByTime = 1000

// limitFlags are --limit and --all.
type limitFlags struct {
	limit int
	all   bool
}

func (l *limitFlags) register(f *pflag.FlagSet, items string) {
	l.limit = 100
	cliflag.IntVar(f, &l.limit, "limit", 1, cliflag.NoMax, "show at most this `number` of "+items)
	f.BoolVar(&l.all, "all", false, "show all matching "+items+", without a limit")
}

func (l *limitFlags) check(f *pflag.FlagSet) error {
	if l.all && f.Changed("limit") {
		return exit.Conflict("--all", "--limit")
	}
	return nil
}

// most is how many items to show.
func (l *limitFlags) most() int {
	if l.all {
		return math.MaxInt
	}
	return l.limit
}

const listHelp = `List unfinished timers, sorted by ID or by due time. If you give several filters, a timer must match
all of them. The exception is --failing with --missed, which lists the timers that are either.

NEXT is the time until the next delivery: until the due time, or until the end of a backoff. If it
is in the past, the timer is waiting for a worker or is in flight ("firing"). FAILED counts the
failed attempts since the last success, and BYTES is the size of the payload.

With --failing, --missed or --recurring, the table shows how the runs are going instead. FAILURES
is the same count as FAILED. PROBLEM is the last error or the reason for a miss, whichever is newer.`

// NewListCommand returns the list command.
func NewListCommand() *cobra.Command {
	var filters filterFlags
	var limit limitFlags
	var query client.ListQuery
	var sort string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List unfinished timers",
		Long:  listHelp,
		Example: `  carillon list
  carillon list --failing --missed
  carillon list --recurring --sort due
  carillon list --prefix order-42/ --limit 10
  carillon list --label customer=7 --state paused
  carillon list --queue orders --due-before 1h
  carillon list --all -o json | jq -r '.[].id'`,
		Args: cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			query.Sort, err = cliflag.OneOf("--sort", sort, client.SortByID, client.SortByDue)
			if err != nil {
				return err
			}
			query.Prefix, query.Limit = filters.prefix, conn.PageSize(limit.most())
			if query.Sort == client.SortByDue {
				query.Limit = min(limit.most(), pageByTime-1) + 1
			}
			query.Filter, err = filters.filter(cmd)
			return cmp.Or(limit.check(cmd.Flags()), err)
		},
	}
	filters.register(cmd.Flags())
	limit.register(cmd.Flags(), "timers")
	cmd.Flags().StringVar(&sort, "sort", "id", "the `order`: id, or due for the next delivery first")
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		printer := newTimerPrinter(s, query.Filter)
		more, err := conn.UpTo(limit.most(), s.List(ctx, query), printer.print)
		if err != nil {
			return err
		}
		if err := printer.end(); err != nil {
			return err
		}
		if more {
			fmt.Fprintf(s.Errs, "carillon: showing the first %d; use --limit or --all for more\n", limit.most())
		}
		return nil
	})
}

// newTimerPrinter chooses the columns that answer the question behind a filter.
func newTimerPrinter(s *conn.Session, filter client.Filter) *listPrinter {
	now := s.Now()
	p := &listPrinter{w: s.Out, output: s.Format}
	if filter.Failing || filter.Missed || filter.Recurring {
		p.header = []string{"ID", "STATE", "REPEAT", "NEXT", "TARGET", "FAILURES", "LAST SUCCESS", "PROBLEM"}
		p.cells = func(t client.TimerStatus) []string { return healthCells(t, now) }
		return p
	}
	p.header = []string{"ID", "STATE", "REPEAT", "DUE", "NEXT", "TARGET", "FAILED", "BYTES", "LABELS"}
	p.cells = func(t client.TimerStatus) []string { return timerCells(t, now) }
	return p
}

func timerCells(t client.TimerStatus, now time.Time) []string {
	return []string{
		render.Safe(t.ID),
		stateText(t),
		render.OrDash(shortRule(t.Repeat)),
		cmp.Or(localDue(t), render.Timestamp(t.Due)),
		nextText(t, now),
		render.Safe(target(t.Timer)),
		fmt.Sprint(failedAttempts(t)),
		fmt.Sprint(len(t.Payload)),
		render.ShortPairs(t.Labels),
	}
}

func healthCells(t client.TimerStatus, now time.Time) []string {
	lastSuccess := "-"
	if !t.LastSuccess.IsZero() {
		lastSuccess = render.Relative(t.LastSuccess.Sub(now))
	}
	return []string{
		render.Safe(t.ID),
		stateText(t),
		render.OrDash(shortRule(t.Repeat)),
		nextText(t, now),
		render.Safe(target(t.Timer)),
		fmt.Sprint(t.FailuresInARow),
		lastSuccess,
		render.OrDash(shortError(latestProblem(t))),
	}
}

// latestProblem is the last error or the reason for the miss, whichever is newer.
func latestProblem(t client.TimerStatus) string {
	if t.Failing && !t.LastFailure.Before(t.Missed.At) {
		return cmp.Or(t.LastFailureError, t.LastError, t.Missed.Reason)
	}
	return t.Missed.Reason
}

// nextText is the time until the next delivery.
func nextText(t client.TimerStatus, now time.Time) string {
	switch {
	case t.TimeLeft > 0:
		return "frozen, " + strings.TrimPrefix(render.Relative(t.TimeLeft), "in ") + " left"
	case t.State != client.Paused && !t.NextDue.IsZero():
		return render.Relative(t.NextDue.Sub(now))
	}
	return "-"
}

// listPrinter prints timers as they arrive, so that a long list needs little memory. It prints one JSON array, or a table
// for every rowsPerTable timers.
type listPrinter struct {
	w      io.Writer
	output render.Format
	header []string
	cells  func(client.TimerStatus) []string

	count int
	rows  [][]string // not yet printed
}

const rowsPerTable = 1000

func (p *listPrinter) print(t client.TimerStatus) error {
	p.count++
	if p.output == render.FormatJSON {
		separator := ","
		if p.count == 1 {
			separator = "["
		}
		if _, err := io.WriteString(p.w, separator); err != nil {
			return err
		}
		return render.JSON(p.w, t)
	}

	p.rows = append(p.rows, p.cells(t))
	if len(p.rows) == rowsPerTable {
		return p.flush()
	}
	return nil
}

func (p *listPrinter) flush() error {
	err := render.Table(p.w, p.header, p.rows)
	p.rows = nil
	return err
}

func (p *listPrinter) end() error {
	if p.output == render.FormatTable {
		if len(p.rows) > 0 || p.count == 0 {
			return p.flush()
		}
		return nil
	}
	text := "]\n"
	if p.count == 0 {
		text = "[]\n"
	}
	_, err := io.WriteString(p.w, text)
	return err
}
