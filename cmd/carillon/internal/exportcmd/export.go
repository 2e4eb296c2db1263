package exportcmd

import (
	"bufio"
	"context"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// writeBytes is how much of an export is written at a time.
const writeBytes = 64 << 10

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
		return export(ctx, s, client.ListQuery{Prefix: *prefix, Limit: batchSize, Export: true})
	})
}

// export prints the timers of a query. It reads the next page while it prints one.
func export(ctx context.Context, s *conn.Session, query client.ListQuery) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pages := make(chan []client.TimerStatus)
	var readErr error
	var reader sync.WaitGroup
	reader.Go(func() {
		defer close(pages)
		readErr = readPages(ctx, s, query, pages)
	})
	err := printPages(s.Out, pages)
	cancel()
	reader.Wait()
	if err != nil {
		return err
	}
	return readErr
}

func readPages(ctx context.Context, s *conn.Session, query client.ListQuery, pages chan<- []client.TimerStatus) error {
	for {
		page, err := s.ListPage(ctx, query)
		if err != nil {
			return err
		}
		select {
		case pages <- page.Timers:
		case <-ctx.Done():
			return ctx.Err()
		}
		if page.Next == "" {
			return nil
		}
		query.Cursor = page.Next
	}
}

func printPages(to io.Writer, pages <-chan []client.TimerStatus) error {
	out := bufio.NewWriterSize(to, writeBytes)
	for page := range pages {
		for _, timer := range page {
			timer.Health = client.Health{} // an import does not take it over
			if err := render.JSON(out, timer); err != nil {
				return err
			}
		}
	}
	return out.Flush()
}
