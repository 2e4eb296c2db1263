package timercmd

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/proto/input"
)

const queueSetHelp = `Set the limits of a queue. Limits that you do not name stay as they are, and 0 removes a limit.

A timer that would exceed a limit waits. If one key is at its limit, timers with other keys are
still delivered. If the queue is at --concurrency or --rate, all its timers wait.

Per-key limits and order are exact if all timers of a key are on one shard. To arrange that, put the
key in braces in each ID: with --key customer-7, use IDs such as {customer-7}/mail-1. Otherwise each
node enforces --per-key-concurrency on its own, and the nodes need a quarter of a second to share
--per-key-rate.

See docs/guides/keys-and-limits.md.`

// NewQueueCommand returns the queue command.
func NewQueueCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "List, limit and pause queues",
		Long: `List, limit and pause queues. Webhooks have queues too. Such a queue is named by the scheme, host
and port of the URL, for example https://shop.example.`,
		Example: `  carillon queue list
  carillon queue pause mail --for 1h`,
	}
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the queues with their timers, workers and limits",
		Example: "  carillon queue list",
		Args:    cliflag.Args(),
	}
	resume := &cobra.Command{
		Use:     "resume QUEUE",
		Short:   "Resume deliveries; timers that were paused individually stay paused",
		Example: "  carillon queue resume mail",
		Args:    cliflag.Args("QUEUE"),
	}
	return cliflag.Group(cmd,
		conn.TimerCommand(list, conn.Show((*client.Client).Queues, printQueues)),
		newQueueSetCommand(),
		newQueuePauseCommand(),
		conn.TimerCommand(resume, resumeQueue),
	)
}

func newQueueSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set QUEUE",
		Short: "Set the concurrency and rate limits of a queue",
		Long:  queueSetHelp,
		Example: `  carillon queue set sms --rate 100/m
  carillon queue set mail --per-key-concurrency 1 --per-key-rate 5/s --concurrency 200`,
		Args: cliflag.Args("QUEUE"),
	}
	var limits client.QueueSettings
	queueFlags(cmd.Flags(), &limits)
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		queue, err := s.SetQueue(ctx, args[0], limits)
		if err != nil {
			return err
		}
		return conn.PrintOne(s, queue, printQueues)
	})
}

func newQueuePauseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pause QUEUE",
		Short:   "Stop deliveries from a queue without changing its timers",
		Example: "  carillon queue pause mail --for 1h",
		Args:    cliflag.Args("QUEUE"),
	}
	var duration time.Duration
	cliflag.PositiveDurationVar(cmd.Flags(), &duration, "for",
		"resume automatically after this `duration` (default: stay paused until carillon queue resume)")
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		queue, err := s.PauseQueue(ctx, args[0], duration)
		if err != nil {
			return err
		}
		if queue.Timers == 0 && queue.Consumers == 0 {
			defer s.Notef("This queue has no timers and no workers. Check its name with carillon queue list.")
		}
		return conn.PrintOne(s, queue, printQueues)
	})
}

func resumeQueue(ctx context.Context, s *conn.Session, args []string) error {
	queue, err := s.ResumeQueue(ctx, args[0])
	if err != nil {
		return err
	}
	return conn.PrintOne(s, queue, printQueues)
}

func queueFlags(f *pflag.FlagSet, s *client.QueueSettings) {
	number := func(text string) (int, error) {
		n, err := input.Amount(text)
		return int(n), err
	}
	rate := func(text string) (string, error) {
		_, err := input.Rate(text)
		return text, err
	}
	cliflag.OptionalVar(f, &s.Concurrency, number, strconv.Itoa, "concurrency",
		"allow at most this `number` of deliveries in flight, across the whole cluster")
	cliflag.OptionalVar(f, &s.Rate, rate, render.Safe, "rate",
		"start deliveries at most at this `rate` across the whole cluster, evenly spaced, such as 50/s or 100/m")
	cliflag.OptionalVar(f, &s.PerKeyConcurrency, number, strconv.Itoa, "per-key-concurrency",
		"allow at most this `number` of deliveries in flight for each key")
	cliflag.OptionalVar(f, &s.PerKeyRate, rate, render.Safe, "per-key-rate",
		"start the deliveries of each key at most at this `rate`, evenly spaced, such as 5/s, 100/m or 1/10m")
}

func printQueues(s *conn.Session, queues []client.Queue) error {
	if s.Format == render.FormatJSON {
		return render.JSON(s.Out, queues)
	}
	var rows [][]string
	for _, q := range queues {
		rows = append(rows, append(render.QueueCells(q), render.OrDash(queueSettingsText(q, s.Now()))))
	}
	return render.Table(s.Out, append(render.QueueHeader(), "SETTINGS"), rows)
}

func queueSettingsText(q client.Queue, now time.Time) string {
	var words []string
	switch {
	case q.Paused && q.PausedUntil.IsZero():
		words = append(words, "paused")
	case q.Paused:
		words = append(words, "paused for "+render.Duration(q.PausedUntil.Sub(now).Round(time.Second)))
	}
	return strings.Join(append(words, cliflag.Describe(queueFlags, &q.QueueSettings)...), " ")
}
