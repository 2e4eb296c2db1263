package timercmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const previewHelp = `Show the next due times of a recurrence rule, in UTC and in the rule's time zone. Nothing is
scheduled.

A cron expression has five fields: minute, hour, day of month, month and day of week. A sixth field
in front gives the second. You can also write @yearly, @monthly, @weekly, @daily or @hourly. Months
and weekdays can be names, and both 0 and 7 mean Sunday.

If both day fields are restricted, a day must match either of them. If one begins with *, or the day
of week with & (13 * &FRI), a day must match both. The day of month can be L (the last day), L-2,
15W (the weekday nearest to the 15th) or LW. The day of week can be MON#1 (the first Monday) or FRIL
(the last Friday).

Quartz and AWS number the weekdays from 1 (Sunday), so give --dialect for their expressions.
cron(...) and rate(...) are read as AWS.

When daylight saving time changes, an expression whose hour field begins with * follows elapsed
time. Any other follows the local clock: runs in the skipped hour fire once, right after the change,
and a run in the repeated hour fires only the first time. See docs/reference/cron.md.`

// NewPreviewCommand returns the preview command.
func NewPreviewCommand() *cobra.Command {
	var rule ruleFlags
	var from string
	query := client.PreviewQuery{Count: 10}
	cmd := &cobra.Command{
		Use:   "preview (--cron EXPRESSION | --every INTERVAL | --period PERIOD) [--zone ZONE]",
		Short: "Show when a recurrence rule would fire",
		Long:  previewHelp,
		Example: `  carillon preview --cron "0 9 * * 1-5" --zone Europe/Berlin
  carillon preview --cron "30 2 * * *" --zone America/New_York --from 2026-03-07T00:00:00Z --count 3
  carillon preview --cron "0 15 10 ? * 6L" --dialect quartz
  carillon preview --every 90s --start 2030-01-01T00:00:00Z
  carillon preview --cron "0 0 29 2 *" -o json | jq -r '.times[].due'`,
		Args: cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if !hasRule(cmd.Flags()) {
				return exit.Missing(ruleFlagNames)
			}
			times := instant.NewParser(cmd.Context(), rule.Zone)
			query.Repeat, err = rule.readRule(cmd.Flags(), times)
			if err != nil {
				return err
			}
			query.From, err = times.Flag("--from", from)
			if err != nil {
				return err
			}
			instant.Anchor(cmd.Context(), "", &query.Repeat, rule.start, rule.end)
			return rule.checkZone(cmd.Flags(), times)
		},
	}
	cliflag.Section(cmd.Flags(), "Recurrence", func(f *pflag.FlagSet) { rule.registerRule(f, "--from") })
	cmd.Flags().StringVar(&from, "from", "", "show the due times after this `timestamp` (default now)")
	cliflag.IntVar(cmd.Flags(), &query.Count, "count", 1, 1000, "show this `number` of due times, at most 1000")
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		if query.From.IsZero() {
			query.From = s.TestTime
		}
		preview, err := s.Preview(ctx, query)
		if err != nil {
			return err
		}
		return printPreview(s.Out, s.Format, preview)
	})
}

func printPreview(w io.Writer, f render.Format, p client.Preview) error {
	if f == render.FormatJSON {
		return render.JSON(w, p)
	}
	var rows [][]string
	for _, t := range p.Times {
		rows = append(rows, []string{
			render.Timestamp(t.Due),
			render.Safe(t.Local),
			render.Safe(t.ZoneName),
			render.Safe(t.Weekday),
			render.Safe(strings.Join(t.Notes, "; ")),
		})
	}
	if err := render.Table(w, []string{"DUE", "LOCAL", "ZONE", "DAY", "NOTES"}, rows); err != nil {
		return err
	}
	end := "nothing more is due within 100 years"
	switch {
	case p.More:
		end = "more follow"
	case len(p.Times) == 0:
		end = "nothing is due within 100 years"
	}
	_, err := fmt.Fprintf(w, "%s; times of %s by the IANA database %s\n",
		end, render.Safe(p.Zone), render.Safe(p.ZoneVersion))
	if err != nil || p.Description == "" { // an older node has none
		return err
	}
	rule := render.Safe(p.Description)
	if p.Cron != "" {
		rule += fmt.Sprintf(" (%s)", render.Safe(p.Cron))
	}
	if !p.End.IsZero() {
		rule += ", until " + render.Timestamp(p.End)
	}
	_, err = fmt.Fprintln(w, "due "+rule)
	return err
}
