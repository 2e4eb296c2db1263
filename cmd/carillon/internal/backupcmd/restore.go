package backupcmd

import (
	"context"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clusterview"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const restoreHelp = `Restore a backup into a cluster that has no timers. The cluster may have any number of nodes and
shards. Either the whole backup is restored, or nothing.

With --merge, the cluster may be in use. It keeps the timers that it has, and gets those that it
lacks. A merge that is interrupted can be run again.

Timers that fired or were cancelled after the backup was taken come back and fire. At-most-once
timers whose due time has passed come back paused, because they may have fired already.

To look at the timers before any of them fires, restore with --hold. Then finish with --release, or
discard them with --abort.

FILE may be - for standard input, or an s3:// URL; both are checked and copied to a temporary file
first. It may also be the destination of scheduled backups, which stands for the newest one. See
docs/operations/backup.md.`

type restoreOptions struct {
	connection   conn.Flags
	check        bool
	hold         bool
	release      bool
	abort        bool
	list         bool
	merge        bool
	mergeOptions client.MergeOptions
	identityFile string
}

// NewRestoreCommand returns the restore command.
func NewRestoreCommand() *cobra.Command {
	var o restoreOptions
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a backup into an empty cluster, or merge it into one that is in use",
		Long:  restoreHelp,
		Example: `  carillon restore timers.backup
  carillon restore timers.backup --hold
  carillon restore --release
  carillon restore timers.backup --merge`,
		Args: o.checkArgs,
	}
	f := cmd.Flags()
	f.BoolVar(&o.check, "check", false, "only verify the file; no cluster is needed")
	f.BoolVar(&o.hold, "hold", false, "hold the restored timers: they can be read, but neither fire nor change")
	f.BoolVar(&o.release, "release", false, "without FILE: let the held timers fire")
	f.BoolVar(&o.abort, "abort", false, "without FILE: delete the timers of a held or interrupted restore")
	f.BoolVar(&o.list, "list", false, "only list the scheduled backups in the directory or s3:// URL; no cluster is needed")
	f.BoolVar(&o.merge, "merge", false, "add to a cluster that is in use the timers that it lacks")
	f.StringVar(&o.mergeOptions.Namespace, "namespace", "",
		"with --merge: merge only this `namespace`; it counts only on the command line (default all)")
	f.BoolVar(&o.mergeOptions.IncludeCancelled, "include-cancelled", false,
		"with --merge: also bring back the timers that the cluster remembers as cancelled since the backup")
	f.StringVar(&o.identityFile, "identity", "", "decrypt the backup with the secret key in this `file` of age-keygen")
	o.connection.Register(f)

	o.connection.LongCommand(cmd, func(ctx context.Context, s *conn.Session, args []string) error {
		if len(args) == 0 {
			return o.endHold(ctx, s)
		}
		return o.restore(ctx, s, args[0], cmd.InOrStdin())
	})
	connected := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// The namespace of a context or of $CARILLON_NAMESPACE is meant for other commands, and would cut a merge short.
		if !cliflag.OnCommandLine(f, "namespace") {
			o.mergeOptions.Namespace = ""
		}
		if err := o.checkMergeFlags(f); err != nil {
			return err
		}
		switch {
		case o.check:
			return o.checkFile(cmd, args[0])
		case o.list:
			return printBackups(cmd, args[0])
		}
		return connected(cmd, args)
	}
	return cmd
}

func (o *restoreOptions) checkArgs(cmd *cobra.Command, args []string) error {
	modes := 0
	for _, given := range []bool{o.check, o.list, o.merge, o.hold, o.release, o.abort} {
		if given {
			modes++
		}
	}
	switch {
	case modes > 1:
		return exit.Usagef("only one of --check, --list, --merge, --hold, --release and --abort can be given")
	case o.release || o.abort:
		return cliflag.Args()(cmd, args)
	}
	return cliflag.Args("FILE")(cmd, args)
}

func (o *restoreOptions) checkMergeFlags(flags *pflag.FlagSet) error {
	for _, name := range []string{"namespace", "include-cancelled"} {
		if !o.merge && cliflag.OnCommandLine(flags, name) {
			return exit.Requires("--"+name, "--merge")
		}
	}
	if cliflag.OnCommandLine(flags, "namespace") && o.mergeOptions.Namespace == "" {
		return exit.Invalid("--namespace", "", "a name; leave the flag out to merge all namespaces")
	}
	return nil
}

func (o *restoreOptions) checkFile(cmd *cobra.Command, name string) error {
	backup, err := openBackup(cmd.Context(), name, cmd.InOrStdin(), o.identityFile, "")
	if err != nil {
		return err
	}
	backup.close()
	if backup.tooNew != nil {
		return backup.tooNew
	}
	return render.Record(cmd.OutOrStdout(), formatOf(cmd), backup.summary, backup.summary.rows())
}

func (o *restoreOptions) restore(ctx context.Context, s *conn.Session, name string, stdin io.Reader) error {
	if err := awaitLeaders(ctx, s, o.connection.Timeout); err != nil {
		return err
	}
	status, _ := s.Status(ctx) // the cluster's ID only adds a hint to an error
	backup, err := openBackup(ctx, name, stdin, o.identityFile, status.ClusterID)
	if err != nil {
		return err
	}
	defer backup.close()
	warnIfPartial(s.Errs, backup.summary.BackupInfo)
	if o.merge {
		return mergeBackup(ctx, s, backup, o.mergeOptions)
	}

	var restored client.Restored
	err = backup.send(ctx, s, func(content io.Reader) (err error) {
		restored, err = s.Restore(ctx, content, client.RestoreOptions{Hold: o.hold})
		return err
	})
	if err != nil {
		return err
	}

	backup.summary.setRestored(restored)
	rows := append(backup.summary.rows(), backup.summary.restoredRows()...)
	if o.hold {
		rows = append(rows, render.Row{Name: "held", Value: "until carillon restore --release, or --abort"})
	} else if err := clusterview.Await(ctx, s, restored.ClusterChange); err != nil {
		return err
	}
	return s.Print(backup.summary, rows)
}

// endHold carries out --release or --abort, and then prints the cluster's status.
func (o *restoreOptions) endHold(ctx context.Context, s *conn.Session) error {
	end := s.ReleaseRestore
	if o.abort {
		end = s.AbortRestore
	}
	change, err := end(ctx)
	if err != nil {
		return err
	}
	if err := clusterview.Await(ctx, s, change); err != nil {
		return err
	}
	status, err := s.Status(ctx)
	if err != nil {
		return err
	}
	return clusterview.PrintStatus(s, status)
}
