package exportcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/linesort"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const (
	// writeBytes is how much of an export is written at a time.
	writeBytes = 64 << 10
	// sortBytes is how much of an export is sorted in memory at a time.
	sortBytes = 32 << 20
)

// NewExportCommand returns the export command.
func NewExportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print the timers of a namespace as JSON lines",
		Args:  cliflag.Args(),
		Long: `Print the pending and paused timers of a namespace, one JSON object per line, in the form that
"carillon import" reads. The lines are sorted by ID, and come once all timers are read. A large
export is sorted in a temporary file in $TMPDIR.

Unlike a backup, an export reads one shard after the other, so it is not a snapshot of one moment.
It does not include calendars or the history of runs.`,
		Example: "  carillon export > timers.jsonl\n  carillon export --namespace shop --prefix order- > orders.jsonl",
	}
	prefix := cmd.Flags().String("prefix", "", "only timers whose ID starts with this `text`")
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, _ []string) error {
		return export(ctx, s, *prefix, sortBytes)
	})
}

// export prints the timers with a prefix. The cluster gives them fastest in no order, so they are sorted here. Where
// there is no room for that, the cluster lists them by ID, slowly.
func export(ctx context.Context, s *conn.Session, prefix string, memoryBytes int) error {
	out := bufio.NewWriterSize(s.Out, writeBytes)
	err := printSorted(ctx, s, prefix, memoryBytes, out)
	if errors.Is(err, linesort.ErrTempFile) {
		render.Warn(s.Errs, err.Error()+"; exporting at the pace of a list, which is much slower")
		err = printListed(ctx, s, prefix, out)
	}
	flushErr := out.Flush() // also after an error, so that the last line is whole
	if err != nil {
		return fmt.Errorf("the export is incomplete: %w", err)
	}
	return flushErr
}

func printSorted(ctx context.Context, s *conn.Session, prefix string, memoryBytes int, out io.Writer) error {
	sorter := linesort.New(memoryBytes)
	defer sorter.Close()
	read := &progress{report: s.Progress()}
	err := s.Export(ctx, prefix, func(page []client.TimerStatus) (err error) {
		read.add(len(page))
		var line []byte
		for i := range page {
			line, err = appendLine(line[:0], &page[i])
			if err != nil {
				return err
			}
			if err := sorter.Add(page[i].ID, line); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if read.timers == 0 {
		s.Notef("no timers to export")
	}
	return sorter.WriteAll(ctx, out)
}

// progress tells how many timers have been read, since no line is printed before the last.
type progress struct {
	mu     sync.Mutex
	report func(format string, args ...any) // guarded by mu
	timers int                              // guarded by mu
}

func (p *progress) add(timers int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.timers += timers
	p.report("%s timers read", render.Thousands(int64(p.timers)))
}

func printListed(ctx context.Context, s *conn.Session, prefix string, out io.Writer) error {
	var line []byte
	for timer, err := range s.List(ctx, client.ListQuery{Prefix: prefix, Limit: batchSize}) {
		if err != nil {
			return err
		}
		line, err = appendLine(line[:0], &timer)
		if err != nil {
			return err
		}
		if _, err := out.Write(line); err != nil {
			return err
		}
	}
	return nil
}

func appendLine(to []byte, timer *client.TimerStatus) ([]byte, error) {
	timer.Health = client.Health{} // an import does not take it over
	return render.AppendJSON(to, timer)
}
