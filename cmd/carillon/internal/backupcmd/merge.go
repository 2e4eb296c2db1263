package backupcmd

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

// mergedFile is the printed summary of a merge.
type mergedFile struct {
	backupFile
	Namespace                            string
	Added, Existing, Finished, Cancelled int64
}

// JSONFields lists what -o json prints.
func (mergedFile) JSONFields() string {
	return backupFile{}.JSONFields() + ` namespace? added existing finished cancelled`
}

func (m mergedFile) rows() []render.Row {
	ofFile := m.backupFile.rows()
	var rows []render.Row
	if m.Namespace != "" {
		timers := slices.IndexFunc(ofFile, func(row render.Row) bool { return row.Name == "timers" })
		ofFile[timers].Value = fmt.Sprint(m.Timers, " in the whole file")
		rows = append(rows, render.Row{Name: "namespace", Value: render.Safe(m.Namespace)})
	}
	rows = append(rows,
		render.Row{Name: "added", Value: fmt.Sprint(m.Added)},
		render.Row{Name: "existing", Value: fmt.Sprint(m.Existing)},
	)
	if m.Finished > 0 {
		rows = append(rows, render.Row{
			Name:  "finished",
			Value: fmt.Sprint(m.Finished, " fired, expired or died since the backup"),
		})
	}
	if m.Cancelled > 0 {
		rows = append(rows, render.Row{
			Name:  "cancelled",
			Value: fmt.Sprint(m.Cancelled, " since the backup; --include-cancelled brings such timers back"),
		})
	}
	return slices.Concat(ofFile, rows, m.restoredRows())
}

func mergeBackup(ctx context.Context, s *conn.Session, backup *checkedBackup, options client.MergeOptions) error {
	var merged client.Merged
	err := backup.send(ctx, s, func(content io.Reader) (err error) {
		merged, err = s.Merge(ctx, content, options)
		return err
	})
	if err != nil {
		if clusterFailed(err) || ctx.Err() != nil {
			s.Notef("The merge is not complete. What it has added stays, and you can run it again.")
		}
		return err
	}
	backup.summary.setRestored(merged.Restored)
	summary := mergedFile{
		backupFile: backup.summary,
		Namespace:  options.Namespace,
		Added:      merged.Timers,
		Existing:   merged.Existing,
		Finished:   merged.Finished,
		Cancelled:  merged.Cancelled,
	}
	return s.Print(summary, summary.rows())
}
