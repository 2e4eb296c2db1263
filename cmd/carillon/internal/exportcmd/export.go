package exportcmd

import (
	"bufio"
	"context"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// NewExportCommand returns the export command.
func NewExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print the timers of a namespace as JSON lines",
		Args:  cliflag.Args(),
		Long: `Print the pending and paused timers of a namespace, one JSON object per line, in the form that
"carillon import" reads.

Unlike a backup, an export is read page by page, so it is not a snapshot of one moment. It does not
include calendars or the history of runs.`,
		Example: "  carillon export > timers.jsonl\n  carillon export --namespace shop --prefix order- > orders.jsonl",
	}
	prefix := cmd.Flags().String("prefix", "", "only timers whose ID starts with this `text`")
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		out := bufio.NewWriter(s.Out)
		for t, err := range s.List(ctx, client.ListQuery{Prefix: *prefix, Limit: batchSize}) {
			if err != nil {
				return err
			}
			t.Health = client.Health{} // an import does not take it over
			if err := render.JSON(out, t); err != nil {
				return err
			}
		}
		return out.Flush()
	})
}
