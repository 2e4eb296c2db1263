package timercmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewGetCommand returns the get command.
func NewGetCommand() *cobra.Command {
	return conn.TimerCommand(&cobra.Command{
		Use:   "get ID",
		Short: "Show a timer",
		Long: `Show a timer. A timer that has fired or was cancelled can still be shown for the retention period,
by default 10 minutes.`,
		Example: `  carillon get order-42/expire
  carillon get order-42/expire -o json | jq .due`,
		Args: cliflag.Args("ID"),
	}, func(ctx context.Context, s *conn.Session, args []string) error {
		t, err := s.Get(ctx, args[0])
		if err != nil {
			return err
		}
		return s.Print(t, timerRows(t, s.Now()))
	})
}

// NewExplainCommand returns the explain command.
func NewExplainCommand() *cobra.Command {
	return conn.TimerCommand(&cobra.Command{
		Use:   "explain ID",
		Short: "Show a timer's history, including failed attempts and why it was late",
		Long: `Show a timer's history: when it was accepted, due and delivered, its last 8 failed attempts with
node and error, any leader changes, and why it was late. A finished timer is kept for the retention
period, by default 10 minutes.`,
		Example: `  carillon explain order-42/expire
  carillon explain order-42/expire -o json | jq -r '.events[].text'`,
		Args: cliflag.Args("ID"),
	}, func(ctx context.Context, s *conn.Session, args []string) error {
		x, err := s.Explain(ctx, args[0])
		if err != nil {
			return err
		}
		return printExplanation(s.Out, s.Format, x, s.Now())
	})
}

func printExplanation(w io.Writer, f render.Format, x client.Explanation, now time.Time) error {
	if f == render.FormatJSON {
		return render.JSON(w, x)
	}
	t := x.Timer
	err := render.Rows(w, append([]render.Row{
		{Name: "timer", Value: render.Safe(t.ID)},
		{Name: "state", Value: stateText(t)},
		{Name: "due", Value: render.TimestampFrom(t.Due, now)},
		nextRow(t, now),
		{Name: "repeat", Value: ruleText(t.Repeat)},
		{Name: "fired", Value: firedText(t)},
		{Name: "target", Value: render.Safe(target(t.Timer))},
		{Name: "shard", Value: fmt.Sprint(t.Shard)},
		failedAttemptsRow(t),
	}, healthRows(t, now)...))
	if err != nil {
		return err
	}
	fmt.Fprintln(w)
	var rows [][]string
	for i, e := range x.Events {
		after := ""
		if i > 0 {
			after = "+" + e.At.Sub(x.Events[i-1].At).Round(time.Millisecond).String()
		}
		epoch := "-"
		if e.Epoch != 0 {
			epoch = fmt.Sprint(e.Epoch)
		}
		rows = append(rows, []string{
			render.Timestamp(e.At),
			after,
			render.Safe(e.Kind),
			render.OrDash(e.Node),
			epoch,
			render.Safe(e.Text),
		})
	}
	return render.Table(w, []string{"AT", "AFTER", "EVENT", "NODE", "EPOCH", "WHAT"}, rows)
}
