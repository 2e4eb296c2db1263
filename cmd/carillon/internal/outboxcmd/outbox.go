package outboxcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/conn"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/outbox"
)

const help = `Schedule timers inside your own PostgreSQL transactions.

The application calls carillon.schedule, carillon.touch or carillon.cancel in SQL, which write a row.
This command is the relay that carries committed rows to the cluster, in commit order for each ID.
Run two or more: one is active, and another takes over within seconds. Relays that find a new cluster
in place of theirs wait until you run carillon outbox resume.

--print-sql prints the schema for your migrations. With --namespace, that schema makes the namespace
the default of calls that name none.

Keep the password off the command line: use $PGPASSWORD, ~/.pgpass or $CARILLON_OUTBOX_POSTGRES.`

type options struct {
	cluster  conn.Flags
	log      cliflag.LogFlags
	printSQL bool
	postgres string
	poll     time.Duration
	http     string
}

// NewCommand returns carillon outbox.
func NewCommand() *cobra.Command {
	o := &options{poll: outbox.DefaultPoll}
	cmd := &cobra.Command{
		Use:   "outbox [flags]",
		Short: "Relay timers from a PostgreSQL outbox, or print its schema",
		Long:  help,
		Example: `  carillon outbox --print-sql | psql shop
  carillon outbox --postgres postgres://relay@localhost/shop --http 127.0.0.1:7490`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.printSQL {
				return o.printSchema(cmd)
			}
			return o.relay(cmd)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&o.printSQL, "print-sql", false, "print the SQL that creates or renews the schema, and exit")
	f.StringVar(&o.postgres, "postgres", "", "relay from the database at this `URL`; keyword=value settings work too")
	cliflag.PositiveDurationVar(f, &o.poll, "poll", "look for new rows once in this `duration`")
	f.StringVar(&o.http, "http", "", "serve /livez, /readyz and /metrics at this `address`, such as 127.0.0.1:7490")
	o.log.Register(f, "info")
	o.cluster.RegisterWithoutTimeout(f)
	cmd.AddCommand(newStatusCommand(), newResumeCommand())
	return cmd
}

// noArgs does not repeat an argument, because it may have a password.
func noArgs(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case cmd.HasSubCommands():
		return exit.Usagef("unexpected argument: expected status or resume; give the database as --postgres URL")
	}
	return exit.Usagef("unexpected argument; give the database as --postgres URL")
}

func (o *options) printSchema(cmd *cobra.Command) error {
	if cliflag.OnCommandLine(cmd.Flags(), "postgres") {
		return exit.Conflict("--print-sql", "--postgres")
	}
	namespace := ""
	// A variable or a context that is meant for other commands must not move the application's timers.
	if cliflag.OnCommandLine(cmd.Flags(), "namespace") {
		namespace = o.cluster.Namespace
	}
	sql, err := outbox.Schema(namespace)
	if err != nil {
		return &exit.UsageError{Err: err}
	}
	_, err = io.WriteString(cmd.OutOrStdout(), sql)
	return err
}

func (o *options) relay(cmd *cobra.Command) error {
	if o.postgres == "" {
		return exit.Missing("--postgres or --print-sql")
	}
	logger, _, err := o.log.Logger(cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	o.cluster.Logger = logger
	cluster, err := o.cluster.Config(cmd.Context())
	if err != nil {
		return err
	}
	config := outbox.Config{Postgres: o.postgres, Cluster: cluster, Poll: o.poll, Logger: logger}
	if cmd.Flags().Changed("namespace") {
		config.Namespace = o.cluster.Namespace
	}
	relay, err := outbox.New(config)
	if err != nil {
		return &exit.UsageError{Err: err}
	}
	if o.http != "" {
		stop, err := serve(o.http, relay.Status, logger)
		if err != nil {
			return fmt.Errorf("serve --http: %w", err)
		}
		defer stop()
	}
	return relay.Run(cmd.Context())
}
