package timercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewRunsCommand returns the runs command.
func NewRunsCommand() *cobra.Command {
	return conn.TimerCommand(&cobra.Command{
		Use:   "runs ID",
		Short: "Show the recent runs of a timer, with their outcomes and notes",
		Long: `Show the runs of a timer, newest first: the run that is due or under way, and as many earlier runs
as the timer's --keep-runs.

STARTED and DURATION are those of the run's last attempt. NOTE is the consumer's result or error, or
the reason why the run was skipped or waits. Dots follow the first line of a longer note, and -o json
has all of it. See docs/guides/runs-and-notices.md.`,
		Example: `  carillon runs nightly
  carillon runs nightly -o json | jq '.[] | select(.outcome == "failed")'`,
		Args: cliflag.Args("ID"),
	}, func(ctx context.Context, s *conn.Session, args []string) error {
		history, err := s.Runs(ctx, args[0])
		if err != nil {
			return err
		}
		if hint := runsHint(history, s.Now()); hint != "" {
			defer s.Notef("%s", hint)
		}
		if len(history.Runs) == 0 && s.Format == render.FormatTable {
			return nil
		}
		header := []string{"DUE", "STARTED", "DURATION", "ATTEMPTS", "OUTCOME", "NOTE"}
		return render.List(s.Out, s.Format, history.Runs, header, runCells)
	})
}

// runsHint says why a list of runs is empty or incomplete. It is empty if the list speaks for itself.
func runsHint(history client.RunHistory, now time.Time) string {
	t, none := history.Timer, len(history.Runs) == 0
	switch {
	case !t.Finished.IsZero() && none:
		return "This timer has finished without a recorded run. Runs are recorded only with --keep-runs."
	case t.Finished.IsZero() && t.KeepRuns == 0:
		return "This timer keeps no runs that have ended. To keep some, give it --keep-runs."
	case none && t.State == client.Paused:
		return "No run has been recorded yet, and the timer is paused."
	case none:
		return "No run has been recorded yet. The next is due at " + render.TimestampFrom(t.Due, now) + "."
	}
	return ""
}

func runCells(run client.Run) []any {
	outcome, duration := run.Outcome.String(), render.OptionalDuration(run.Duration)
	if run.Count > 1 {
		outcome += " (" + render.Thousands(run.Count) + " runs)"
	}
	underWay := run.Outcome == client.RunRunning || run.Outcome == client.RunRetrying
	if duration == "" && !run.Started.IsZero() && !underWay {
		duration = "0s"
	}
	return []any{render.Timestamp(run.Due), render.Timestamp(run.Started), duration, run.Attempts, outcome, firstLine(run.Note)}
}

// firstLine is the first line of a text, with dots if more lines follow.
func firstLine(text string) string {
	line, _, more := strings.Cut(strings.TrimSpace(text), "\n")
	if more {
		return strings.TrimSpace(line) + " ..."
	}
	return strings.TrimSpace(line)
}

// shortError is the beginning of an error, for a column of a table.
func shortError(text string) string {
	const maxBytes = 60
	return shorten(firstLine(text), maxBytes)
}

// shorten replaces what is beyond maxBytes with dots.
func shorten(line string, maxBytes int) string {
	if len(line) > maxBytes {
		return render.Truncate(line, maxBytes) + "..."
	}
	return line
}

// stateText is the state of a timer, followed by what is wrong with it: "pending (retrying, missed)".
func stateText(t client.TimerStatus) string {
	var problems []string
	switch {
	case t.Retrying:
		problems = append(problems, "retrying")
	case t.Failing:
		problems = append(problems, "failing")
	}
	if t.Missed != (client.Missed{}) {
		problems = append(problems, "missed")
	}
	if len(problems) == 0 {
		return t.State.String()
	}
	return t.State.String() + " (" + strings.Join(problems, ", ") + ")"
}

// failedAttempts counts the attempts that have failed since the last success, or those of a timer that has finished.
func failedAttempts(t client.TimerStatus) int64 {
	return max(t.FailuresInARow, int64(t.Attempt))
}

// failedAttemptsRow shows failedAttempts. Where the count can span several runs, it says so.
func failedAttemptsRow(t client.TimerStatus) render.Row {
	count, ofThisRun := failedAttempts(t), int64(t.Attempt)
	text := fmt.Sprint(count)
	if count > ofThisRun || (t.Repeat != client.Repeat{} && t.Finished.IsZero()) {
		text += " in a row"
	}
	if count > ofThisRun && ofThisRun > 0 {
		text += fmt.Sprintf(", %d of them in this run", ofThisRun)
	}
	return render.Row{Name: "failed attempts", Value: text}
}

// healthRows show how a timer's runs are going. All are empty for a timer that has not run.
func healthRows(t client.TimerStatus, now time.Time) []render.Row {
	var missed, lastFailure string
	if t.Missed != (client.Missed{}) {
		missed = fmt.Sprintf("the run of %s; as of %s: %s",
			render.Timestamp(t.Missed.Due), render.TimestampFrom(t.Missed.At, now), render.Safe(t.Missed.Reason))
	}
	if !t.LastFailure.IsZero() {
		lastFailure = render.TimestampFrom(t.LastFailure, now)
		if t.LastError == "" && t.LastFailureError != "" { // otherwise the row "last error" has all of it
			lastFailure += ": " + render.Safe(firstLine(t.LastFailureError))
		}
	}
	var recent []string
	for _, outcome := range t.RecentOutcomes[:min(len(t.RecentOutcomes), recentRunsShown)] {
		recent = append(recent, outcome.String())
	}
	return []render.Row{
		{Name: "missed", Value: missed},
		{Name: "last success", Value: render.TimestampFrom(t.LastSuccess, now)},
		{Name: "last failure", Value: lastFailure},
		{Name: "recent runs", Value: strings.Join(recent, ", ")},
	}
}

// recentRunsShown is how many outcomes fit on a line.
const recentRunsShown = 5
