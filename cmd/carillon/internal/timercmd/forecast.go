package timercmd

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewForecastCommand returns the forecast command.
func NewForecastCommand() *cobra.Command {
	var from string
	var connection conn.Flags
	query := client.ForecastQuery{Steps: 60}
	cmd := &cobra.Command{
		Use:   "forecast",
		Short: "Count the timers that will be due in each coming second, minute or hour",
		Long: `Count the timers that will be due in each coming second, minute or hour, by namespace and queue. The
counts are exact. A recurring timer counts once, at its next due time.

BEFORE counts the timers due before the first step, and AFTER those due after the last. Paused
timers count only under PAUSED.`,
		Example: `  carillon forecast
  carillon forecast --step 1h --steps 24
  carillon forecast --queue mail --from 1h --step 1s --steps 600 -o json | jq '.series[].counts | max'`,
		Args: cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if step := query.Step; cmd.Flags().Changed("step") && step != time.Second && step != time.Minute &&
				step != time.Hour {
				return exit.Invalid("--step", render.Duration(step), "1s, 1m or 1h")
			}
			query.From, err = instant.NewParser(cmd.Context(), "").Flag("--from", from)
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&from, "from", "", "start at this `timestamp` (default now)")
	cliflag.DurationVar(f, &query.Step, "step", "the `duration` of one step: 1s, 1m or 1h (default 1m)")
	cliflag.IntVar(f, &query.Steps, "steps", 1, 3600, "the `number` of steps, 1 to 3600")
	f.StringVar(&query.Queue, "queue", "",
		"count only timers for this `queue`, or for webhooks with this scheme and host")
	f.StringVar(&connection.Namespace, "namespace", "", "count only timers in this `namespace` (default all)")
	connection.Register(f)
	return connection.LongCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		query.Namespace = connection.Namespace
		forecast, err := s.Forecast(ctx, query)
		if err != nil {
			return err
		}
		return printForecast(s, forecast, query.Steps, s.Now())
	})
}

func printForecast(s *conn.Session, x client.Forecast, steps int, now time.Time) error {
	if s.Format == render.FormatJSON {
		return render.JSON(s.Out, x)
	}
	totals := make([]int64, steps)
	ahead := "NEXT " + strings.ToUpper(render.Duration(x.Step*time.Duration(steps)))
	err := render.List(s.Out, s.Format, x.Series, []string{
		"NAMESPACE",
		"TARGET",
		"BEFORE",
		ahead,
		"AFTER",
		"PAUSED",
	}, func(series client.ForecastSeries) []any {
		var sum int64
		for i, n := range series.Counts[:min(len(series.Counts), steps)] {
			totals[i] += n
			sum += n
		}
		return []any{series.Namespace, series.Queue, series.Before, sum, series.After, series.Paused}
	})
	if err != nil {
		return err
	}
	fmt.Fprintln(s.Out)
	return printBars(s.Out, x, totals, now)
}

// printBars draws a bar for each step in which timers are due.
func printBars(w io.Writer, x client.Forecast, totals []int64, now time.Time) error {
	width := int64(40)
	if t := render.TerminalOf(w); t != nil {
		const besideBars = 52
		width = min(width, int64(t.Columns-besideBars))
	}
	var most int64
	for _, n := range totals {
		most = max(most, n)
	}
	if most == 0 {
		_, err := fmt.Fprintf(w, "nothing is due from %s to %s\n",
			render.Timestamp(x.Start), render.Timestamp(x.Start.Add(x.Step*time.Duration(len(totals)))))
		return err
	}
	var rows [][]string
	for i, n := range totals {
		if n == 0 {
			continue
		}
		at := x.Start.Add(x.Step * time.Duration(i))
		rows = append(rows, []string{
			render.Timestamp(at),
			render.Relative(at.Sub(now)),
			fmt.Sprint(n),
			strings.Repeat("#", max(1, int(n*width/most))),
		})
	}
	return render.Table(w, []string{"FROM", "", "TIMERS", ""}, rows)
}
