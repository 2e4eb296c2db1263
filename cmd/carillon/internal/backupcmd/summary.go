package backupcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node"
)

// backupFile is the printed summary of a backup.
type backupFile struct {
	node.BackupInfo
	File      string
	Encrypted bool
	// LeftOutShards and StaleSettings repeat BackupInfo.Partial for JSON.
	LeftOutShards []int
	StaleSettings bool
	// Paused and TokensAdded are the result of a restore.
	Paused      int64
	TokensAdded int
}

// JSONFields lists what -o json prints.
func (backupFile) JSONFields() string {
	return `file timers taken cluster_id paused? tokens? tokens_added? encrypted? left_out_shards? stale_settings?`
}

func summarize(file string, info node.BackupInfo, encrypted bool) backupFile {
	b := backupFile{BackupInfo: info, File: file, Encrypted: encrypted}
	if b.Partial != nil {
		b.LeftOutShards = b.Partial.LeftOut
		b.StaleSettings = b.Partial.StaleSettings
	}
	return b
}

func (b backupFile) rows() []render.Row {
	rows := []render.Row{
		{Name: "file", Value: render.Safe(b.File)},
		{Name: "timers", Value: fmt.Sprint(b.Timers)},
		{Name: "taken", Value: render.Timestamp(b.Taken)},
		{Name: "of cluster", Value: render.Safe(b.ClusterID)},
	}
	if b.Tokens > 0 {
		rows = append(rows, render.Row{Name: "tokens", Value: fmt.Sprint(b.Tokens)})
	}
	if b.Encrypted {
		rows = append(rows, render.Row{Name: "encrypted", Value: "yes"})
	}
	if b.Partial != nil {
		rows = append(rows, render.Row{Name: "partial", Value: describePartial(b.Partial)})
	}
	return rows
}

// restoredRows are the rows that follow those of the file after a restore or a merge.
func (b backupFile) restoredRows() []render.Row {
	var rows []render.Row
	if b.Tokens > 0 {
		rows = append(rows, render.Row{Name: "tokens added", Value: fmt.Sprint(b.TokensAdded)})
	}
	if b.Paused > 0 {
		rows = append(rows, render.Row{
			Name:  "paused",
			Value: fmt.Sprint(b.Paused, " at-most-once timers may have fired since the backup; resume or cancel them"),
		})
	}
	return rows
}

func (b *backupFile) setRestored(restored client.Restored) {
	b.Paused = restored.Paused
	b.TokensAdded = restored.Tokens
}

func describePartial(p *node.PartialBackup) string {
	var lacks []string
	if len(p.LeftOut) > 0 {
		ids := strings.ReplaceAll(strings.Trim(fmt.Sprint(p.LeftOut), "[]"), " ", ", ")
		lacks = append(lacks, fmt.Sprintf("it lacks the timers of %d of %d shards, which had no leader: %s",
			len(p.LeftOut), p.Shards, ids))
	}
	if p.StaleSettings {
		lacks = append(lacks, "its settings may be out of date, because the metadata group had no leader")
	}
	return strings.Join(lacks, "; ")
}

// warnIfPartial writes to standard error, which a cron job mails even if the summary is discarded.
func warnIfPartial(errs io.Writer, info node.BackupInfo) {
	if info.Partial != nil {
		render.Warn(errs, "the backup is partial: "+describePartial(info.Partial))
	}
}
