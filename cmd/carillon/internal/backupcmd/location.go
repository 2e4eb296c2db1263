package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/roots"
	"github.com/carillon-timers/carillon/node/archive"
)

// A location is a path or an S3 URL. It names one backup, or the destination of scheduled backups.

// invalidLocation does not repeat the location, because a URL may have been given with keys in it.
func invalidLocation(err error) error { return exit.Usagef("invalid FILE: %w", err) }

// splitLocation is archive.Split for a command.
func splitLocation(location string) (*archive.Archive, string, error) {
	if archive.IsURL(location) {
		roots.Trust()
	}
	parent, name, err := archive.Split(location)
	if err != nil {
		return nil, "", invalidLocation(err)
	}
	return parent, name, nil
}

func listBackups(ctx context.Context, location string) ([]archive.Backup, error) {
	if archive.IsURL(location) {
		roots.Trust()
	}
	destination, err := archive.New(location)
	if err != nil {
		return nil, invalidLocation(err)
	}
	return destination.List(ctx)
}

// openLocation opens a backup, or the newest one in a destination. It returns the location of what it has opened.
// running is the ID of the cluster that is to get the backup, or empty.
func openLocation(ctx context.Context, location, running string) (io.ReadCloser, string, error) {
	file, err := openFile(ctx, location)
	if !errors.Is(err, errNoFile) {
		return file, location, err
	}
	all, err := listBackups(ctx, location)
	if err != nil {
		return nil, "", err
	}
	newest, err := newestBackup(location, all, running)
	if err != nil {
		return nil, "", err
	}
	file, err = openFile(ctx, newest.Location)
	return file, newest.Location, err
}

// errNoFile says that a location is a directory, or an S3 URL that names no object.
var errNoFile = errors.New("no such backup")

func openFile(ctx context.Context, location string) (io.ReadCloser, error) {
	if !archive.IsURL(location) {
		if info, err := os.Stat(location); err == nil && info.IsDir() {
			return nil, errNoFile
		}
		return os.Open(location)
	}
	parent, name, err := splitLocation(location)
	if err != nil {
		return nil, errNoFile // it may be a whole bucket; if it is malformed, listing it says so
	}
	file, err := parent.Open(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNoFile
	}
	return file, err
}

// newestBackup refuses to choose where the newest backup may well be the wrong one. After a total loss, it is that of the
// new, nearly empty cluster.
func newestBackup(location string, all []archive.Backup, running string) (archive.Backup, error) {
	if len(all) == 0 {
		return archive.Backup{}, fmt.Errorf("%s: it is no backup, and holds no scheduled backups", location)
	}
	if newest := newestOfEachCluster(all); len(newest) > 1 {
		var choices []string
		for _, b := range newest {
			choice := b.Location
			if b.ClusterID == running {
				choice += " (the running cluster's own)"
			}
			choices = append(choices, choice)
		}
		return archive.Backup{}, exit.Usagef("%s holds backups of %d clusters, so name one backup; the newest of each: %s",
			location, len(newest), strings.Join(choices, " or "))
	}
	if all[0].Partial {
		return archive.Backup{}, exit.Usagef("the newest backup in %s is partial, so name one backup; "+
			"carillon restore --list shows them", location)
	}
	return all[0], nil
}

// newestOfEachCluster takes and returns backups with the newest first.
func newestOfEachCluster(all []archive.Backup) []archive.Backup {
	var newest []archive.Backup
	for _, b := range all {
		if !slices.ContainsFunc(newest, func(seen archive.Backup) bool { return seen.ClusterID == b.ClusterID }) {
			newest = append(newest, b)
		}
	}
	return newest
}

// listedBackup is a line of restore --list.
type listedBackup struct {
	archive.Backup
	File string
}

// JSONFields lists what -o json prints.
func (listedBackup) JSONFields() string { return `file taken cluster_id bytes partial encrypted` }

func printBackups(cmd *cobra.Command, location string) error {
	all, err := listBackups(cmd.Context(), location)
	if err != nil {
		return err
	}
	if newest := newestOfEachCluster(all); len(newest) > 1 {
		render.Warn(cmd.ErrOrStderr(), fmt.Sprintf("these are backups of %d clusters. After a total loss, the newest (of %s) may be "+
			"the new cluster's own, without the old timers; carillon cluster status shows the running cluster's ID",
			len(newest), newest[0].ClusterID))
	}
	listed := make([]listedBackup, len(all))
	for i, b := range all {
		listed[i] = listedBackup{Backup: b, File: b.Location}
	}
	header := []string{"TAKEN", "CLUSTER", "BYTES", "PARTIAL", "FILE"}
	return render.List(cmd.OutOrStdout(), formatOf(cmd), listed, header, func(b listedBackup) []any {
		return []any{render.Timestamp(b.Taken), b.ClusterID, b.Bytes, b.Partial, b.File}
	})
}

func formatOf(cmd *cobra.Command) render.Format {
	return render.Format(cmd.Flag("output").Value.String())
}
