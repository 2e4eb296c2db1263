package timercmd

import (
	"context"
	"fmt"
	"reflect"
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

const bulkHelp = `Change all timers that match a filter. Without --run, the command only shows how many timers match
and which is due first.

With --run, the cluster does the work as a background job. Timers keep firing meanwhile, and the job
continues even if you end this command or a node fails. You can stop a job, and undo it for one
hour. An undo skips timers that have fired or changed since.

See docs/guides/bulk-jobs.md.`

// NewBulkCommand returns the bulk command.
func NewBulkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bulk",
		Short: "Cancel, pause, resume, move, fire or redrive many timers, with undo",
		Long:  bulkHelp,
		Example: `  carillon bulk cancel --label campaign=xmas
  carillon bulk cancel --label campaign=xmas --run`,
	}
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the jobs that are running or ended within the last hour",
		Example: "  carillon bulk list",
		Args:    cliflag.Args(),
	}
	stop := &cobra.Command{
		Use:     "stop JOB",
		Short:   "Stop a job, and keep the changes that it has made",
		Example: "  carillon bulk stop cancel-5f3a9c01",
		Args:    cliflag.Args("JOB"),
	}
	undo := &cobra.Command{
		Use:     "undo JOB",
		Short:   "Reverse the changes of a job",
		Example: "  carillon bulk undo cancel-5f3a9c01",
		Args:    cliflag.Args("JOB"),
	}
	return cliflag.Group(cmd,
		newBulkAction("cancel", "Cancel the timers that match", "--label campaign=xmas --run"),
		newBulkAction("pause", "Pause the timers that match", "--prefix report/"),
		newBulkAction("resume", "Resume the paused timers that match", "--all"),
		newBulkAction("move", "Change the due times of the timers that match", "--queue mail --due-before 1d --by 2h"),
		newBulkAction("fire", "Fire or retry the pending timers that match now", "--failing --queue mail --run"),
		newBulkAction("redrive", "Retry the dead letters that match", "--queue mail"),
		conn.TimerCommand(list, conn.Show((*client.Client).Jobs, printJobs)),
		conn.TimerCommand(stop, changeJob((*client.Client).StopJob)),
		conn.LongTimerCommand(undo, changeJob((*client.Client).UndoJob)),
	)
}

// changeJob returns an action that makes a call about the named job and waits for the job to end.
func changeJob(call func(*client.Client, context.Context, string) (client.Job, error)) conn.Action {
	return func(ctx context.Context, s *conn.Session, args []string) error {
		job, err := call(s.Client, ctx, args[0])
		if err != nil {
			return err
		}
		return followJob(ctx, s, job)
	}
}

type bulkOptions struct {
	bulk    client.Bulk
	filters filterFlags
	to      string
	start   bool
	noWait  bool
}

func newBulkAction(action, short, example string) *cobra.Command {
	o := bulkOptions{bulk: client.Bulk{Action: action}}
	cmd := &cobra.Command{
		Use:     action,
		Short:   short,
		Example: "  carillon bulk " + action + " " + example,
		Args:    cliflag.Args(),
		PreRunE: o.read,
	}
	f := cmd.Flags()
	o.filters.register(f)
	f.BoolVar(&o.bulk.All, "all", false, "select the whole namespace instead of using a filter")
	if action == "move" {
		cliflag.DurationVar(f, &o.bulk.By, "by", "shift each due time by this `duration`, such as 2h or -1d")
		f.StringVar(&o.to, "to", "", "set every due time to this `timestamp`")
	}
	f.BoolVar(&o.start, "run", false, "start the job; without this flag nothing is changed")
	f.BoolVar(&o.noWait, "no-wait", false, "with --run: return as soon as the job has started")
	return conn.LongTimerCommand(cmd, o.run)
}

func (o *bulkOptions) read(cmd *cobra.Command, _ []string) (err error) {
	filtered := !reflect.ValueOf(o.filters).IsZero()
	switch {
	case o.bulk.All && filtered:
		return exit.Conflict("--all", "a filter")
	case !o.bulk.All && !filtered:
		return exit.Missing("a filter, such as --label campaign=xmas, or --all")
	case o.bulk.By != 0 && o.to != "":
		return exit.Conflict("--by", "--to")
	case o.bulk.Action == "move" && o.bulk.By == 0 && o.to == "":
		return exit.Missing("--by or --to")
	}
	o.bulk.Prefix = o.filters.prefix
	o.bulk.Filter, err = o.filters.filter(cmd)
	if err != nil {
		return err
	}
	o.bulk.To, err = instant.NewParser(cmd.Context(), "").Flag("--to", o.to)
	return err
}

func (o *bulkOptions) run(ctx context.Context, s *conn.Session, _ []string) error {
	if !o.start {
		return planJob(ctx, s, o.bulk)
	}
	job, err := s.StartJob(ctx, o.bulk)
	if err != nil {
		return err
	}
	if o.noWait {
		return conn.PrintOne(s, job, printJobs)
	}
	return followJob(ctx, s, job)
}

func planJob(ctx context.Context, s *conn.Session, bulk client.Bulk) error {
	plan, err := s.PlanJob(ctx, bulk)
	if err != nil {
		return err
	}
	rows := []render.Row{
		{Name: "would " + bulk.Action, Value: render.Thousands(plan.Count)},
		{Name: "first", Value: render.Safe(plan.FirstID)},
		{Name: "due", Value: render.TimestampFrom(plan.FirstDue, s.Now())},
	}
	if bulk.Action == "move" && plan.Count > 0 {
		moved := bulk.To
		if moved.IsZero() {
			moved = plan.FirstDue.Add(bulk.By)
		}
		rows = append(rows, render.Row{Name: "then due", Value: render.TimestampFrom(moved, s.Now())})
	}
	defer s.Notef("Nothing was changed. Add --run to start the job.")
	return s.Print(plan, rows)
}

// followJob reports the progress of a job at most once a second, and then prints its outcome.
func followJob(ctx context.Context, s *conn.Session, job client.Job) error {
	report := s.Progress()
	job, err := s.AwaitJob(ctx, job, func(job client.Job) {
		report("%s: %s", job.Name, progressText(job))
	})
	if err != nil {
		return fmt.Errorf("%w; the job continues until you run: carillon bulk stop %s", err, job.Name)
	}
	rows := []render.Row{
		{Name: "job", Value: job.Name},
		{Name: "of", Value: render.Safe(job.Selection)},
		{Name: "state", Value: job.State},
		{Name: "timers", Value: progressText(job)},
		{Name: "last refusal", Value: render.Safe(job.Refusal)},
		{Name: "warning", Value: render.Safe(job.Warning)},
	}
	if !job.UndoUntil.IsZero() {
		rows = append(rows,
			render.Row{Name: "undo", Value: "carillon bulk undo " + job.Name},
			render.Row{Name: "until", Value: render.TimestampFrom(job.UndoUntil, time.Now())},
		)
	}
	return s.Print(job, rows)
}

func progressText(j client.Job) string {
	if j.Undone > 0 || strings.HasPrefix(j.State, "undo") {
		text := fmt.Sprintf("%s of %s taken back", render.Thousands(j.Undone), render.Thousands(j.Changed))
		if left := j.Changed - j.Undone; j.State == "undone" && left > 0 {
			text += fmt.Sprintf("; %s had fired or changed", render.Thousands(left))
		}
		return text
	}
	text := fmt.Sprintf("%s of %s changed", render.Thousands(j.Changed), render.Thousands(max(j.Changed, j.Planned)))
	if j.InFlight > 0 {
		text += fmt.Sprintf(", %s in flight", render.Thousands(j.InFlight))
	}
	if j.Skipped > 0 {
		text += fmt.Sprintf(", %s skipped", render.Thousands(j.Skipped))
	}
	return text
}

func printJobs(s *conn.Session, jobs []client.Job) error {
	header := []string{"JOB", "STATE", "TIMERS", "STARTED", "OF"}
	return render.List(s.Out, s.Format, jobs, header, func(j client.Job) []any {
		return []any{j.Name, j.State, progressText(j), render.Relative(time.Until(j.Started)), j.Selection}
	})
}
