package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/backupcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/benchcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/clustercmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/complete"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/contextcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/doctorcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exportcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/help"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/outboxcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/servercmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/settings"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/tenantcmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/timercmd"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/tune"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/workcmd"
)

func main() {
	if len(os.Args) > 1 && (os.Args[1] == "list" || os.Args[1] == "export") {
		// These read page after page, often on a node's machine. Their garbage collector must not take all its CPUs.
		runtime.GOMAXPROCS(1)
		debug.SetGCPercent(1600)
	}
	if len(os.Args) > 1 && os.Args[1] == "outbox" && os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400) // the relay's heap is so small that collecting it would take a fifth of its time
	}
	os.Exit(mainCode())
}

func mainCode() int {
	slack, err := tune.TimerSlackFor(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "carillon: "+err.Error())
		return exit.Code(err)
	}
	// This may re-execute the process, which would lose a signal that was already caught. So it comes first.
	tune.SetTimerSlack(slack)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	return run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
}

const rootHelp = `Carillon is a distributed timer service: "call me back at this time with this payload".

A timer has an ID, a payload, and either a due time or a recurrence rule. When it is due, Carillon
delivers it to a worker on a queue, or posts it to a webhook.

An accepted timer is stored on a majority of its replicas, and is never delivered early. Carillon
retries a delivery until it is acknowledged (acked), so a timer can arrive twice. A timer that runs
out of attempts becomes a dead letter.

Exit codes: 0 success, 1 failure, 2 wrong usage, 3 not found, 4 unavailable, limit reached or
outcome unknown.

The manual starts at docs/README.md in the source tree.`

// run executes one command line and returns the exit code.
func run(ctx context.Context, args []string, in io.Reader, out, errs io.Writer) int {
	root := newRootCommand()
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	started := false
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		started = true
		cliflag.WarnOfOverrides(cmd)
		return settings.Apply(cmd)
	}
	err := root.ExecuteContext(render.WithWarnings(ctx, errs))
	if err == nil {
		return exit.OK
	}
	if !started { // cobra refused the command line
		err = &exit.UsageError{Err: cliflag.SuggestCommand(root, args, err)}
	}
	if !errors.Is(err, exit.ErrReported) {
		fmt.Fprintln(errs, render.TerminalOf(errs).Paint(render.Red, "carillon:"), render.OneLine(err.Error()))
	}
	return exit.Code(err)
}

func newRootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "carillon",
		Short: "Carillon stores timers and fires them on time, even when machines fail",
		Long:  rootHelp,
		Example: `  carillon dev                                            # start a local cluster
  carillon schedule hello --in 2s --queue demo --data hi  # schedule a timer
  carillon work demo                                      # print timers as they fire
  carillon schedule tick --every 5s --queue demo          # schedule a recurring timer
  carillon explain tick                                   # show its history`,
		Version:       buildVersion(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetVersionTemplate("carillon {{.Version}}\n")
	root.PersistentFlags().String("config", "", "read flags from this config `file`; see carillon help config")
	root.PersistentFlags().String("context", "", "connect to the cluster saved under this `name`; see carillon context")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cliflag.ExplainError(cliflag.SuggestFlag(cmd, err))
	})

	addCommands(root)
	complete.Install(root)
	help.Install(root)
	cliflag.RejectRepeats(root)
	return root
}

func addCommands(root *cobra.Command) {
	addGroup(root, "Run a cluster:",
		servercmd.NewDevCommand(root.Version),
		servercmd.NewServerCommand(root.Version),
		servercmd.NewInspectCommand(),
		servercmd.NewRecoverCommand(),
	)
	addGroup(root, "Use timers:",
		timercmd.NewScheduleCommand(),
		timercmd.NewTouchCommand(),
		timercmd.NewApplyCommand(),
		timercmd.NewPreviewCommand(),
		timercmd.NewGetCommand(),
		timercmd.NewExplainCommand(),
		timercmd.NewRunsCommand(),
		timercmd.NewRescheduleCommand(),
		timercmd.NewCancelCommand(),
		timercmd.NewPauseCommand(),
		timercmd.NewResumeCommand(),
		timercmd.NewFireCommand(),
		timercmd.NewListCommand(),
		timercmd.NewCountCommand(),
		timercmd.NewFinishedCommand(),
		workcmd.NewCommand(),
		outboxcmd.NewCommand(),
		timercmd.NewDeadCommand(),
	)
	addGroup(root, "Manage many timers:",
		timercmd.NewQueueCommand(),
		timercmd.NewWorkersCommand(),
		timercmd.NewBulkCommand(),
		timercmd.NewCalendarCommand(),
		timercmd.NewClockCommand(),
	)
	addGroup(root, "Back up and move timers:",
		backupcmd.NewBackupCommand(),
		backupcmd.NewRestoreCommand(),
		exportcmd.NewExportCommand(),
		exportcmd.NewImportCommand(),
	)
	addGroup(root, "Secure and share a cluster:",
		tenantcmd.NewCertCommand(),
		tenantcmd.NewTokenCommand(),
		tenantcmd.NewNamespaceCommand(),
	)
	addGroup(root, "Monitor and operate a cluster:",
		clustercmd.NewTopCommand(),
		clustercmd.NewClusterCommand(),
		doctorcmd.NewCommand(),
		clustercmd.NewLogLevelCommand(),
		timercmd.NewForecastCommand(),
		benchcmd.NewCommand(),
	)
	root.AddCommand(
		contextcmd.NewCommand(),
		newVersionCommand(),
		help.NewManCommand(root.Version),
		&cobra.Command{
			Use:   "config",
			Short: "How to set flags in the environment or a config file",
			Long:  settings.HelpText,
		},
	)
}

// addGroup adds commands that the help lists under one title.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}
