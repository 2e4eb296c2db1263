package timercmd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewDeadCommand returns the dead command.
func NewDeadCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dead",
		Short: "List, retry or delete dead letters",
		Long: `List, retry or delete dead letters. A timer becomes a dead letter when it runs out of attempts
(schedule --max-attempts), or when its consumer refuses it permanently (work --refuse-code, Refuse
in an SDK, or status 410 from a webhook). Carillon keeps a dead letter until you redrive or purge
it. See docs/guides/retries.md.`,
		Example: `  carillon dead list
  carillon dead groups
  carillon dead redrive --all --queue mail
  carillon dead purge KEY`,
	}
	redrive := deadLetterAction{
		name:  "redrive",
		done:  "redriven",
		short: "Retry dead letters: turn them back into timers that are due now",
		long: `Turn dead letters back into timers. Each keeps its ID, is due now, and starts with no failed
attempts. If another timer has taken the ID, the dead letter stays. A run of a recurring timer that
still exists gets the ID "{ID}@MILLISECONDS".`,
		call: (*client.Client).Redrive,
	}
	purge := deadLetterAction{
		name:  "purge",
		done:  "purged",
		short: "Delete dead letters permanently",
		long:  "Delete dead letters permanently.",
		call:  (*client.Client).Purge,
	}
	return cliflag.Group(cmd,
		newDeadListCommand(),
		newDeadGroupsCommand(),
		newDeadLetterCommand(redrive),
		newDeadLetterCommand(purge),
	)
}

// registerLetterFilters defines the flags that select dead letters. condition begins their descriptions.
func registerLetterFilters(f *pflag.FlagSet, query *client.DeadQuery, condition string) {
	f.StringVar(&query.Queue, "queue", "", condition+"only dead letters of this `queue`")
	f.StringVar(&query.Search, "search", "",
		condition+"only dead letters whose timer ID or last error contains this `text`, in upper or lower case")
	f.StringVar(&query.ErrorGroup, "error-group", "",
		condition+"only dead letters of the group with this `name`; see carillon dead groups")
}

func newDeadListCommand() *cobra.Command {
	var query client.DeadQuery
	var limit limitFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List dead letters, newest first",
		Example: `  carillon dead list
  carillon dead list --search timeout
  carillon dead list --queue mail -o json | jq -r '.[] | .key + " " + .last_error'`,
		Args:    cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) error { return limit.check(cmd.Flags()) },
	}
	registerLetterFilters(cmd.Flags(), &query, "")
	limit.register(cmd.Flags(), "dead letters")
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		query.NewestFirst = true
		list, last, err := readLetters(ctx, s, query, limit.most())
		if refusesNewestFirst(err) && query.Search == "" && query.ErrorGroup == "" {
			fmt.Fprintln(s.Errs, "carillon: listing by shard, because some nodes are too old to sort dead letters")
			query.NewestFirst = false
			list, last, err = readLetters(ctx, s, query, limit.most())
		}
		if err != nil {
			return err
		}
		if err := printLetters(s, list, s.Now()); err != nil {
			return err
		}
		if last.Next != "" {
			shown := fmt.Sprint("the first ", len(list))
			if query.NewestFirst {
				shown = fmt.Sprint("the newest ", len(list), " of ", render.Thousands(last.Total))
			}
			fmt.Fprintf(s.Errs, "carillon: showing %s; use --limit or --all for more\n", shown)
		}
		return nil
	})
}

// readLetters reads at most so many dead letters. It also returns the last page.
func readLetters(
	ctx context.Context, s *conn.Session, query client.DeadQuery, most int,
) (list []deadTimer, last client.DeadPage, err error) {
	for {
		query.Cursor, query.Limit = last.Next, min(most-len(list), pageByTime)
		last, err = s.DeadLetterPage(ctx, query)
		for _, l := range last.Letters {
			timer := client.TimerStatus{Timer: l.Timer, Namespace: l.Namespace, Shard: l.Shard, Attempt: l.Attempts}
			list = append(list, deadTimer{DeadLetter: l, Timer: timer})
		}
		if err != nil || last.Next == "" || len(list) >= most {
			return list, last, err
		}
	}
}

// refusesNewestFirst reports that the cluster has nodes that are too old to sort dead letters.
func refusesNewestFirst(err error) bool {
	refused, ok := errors.AsType[*client.InvalidError](err)
	return ok && (refused.Field == "newest_first" || refused.Field == "ListDeadLettersRequest")
}

func newDeadGroupsCommand() *cobra.Command {
	var query client.DeadQuery
	cmd := &cobra.Command{
		Use:   "groups",
		Short: "Count dead letters by their errors",
		Long: `Count dead letters by their last errors, and show the 100 largest groups. A group is named by the
first line of the error, with * in place of each word that has a digit, except for status codes.
Pass the name as --error-group to list, redrive or purge.`,
		Example: `  carillon dead groups
  carillon dead groups --queue mail`,
		Args: cliflag.Args(),
	}
	registerLetterFilters(cmd.Flags(), &query, "")
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		groups, err := s.ErrorGroups(ctx, query)
		if err != nil {
			return err
		}
		const maxNameBytes = 90
		isLong := func(g client.ErrorGroup) bool { return len(g.Name) > maxNameBytes }
		if s.Format == render.FormatTable && slices.ContainsFunc(groups, isLong) {
			defer s.Notef("Long names are shortened. --error-group needs the whole name, which -o json has.")
		}
		header := []string{"COUNT", "LAST DIED", "ERROR GROUP"}
		return render.List(s.Out, s.Format, groups, header, func(g client.ErrorGroup) []any {
			return []any{render.Thousands(g.Count), render.Relative(g.LastDied.Sub(s.Now())), shorten(g.Name, maxNameBytes)}
		})
	})
}

// deadTimer is a dead letter whose timer is printed as get prints it.
type deadTimer struct {
	client.DeadLetter
	Timer client.TimerStatus
}

// JSONFields lists what -o json prints.
func (deadTimer) JSONFields() string {
	return `key died reason last_error? attempts shard timer`
}

func printLetters(s *conn.Session, list []deadTimer, now time.Time) error {
	return render.List(s.Out, s.Format, list, []string{
		"KEY",
		"DIED",
		"TIMER",
		"TARGET",
		"REASON",
		"ATTEMPTS",
		"LAST ERROR",
	}, func(l deadTimer) []any {
		return []any{
			l.Key,
			render.Relative(l.Died.Sub(now)),
			l.Timer.ID,
			target(l.Timer.Timer),
			l.Reason.String(),
			l.Attempts,
			shortError(l.LastError),
		}
	})
}

// deadLetterAction is what differs between redrive and purge.
type deadLetterAction struct {
	name  string
	done  string // the past participle, which names the count in the output
	short string
	long  string
	call  func(*client.Client, context.Context, client.Letters) (int64, error)
}

const deadKeysHelp = `"carillon dead list" shows the keys. If some dead letters could not be handled, the exit code is
1, or 3 if the first of them does not exist.`

func newDeadLetterCommand(action deadLetterAction) *cobra.Command {
	var letters client.Letters
	var filters client.DeadQuery
	cmd := &cobra.Command{
		Use:   action.name + " (KEY... | --all [--queue QUEUE] [--search TEXT] [--error-group NAME])",
		Short: action.short,
		Long:  action.long + "\n\n" + deadKeysHelp,
		Example: fmt.Sprintf(`  carillon dead %[1]s 13-000000000000000900000001
  carillon dead %[1]s --all --queue mail
  carillon dead %[1]s --all --error-group "HTTP 503 Service Unavailable"
  carillon dead list -o json | jq -r '.[].key' | xargs carillon dead %[1]s`, action.name),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case letters.All && len(args) > 0:
				return exit.Conflict("a KEY", "--all")
			case !letters.All && len(args) == 0:
				return cliflag.MissingArg(cmd, "KEY or --all")
			case letters.All: // with keys, a preset filter does not count
				letters.Queue, letters.Search, letters.ErrorGroup = filters.Queue, filters.Search, filters.ErrorGroup
			}
			for _, flag := range []string{"queue", "search", "error-group"} {
				if !letters.All && cliflag.OnCommandLine(cmd.Flags(), flag) {
					return exit.Requires("--"+flag, "--all")
				}
			}
			letters.Keys = args
			if letters.RequestID == "" {
				letters.RequestID = rand.Text()
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&letters.All, "all", false, "select all dead letters of the namespace that match the filters")
	registerLetterFilters(cmd.Flags(), &filters, "with --all: ")
	cliflag.RequestIDVar(cmd.Flags(), &letters.RequestID)
	return conn.TimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		count, err := action.call(s.Client, ctx, letters)
		partial, isPartial := errors.AsType[*client.LettersError](err)
		if err != nil && !isPartial {
			return withRetryHint(err, letters.RequestID)
		}
		return errors.Join(printDone(s, action.done, count, partial), err)
	})
}

func printDone(s *conn.Session, done string, n int64, partial *client.LettersError) error {
	type failureJSON struct {
		Key   string `json:"key"`
		Error string `json:"error"`
	}
	failed := []failureJSON{}
	rows := []render.Row{{Name: done, Value: fmt.Sprint(n)}}
	if partial != nil {
		for _, x := range partial.Failed {
			failed = append(failed, failureJSON{Key: x.Key, Error: x.Err.Error()})
		}
		rows = append(rows, render.Row{Name: "stay dead", Value: fmt.Sprint(len(failed))})
	}
	return s.Print(map[string]any{done: n, "failed": failed}, rows)
}
