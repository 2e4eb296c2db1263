package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
)

// filterFlags choose timers.
type filterFlags struct {
	prefix, queue      string
	labels, states     []string
	dueFrom, dueBefore string
}

func (l *filterFlags) flags(f *pflag.FlagSet) {
	f.SortFlags = false
	f.StringVar(&l.prefix, "prefix", "", "IDs that start with this `text`")
	f.StringArrayVar(&l.labels, "label", nil, "timers with the label `key=value`; can be repeated: all must fit")
	f.StringArrayVar(&l.states, "state", nil, "timers in this `state`: pending, firing or paused; can be repeated: one must fit")
	f.StringVar(&l.queue, "queue", "", "timers for this `queue`")
	f.StringVar(&l.dueFrom, "due-from", "", "next due at this `instant` or later")
	f.StringVar(&l.dueBefore, "due-before", "", "next due before this `instant`")
	for _, name := range []string{"prefix", "label", "state", "queue", "due-from", "due-before"} {
		f.Lookup(name).Annotations = map[string][]string{narrows: {}}
	}
}

func (l *filterFlags) filter(cmd *cobra.Command) (f client.Filter, err error) {
	c := newClock(cmd.Context(), "")
	f.Queue = l.queue
	if f.Labels, err = parsePairs("--label", l.labels); err != nil {
		return f, err
	}
	for _, text := range l.states {
		state, err := oneOf("state", text, []string{"pending", "firing", "paused"}, []client.State{client.Pending, client.Firing, client.Paused})
		if err != nil {
			return f, err
		}
		f.States = append(f.States, state)
	}
	if f.DueFrom, err = c.read("due-from", l.dueFrom); err != nil {
		return f, err
	}
	f.DueBefore, err = c.read("due-before", l.dueBefore)
	return f, err
}

func newCountCommand() *cobra.Command {
	var filters filterFlags
	var query client.CountQuery
	cmd := &cobra.Command{
		Use:   "count",
		Short: "Count the timers that are not finished",
		Example: `  carillon count
  carillon count --label customer=7 --due-before 1h
  carillon count --state paused -o json | jq .count`,
		Args: arguments(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			query.Prefix = filters.prefix
			query.Filter, err = filters.filter(cmd)
			return err
		},
	}
	filters.flags(cmd.Flags())
	return ask(cmd, func(ctx context.Context, s *session, _ []string) error {
		n, err := s.Count(ctx, query)
		if err != nil {
			return err
		}
		if s.output == formatJSON {
			return printJSON(s.out, map[string]int64{"count": n})
		}
		_, err = fmt.Fprintln(s.out, n)
		return err
	})
}

func newListCommand() *cobra.Command {
	var filters filterFlags
	var query client.ListQuery
	var all bool
	limit := 100
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the timers that are not finished, in the order of their IDs",
		Long: `List the timers that are not finished, in the order of their IDs. Several filters must all fit.

NEXT is how far away the next delivery is: the due time, or the end of a back-off; of a frozen timer the time that is left. A time
in the past is waiting for a worker, or is with one (firing).`,
		Example: `  carillon list
  carillon list --prefix order-42/ --limit 10
  carillon list --label customer=7 --state paused
  carillon list --queue orders --due-before 1h
  carillon list --all -o json | jq -r '.[].id'`,
		Args: arguments(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			switch {
			case all && cmd.Flags().Changed("limit"):
				return usagef("--all and --limit: only one can be given")
			case all:
				limit = math.MaxInt
			}
			query.Prefix, query.Limit = filters.prefix, pageOf(limit)
			query.Filter, err = filters.filter(cmd)
			return err
		},
	}
	filters.flags(cmd.Flags())
	numberVar(cmd.Flags(), &limit, "limit", 1, 0, "at most this `number` of timers")
	cmd.Flags().BoolVar(&all, "all", false, "all timers, however many there are")
	return operateTimers(cmd, func(ctx context.Context, s *session, _ []string) error {
		printer := &listPrinter{w: s.out, output: s.output, now: s.now()}
		more, err := upTo(limit, s.List(ctx, query), printer.print)
		if err != nil {
			return err
		}
		if err := printer.end(); err != nil {
			return err
		}
		if more {
			fmt.Fprintf(s.errs, "carillon: there are more than %d; --limit or --all shows them\n", limit)
		}
		return nil
	})
}

// longestPage is a quarter of what a node would give: timers may wait while a page is built.
const longestPage = 250

// pageOf is the page for upTo: one more than the limit tells whether there are more.
func pageOf(limit int) int { return min(limit, longestPage-1) + 1 }

// upTo calls f for so many items at most, and tells whether there are more.
func upTo[T any](limit int, items iter.Seq2[T, error], f func(T) error) (more bool, err error) {
	n := 0
	for item, err := range items {
		if err != nil || n == limit {
			return err == nil, err
		}
		n++
		if err := f(item); err != nil {
			return false, err
		}
	}
	return false, nil
}

// listPrinter prints timers as they come: an array of JSON, or tables of at most 1,000 rows whose columns align.
type listPrinter struct {
	w      io.Writer
	output format
	now    time.Time
	count  int
	rows   [][]string
}

func (p *listPrinter) print(t client.TimerStatus) error {
	p.count++
	if p.output == formatJSON {
		lead := "["
		if p.count > 1 {
			lead = ","
		}
		if _, err := io.WriteString(p.w, lead); err != nil {
			return err
		}
		return printJSON(p.w, t)
	}
	next := "-"
	switch {
	case t.TimeLeft > 0:
		next = "frozen, " + strings.TrimPrefix(distance(t.TimeLeft), "in ") + " left"
	case t.State != client.Paused && !t.NextDue.IsZero():
		next = distance(t.NextDue.Sub(p.now))
	}
	p.rows = append(p.rows, []string{
		shown(t.ID), t.State.String(), dash(shortRepeat(t.Repeat)), cmp.Or(localDue(t), stamp(t.Due)), next, shown(target(t.Timer)), fmt.Sprint(t.Attempt),
		fmt.Sprint(len(t.Payload)), shortPairs(t.Labels),
	})
	if len(p.rows) == 1000 {
		return p.flush()
	}
	return nil
}

func (p *listPrinter) flush() error {
	rows := p.rows
	p.rows = nil
	return printTable(p.w, []string{"ID", "STATE", "REPEAT", "DUE", "NEXT", "TARGET", "FAILED", "BYTES", "LABELS"}, rows)
}

func (p *listPrinter) end() error {
	if p.output == formatTable {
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
