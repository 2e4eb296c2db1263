package exportcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/textfile"
)

// batchSize is how many timers one call imports or lists.
const batchSize = 1000

const importHelp = `Schedule the timers in a JSON or CSV file, in the namespace of --namespace. FILE may be - for
standard input.

The file has one timer per line, as "carillon export" prints them. Indented objects and arrays work
too, and so do the field names of the HTTP API (at, in, cron, text). The payload field is plain
text.

In CSV, the first line names the fields, such as id,at,queue,text. Commas, semicolons or tabs
separate the cells, and an empty cell is unset. The cells of labels, headers, retry, repeat and json
are JSON.

If any line cannot be parsed, nothing is scheduled. A timer that is already pending is left as it
is, unless you give --replace.

An exported timer keeps its pause, its position in its window, the --max-wait of a touch, and the
counts of its runs. Its attempts start from 0 again.`

// NewImportCommand returns the import command.
func NewImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Schedule timers from a file of JSON lines or CSV",
		Long:  importHelp,
		Example: `  carillon import timers.jsonl
  echo '{"id": "tea", "due": "2030-01-31T08:00:00Z", "queue": "kitchen", "payload": "green"}' | carillon import -`,
		Args: cliflag.Args("FILE"),
	}
	replace := cmd.Flags().Bool("replace", false, "replace timers that are already pending")
	return conn.LongTimerCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		text, err := textfile.Read(cmd.InOrStdin(), args[0])
		if err != nil {
			return err
		}
		im := importer{session: s, ifExists: client.Keep}
		if *replace {
			im.ifExists = client.Replace
		}
		return im.run(ctx, text)
	})
}

// timerLine is a timer with the number of the line on which it begins.
type timerLine struct {
	client.TimerStatus
	number int
}

// totals count the outcomes of an import.
type totals struct{ Imported, Kept, Failed int }

// JSONFields lists what -o json prints.
func (totals) JSONFields() string { return `imported kept failed` }

// importer is one run of the import command.
type importer struct {
	session  *conn.Session
	ifExists client.IfExists

	totals           totals
	warnedOfStepwise bool
}

func (im *importer) run(ctx context.Context, text []byte) error {
	s := im.session
	now := s.Now()
	parseOnly := func([]timerLine) error { return nil }
	if err := eachBatch(ctx, text, now, parseOnly); err != nil {
		return err
	}
	if len(bytes.TrimSpace(text)) == 0 {
		render.Warn(s.Errs, "the file is empty; did the export fail?")
	}

	report := s.Progress()
	err := eachBatch(ctx, text, now, func(lines []timerLine) (err error) {
		report("line %d", lines[0].number)
		for len(lines) > 0 && err == nil {
			lines, err = im.importBatch(ctx, lines)
		}
		return err
	})
	if err == nil && im.totals.Failed > 0 {
		err = fmt.Errorf("import: %s refused", render.Plural(im.totals.Failed, "timer"))
	}

	printErr := s.Print(im.totals, []render.Row{
		{Name: "imported", Value: fmt.Sprint(im.totals.Imported)},
		{Name: "kept", Value: fmt.Sprint(im.totals.Kept)},
		{Name: "failed", Value: fmt.Sprint(im.totals.Failed)},
	})
	return errors.Join(err, printErr)
}

// importBatch makes one call, and returns the lines that should be sent again. Under a rate limit, a batch can take
// longer than --timeout. So lines that ran out of time are retried, for as long as each call imports something.
func (im *importer) importBatch(ctx context.Context, lines []timerLine) (retry []timerLine, firstErr error) {
	timers := make([]client.TimerStatus, len(lines))
	for i := range lines {
		lines[i].IfExists = im.ifExists
		timers[i] = lines[i].TimerStatus
	}
	results, _ := im.session.Import(ctx, timers) // each result has its own error
	progressed := slices.ContainsFunc(results, func(r client.ScheduleResult) bool { return r.Err == nil })

	for i, result := range results {
		if refusesImportedState(result.Err) && firstErr == nil {
			if !im.warnedOfStepwise {
				render.Warn(im.session.Errs, stepwiseWarning)
				im.warnedOfStepwise = true
			}
			result.Scheduled, result.Err = importStepwise(ctx, im.session, &lines[i])
		}
		if progressed && errors.Is(result.Err, context.DeadlineExceeded) {
			retry = append(retry, lines[i])
			continue
		}
		err := im.record(lines[i].number, result)
		if firstErr == nil {
			firstErr = err
		}
	}
	return retry, firstErr
}

// record counts the outcome of one line. An invalid timer is reported and skipped; any other error ends the import.
func (im *importer) record(line int, result client.ScheduleResult) error {
	_, invalid := errors.AsType[*client.InvalidError](result.Err)
	switch {
	case invalid:
		im.totals.Failed++
		im.session.Notef("line %d: %s", line, render.OneLine(result.Err.Error()))
	case result.Err != nil:
		im.totals.Failed++
		return fmt.Errorf("line %d: %w", line, result.Err)
	case result.Kept:
		im.totals.Kept++
	default:
		im.totals.Imported++
	}
	return nil
}
