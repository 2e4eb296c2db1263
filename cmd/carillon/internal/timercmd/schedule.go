package timercmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const scheduleHelp = `Schedule a timer. If the command exits with code 0, the timer is stored on a majority of its
replicas.

A timer fires once (--in, --at) or recurs (--every, --cron, --period). For a recurring timer, --in
or --at sets the first due time. Use "carillon preview" to check a rule before you schedule it.

A delivery fails if the worker reports an error or does not answer within --lease. Carillon retries
it after --backoff, and doubles the wait each time. It stops when the timer is acked, expires or
reaches --max-attempts.

Exit code 4 can mean that the outcome is unknown. The error then shows a request ID. Run the command
again with that --request-id, and it takes effect only once.

See docs/guides/retries.md and docs/guides/schedules.md.`

const scheduleExamples = `  carillon schedule hello --in 2s --queue demo --data hi
  carillon schedule order-42/expire --at 2030-01-31T08:00:00Z --queue orders --data @order.json --content-type application/json
  carillon schedule '{order-42}/remind' --in 2d --queue mail --label customer=7 --if-exists replace
  carillon schedule report --cron "0 9 * * 1-5" --zone Europe/Berlin --queue reports
  carillon schedule poll --every 5s --fixed-delay --queue poll --max-attempts 3
  carillon schedule invoice-7 --in 1h --webhook https://shop.example/hooks/invoice --expires 1d
  date | carillon schedule now --in 0s --queue demo --data -`

// NewScheduleCommand returns the schedule command.
func NewScheduleCommand() *cobra.Command {
	var flags timerFlags
	var timer client.Timer
	cmd := &cobra.Command{
		Use: "schedule ID (--in DURATION | --at TIMESTAMP | --every INTERVAL | --cron EXPRESSION | --period PERIOD) " +
			"(--queue QUEUE | --webhook URL)",
		Short:   "Schedule a timer",
		Long:    scheduleHelp,
		Example: scheduleExamples,
		Args:    cliflag.Args("ID"),
		PreRunE: func(cmd *cobra.Command, args []string) (err error) {
			timer, err = flags.read(cmd, args[0])
			return err
		},
	}
	flags.register(cmd.Flags())
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		result, err := s.Schedule(ctx, timer)
		if timer.Local != "" && refusesLocalTime(err) {
			timer.Local = "" // the due time in UTC is enough
			result, err = s.Schedule(ctx, timer)
		}
		if errors.Is(err, client.ErrAlreadyExists) {
			return fmt.Errorf("%w; add --if-exists replace to replace it, or --if-exists keep to leave it", err)
		}
		if err != nil {
			return withRetryHint(err, timer.RequestID)
		}
		return printScheduled(s, timer, result)
	})
}

// refusesLocalTime reports that the cluster has nodes that are too old to store a local time.
func refusesLocalTime(err error) bool {
	refused, ok := errors.AsType[*client.InvalidError](err)
	return ok && (refused.Field == "local" || refused.Field == "Timer")
}

// withRetryHint tells the user how to repeat a command whose outcome is unknown.
func withRetryHint(err error, requestID string) error {
	if errors.Is(err, client.ErrUnknown) {
		return fmt.Errorf("%w; run it again with --request-id %s", err, requestID)
	}
	return err
}

// scheduled is the result of a command that creates or changes one timer.
type scheduled struct {
	ID string
	client.Scheduled
	Shard *int // nil if the call does not return it
}

// JSONFields lists what -o json prints.
func (scheduled) JSONFields() string {
	return `id due? local? zone? revision kept? effect? changes? shard? delivery_under_way? request_id end? warnings?`
}

var effectTexts = map[client.Effect]string{
	client.Made:        "made",
	client.Moved:       "moved",
	client.AtBound:     "at its bound",
	client.FiredBefore: "fired before, and made anew",
}

func printScheduled(s *conn.Session, timer client.Timer, result client.Scheduled) error {
	rule := ruleText(timer.Repeat)
	if result.Kept {
		rule = "" // the timer that was kept may have another
	}
	rows := []render.Row{
		{Name: "id", Value: render.Safe(timer.ID)},
		{Name: "effect", Value: effectTexts[result.Effect]},
		{Name: "due", Value: render.TimestampFrom(result.Due, s.Now())},
		{Name: "local", Value: localText(result)},
		{Name: "repeat", Value: rule},
		{Name: "revision", Value: fmt.Sprint(result.Revision)},
		{Name: "shard", Value: fmt.Sprint(result.Shard)},
	}
	if result.Kept {
		rows = append(rows, render.Row{Name: "kept", Value: "yes: a pending timer has this ID, and was not changed"})
	}
	if result.DeliveryUnderWay {
		rows = append(rows, render.Row{Name: "delivery", Value: "a delivery of the replaced timer is still in flight"})
	}
	return s.Print(scheduled{ID: timer.ID, Scheduled: result, Shard: &result.Shard}, rows)
}

// localText is the due time in the timer's zone, with the day of the week. It is empty for a timer without a zone.
func localText(result client.Scheduled) string {
	at, err := time.Parse(time.RFC3339, result.Local)
	if err != nil {
		return ""
	}
	return at.Format("Mon ") + result.Local + " in " + result.Zone
}
