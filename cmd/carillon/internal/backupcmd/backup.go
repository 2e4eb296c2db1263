package backupcmd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node"
	"github.com/carillon-timers/carillon/node/archive"
)

const backupHelp = `Write a backup of all timers and dead letters, as they are at one moment. An existing FILE is
replaced only when the new backup is complete. FILE may be - for standard output, or a URL such as
s3://bucket/timers.backup.

To have the cluster take backups by itself, see carillon server --backup-to, and
docs/operations/backup.md.`

// streamAttempts is how often a backup or a restore is started if nodes fail during it.
const streamAttempts = 3

// retryFromStart calls transfer, and repeats that if the cluster fails midway.
func retryFromStart(ctx context.Context, s *conn.Session, transfer func() error) error {
	for attempt := 1; ; attempt++ {
		err := transfer()
		if attempt == streamAttempts || ctx.Err() != nil || !clusterFailed(err) {
			return err
		}
		s.Notef("starting over after: %s", render.OneLine(err.Error()))
	}
}

func clusterFailed(err error) bool {
	_, timedOut := errors.AsType[*conn.TimeoutError](err)
	return !timedOut && (errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown))
}

type backupOptions struct {
	connection conn.Flags
	request    client.BackupOptions
	encryptTo  []string
	recipients archive.Recipients
}

// NewBackupCommand returns the backup command.
func NewBackupCommand() *cobra.Command {
	var o backupOptions
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Write a consistent backup of all timers and dead letters to a file",
		Long:  backupHelp,
		Example: `  carillon backup timers.backup
  carillon backup timers.backup --tokens
  carillon backup - > timers.backup`,
		Args: cliflag.Args("FILE"),
	}
	f := cmd.Flags()
	f.BoolVar(&o.request.IncludeTokens, "tokens", false, "include the access tokens")
	f.StringSliceVar(&o.encryptTo, "encrypt-to", nil,
		"encrypt the backup to these public `keys` of age-keygen, separated by commas")
	f.BoolVar(&o.request.AllowPartial, "allow-partial", false,
		"leave out the shards that have no leader, where the backup would otherwise fail")
	o.connection.Register(f)
	return o.connection.LongCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) (err error) {
		if cmd.Flags().Changed("encrypt-to") && len(o.encryptTo) == 0 { // an unset shell variable must not turn it off
			return exit.Invalid("--encrypt-to", "", "a public key of age-keygen")
		}
		o.recipients, err = archive.ParseRecipients(o.encryptTo)
		if err != nil {
			return exit.Usagef("invalid --encrypt-to: %w", err)
		}
		if args[0] == "-" {
			_, err := o.take(ctx, s, func(content archive.Content) error { return content.Copy(s.Out) })
			return err
		}
		return o.backUpToFile(ctx, s, args[0])
	})
}

func (o *backupOptions) backUpToFile(ctx context.Context, s *conn.Session, location string) error {
	if existing, err := os.Lstat(location); err == nil && !existing.Mode().IsRegular() {
		return exit.Invalid("FILE", location, "a regular file, or - for standard output")
	}
	parent, name, err := splitLocation(location)
	if err != nil {
		return err
	}
	var info node.BackupInfo
	err = retryFromStart(ctx, s, func() (err error) {
		info, err = o.take(ctx, s, func(content archive.Content) error {
			_, err := parent.Save(ctx, name, content)
			return err
		})
		return err
	})
	if err != nil {
		return err
	}
	summary := summarize(location, info, len(o.recipients) > 0)
	return s.Print(summary, summary.rows())
}

// take streams one backup from the cluster to store, and warns if it is partial.
func (o *backupOptions) take(
	ctx context.Context, s *conn.Session, store func(archive.Content) error,
) (node.BackupInfo, error) {
	stream := archive.Pipe(ctx, func(ctx context.Context, to io.Writer) error {
		return backUp(ctx, s, o.connection.Timeout, o.request, to)
	})
	var info node.BackupInfo
	verify := func(content io.Reader) (err error) {
		info, err = node.CheckBackup(bufio.NewReader(content))
		if errors.Is(err, node.ErrNewerBackup) { // the cluster may be newer than this command
			return nil
		}
		return err
	}
	err := errors.Join(store(archive.Content{From: stream, Verify: verify, Recipients: o.recipients}), stream.Close())
	if err != nil {
		return info, err
	}
	warnIfPartial(s.Errs, info)
	if o.request.IncludeTokens && info.Tokens == 0 {
		render.Warn(s.Errs, "the backup has no tokens: the cluster has none, or the node is too old for --tokens")
	}
	return info, nil
}
