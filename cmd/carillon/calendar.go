package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
)

func newCalendarCommand() *cobra.Command {
	var calendar client.Calendar
	set := &cobra.Command{
		Use: "set NAME (--file FILE | --days DAYS)", Short: "Make a calendar, or replace it", Args: arguments("NAME"),
		Long:    "Make a calendar, or replace it. A day that is added counts at once, one that is taken away for each repeat from its next due time on.",
		Example: "  carillon calendar set holidays --file holidays.ics --days 2030-12-24..2030-12-31",
	}
	file := set.Flags().StringP("file", "f", "", "the days that the events of this iCalendar `file` touch; - is standard input")
	set.Flags().StringSliceVar(&calendar.Days, "days", nil, "these `dates` and ranges: 2030-05-01,2030-12-24..2030-12-26")
	return group(&cobra.Command{
		Use: "calendar", Short: "Keep the holidays that repeats leave out",
		Example: `  carillon calendar set holidays --file holidays.ics
  carillon schedule report --cron "0 9 * * 1-5" --zone Europe/Berlin --except holidays --queue reports`,
	}, ask(set, func(ctx context.Context, s *session, args []string) error {
		if calendar.Name = args[0]; *file != "" {
			text, err := readText(set.InOrStdin(), *file)
			if calendar.ICal = string(text); err != nil {
				return err
			}
		} else if len(calendar.Days) == 0 {
			return usagef("--file or --days is needed")
		}
		return printSingle(s, s.printCalendars)(s.PutCalendar(ctx, calendar))
	}), ask(&cobra.Command{
		Use: "list", Short: "List the calendars; as JSON with all their days", Example: "  carillon calendar list", Args: arguments(),
	}, show((*client.Client).Calendars, (*session).printCalendars)), ask(&cobra.Command{
		Use: "delete NAME", Short: "Delete a calendar: its days are left out no more", Example: "  carillon calendar delete holidays", Args: arguments("NAME"),
	}, func(ctx context.Context, s *session, args []string) error {
		err := printSingle(s, s.printCalendars)(s.DeleteCalendar(ctx, args[0]))
		if err == nil {
			fmt.Fprintln(s.errs, "It is deleted: repeats that name it are due on its days, too.")
		}
		return err
	}))
}

func (s *session) printCalendars(all []client.Calendar) error {
	return printList(s, all, []string{"CALENDAR", "ENTRIES", "NEXT", "LAST"}, func(c client.Calendar) []any {
		next := slices.IndexFunc(c.Days, func(days string) bool { return days[len(days)-len(time.DateOnly):] >= s.now().Format(time.DateOnly) })
		if next < 0 {
			return []any{c.Name, len(c.Days), "", c.Days[len(c.Days)-1]}
		}
		return []any{c.Name, len(c.Days), c.Days[next], c.Days[len(c.Days)-1]}
	})
}
