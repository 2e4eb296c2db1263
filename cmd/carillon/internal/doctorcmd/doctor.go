package doctorcmd

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
)

const doctorHelp = `Check a running cluster against the production checklist, and say what to do about each finding.
One node that answers is enough, also without a majority. The command changes nothing.

A finding is critical if the cluster is failing, losing its safety or open to anyone now, a warning
if it is not fit for production, and a note if it may be what you intend.

Exit codes: 0 no warning and nothing critical, 1 such a finding or a check that could not be made
(see --fail-on), 2 wrong usage, 4 no node answers.

--bundle also writes the findings, the status, and each node's settings, metrics and profiles into
one file. It has no secrets, payloads, timer IDs or logs. It does have addresses and the names of
nodes, namespaces and queues.

With --auth, the checks need the role read for all namespaces, and --bundle needs the role admin.
See docs/operations/production-checklist.md.`

const maxCPUProfile = time.Minute

type options struct {
	connection conn.Flags
	skip       []string
	failOn     string
	bundle     string
	cpuProfile time.Duration

	// failsAt is the parsed failOn.
	failsAt severity
}

// NewCommand returns the doctor command.
func NewCommand() *cobra.Command {
	o := &options{cpuProfile: 5 * time.Second}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check a running cluster against the production checklist, or write a support bundle",
		Long:  doctorHelp,
		Example: `  carillon doctor
  carillon doctor --skip backups,domains --fail-on critical -o json
  carillon doctor --bundle carillon-bundle.zip --cpu-profile 1s`,
		Args:    cliflag.Args(),
		PreRunE: func(cmd *cobra.Command, _ []string) error { return o.validate(cmd) },
	}
	f := cmd.Flags()
	f.StringSliceVar(&o.skip, "skip", nil, "leave out these `checks`, separated by commas: "+render.Alternatives(checkNames()))
	f.StringVar(&o.failOn, "fail-on", warning.String(),
		"exit with 1 from this `severity` on: note, warning or critical; or never")
	f.StringVar(&o.bundle, "bundle", "",
		"also write a support bundle to this `file`: a zip archive, or a tar archive if the name ends in .tar.gz or .tgz")
	cliflag.DurationVar(f, &o.cpuProfile, "cpu-profile",
		"with --bundle, profile each node's CPU for this `duration`, at most 1m; 0 leaves that profile out")
	o.connection.Register(f)
	o.connection.Lazy = true
	o.connection.Logger = slog.New(slog.DiscardHandler) // a node that cannot be reached is a finding
	return o.connection.LongCommand(cmd, o.run)
}

func (o *options) validate(cmd *cobra.Command) error {
	for _, name := range o.skip {
		if !slices.Contains(checkNames(), name) {
			return exit.Invalid("--skip", name, render.Alternatives(checkNames()))
		}
	}
	switch {
	case o.cpuProfile < 0 || o.cpuProfile > maxCPUProfile:
		return exit.Invalid("--cpu-profile", render.Duration(o.cpuProfile), "0 to 1m")
	case o.bundle == "" && cliflag.OnCommandLine(cmd.Flags(), "cpu-profile"):
		return exit.Requires("--cpu-profile", "--bundle")
	case cmd.Flags().Changed("bundle"):
		if err := checkBundleName(o.bundle); err != nil {
			return err
		}
	}
	var err error
	o.failsAt, err = cliflag.OneOf("--fail-on", o.failOn, note, warning, critical, never)
	return err
}

func (o *options) run(ctx context.Context, s *conn.Session, _ []string) error {
	collecting, cancel := o.connection.WithTimeout(ctx)
	defer cancel()
	found, err := collect(collecting, s.Client)
	if err != nil {
		if exit.Code(err) == exit.Unavailable { // a script that reads the output gets a finding in this case too
			err = errors.Join(err, unreachable().print(s))
		}
		return err
	}
	result := judge(found, o.skip)
	if err := result.print(s); err != nil {
		return err
	}
	if o.bundle != "" {
		if err := o.writeBundle(ctx, s, found, result); err != nil {
			return err
		}
	}
	if result.fails(o.failsAt) {
		return exit.ErrReported
	}
	return nil
}
