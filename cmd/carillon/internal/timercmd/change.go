package timercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// cancelled is the result of cancel.
type cancelled struct {
	ID string
	client.CancelResult
}

// JSONFields lists what -o json prints.
func (cancelled) JSONFields() string {
	return `id outcome revision request_id`
}

var outcomes = map[client.CancelOutcome]string{
	client.CancelCancelled: "cancelled: no delivery will start",
	client.CancelFiring:    "firing: a delivery may be in flight and may still complete; no further one will start",
	client.CancelFired:     "fired: the timer was already delivered and acked; nothing was changed",
}

// NewCancelCommand returns the cancel command.
func NewCancelCommand() *cobra.Command {
	var x client.Cancellation
	cmd := &cobra.Command{
		Use:   "cancel ID",
		Short: "Cancel a timer",
		Long: `Cancel a timer. Exit code 0 means that the timer is cancelled, and that no delivery will start. Exit
code 1 means that a delivery was already in flight ("firing") or acked ("fired"). Exit code 3 means
that there is no such timer.`,
		Example: `  carillon cancel order-42/expire
  carillon cancel order-42/expire -o json | jq -r .outcome`,
		Args: cliflag.Args("ID"),
	}
	cliflag.RevisionVar(cmd.Flags(), &x.ExpectedRevision, "cancel the timer only if it has this `revision`")
	cliflag.RequestIDVar(cmd.Flags(), &x.RequestID)
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		x.ID = args[0]
		r, err := s.CancelDetail(ctx, x)
		if err != nil {
			return withRetryHint(err, r.RequestID)
		}
		err = s.Print(cancelled{ID: x.ID, CancelResult: r}, []render.Row{
			{Name: "id", Value: render.Safe(x.ID)},
			{Name: "outcome", Value: outcomes[r.Outcome]},
			{Name: "revision", Value: fmt.Sprint(r.Revision)},
		})
		if err == nil && r.Outcome != client.CancelCancelled {
			err = exit.ErrReported
		}
		return err
	})
}

// changeCommand completes a command that changes one timer and prints the result. It stores --expected-revision and
// --request-id in x.
func changeCommand(
	cmd *cobra.Command,
	x *client.Change,
	change func(context.Context, *client.Client, string) (client.Scheduled, error),
) *cobra.Command {
	cmd.Args = cliflag.Args("ID")
	cliflag.RevisionVar(cmd.Flags(), &x.ExpectedRevision, "change the timer only if it has this `revision`")
	cliflag.RequestIDVar(cmd.Flags(), &x.RequestID)
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		id := args[0]
		t, err := change(ctx, s.Client, id)
		if err != nil {
			return withRetryHint(err, t.RequestID)
		}
		rows := []render.Row{
			{Name: "id", Value: render.Safe(id)},
			{Name: "due", Value: render.TimestampFrom(t.Due, s.Now())},
			{Name: "revision", Value: fmt.Sprint(t.Revision)},
		}
		if t.DeliveryUnderWay {
			rows = append(rows, render.Row{
				Name:  "delivery",
				Value: "a delivery from before this change is still in flight",
			})
		}
		return s.Print(scheduled{ID: id, Scheduled: t}, rows)
	})
}

// NewRescheduleCommand returns the reschedule command.
func NewRescheduleCommand() *cobra.Command {
	var x client.Change
	var at whenFlags
	var move client.Move
	cmd := &cobra.Command{
		Use:   "reschedule ID (--in DURATION | --at TIMESTAMP)",
		Short: "Change the due time of a timer",
		Long: `Change the due time of a timer, and nothing else. A recurring timer returns to its rule after this
run, and a paused timer stays paused. A timer that has fired or was cancelled cannot be rescheduled.`,
		Example: `  carillon reschedule order-42/expire --in 30m
  carillon reschedule order-42/expire --at 2030-01-31T08:00:00Z`,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			move.Due, move.After, err = at.parse(false, instant.NewParser(cmd.Context(), ""))
			return err
		},
	}
	at.register(cmd.Flags())
	return changeCommand(cmd, &x, func(ctx context.Context, c *client.Client, id string) (client.Scheduled, error) {
		move.ExpectedRevision, move.RequestID = x.ExpectedRevision, x.RequestID
		return c.Reschedule(ctx, id, move)
	})
}

// NewPauseCommand returns the pause command.
func NewPauseCommand() *cobra.Command {
	var x client.Change
	var freeze bool
	cmd := &cobra.Command{
		Use:   "pause ID",
		Short: "Keep a timer from firing until it is resumed",
		Long: `Keep a timer from firing until "carillon resume". The due time does not change, so a timer that
becomes due during the pause fires when you resume it. With --freeze, the countdown stops instead.

A delivery that is already in flight can still be acked. Pausing a paused timer changes nothing.`,
		Example: `  carillon pause report
  carillon pause trial-7/end --freeze`,
	}
	cmd.Flags().BoolVar(&freeze, "freeze", false,
		"stop the countdown: on resume, the timer still has the time that it has left now")
	return changeCommand(cmd, &x, func(ctx context.Context, c *client.Client, id string) (client.Scheduled, error) {
		return c.Pause(ctx, id, client.Pause{
			Freeze:           freeze,
			ExpectedRevision: x.ExpectedRevision,
			RequestID:        x.RequestID,
		})
	})
}

// NewResumeCommand returns the resume command.
func NewResumeCommand() *cobra.Command {
	var x client.Change
	return changeCommand(&cobra.Command{
		Use:   "resume ID",
		Short: "Resume a paused timer",
		Long: `Resume a paused timer. It fires at its due time, or at once if that has passed. A recurring timer
handles missed runs by its --misfire policy. A timer that was paused with --freeze fires after the
time that it had left.`,
		Example: "  carillon resume report",
	}, &x, func(ctx context.Context, c *client.Client, id string) (client.Scheduled, error) {
		return c.Resume(ctx, id, x)
	})
}

// NewFireCommand returns the fire command.
func NewFireCommand() *cobra.Command {
	var x client.Change
	return changeCommand(&cobra.Command{
		Use:   "fire ID",
		Short: "Make a pending timer fire now",
		Long: `Make a pending timer fire now. A timer that waits for a retry is retried now. A recurring timer gets
one extra run, after the run that is under way, and keeps its schedule. A paused timer is refused.`,
		Example: `  carillon fire report
  carillon fire order-42/expire --expected-revision 17`,
	}, &x, func(ctx context.Context, c *client.Client, id string) (client.Scheduled, error) {
		return c.FireNow(ctx, id, x)
	})
}
