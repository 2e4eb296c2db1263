package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/roots"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/tune"
	"github.com/carillon-timers/carillon/node"
)

const serverHelp = `Run one node of a cluster. On SIGINT or SIGTERM, the node transfers its leaderships to other nodes
and stops.

To create a cluster, start all its nodes with --join and the same --bootstrap-expect. They create
the cluster when that many have found each other. A node without --bootstrap-expect joins the
cluster that it finds through --join. A node that has data needs neither flag, unless all other
nodes have changed their addresses: then it needs --join.

A data directory belongs to one node ID permanently. If a node loses its directory, start it with an
empty one, and the other nodes rebuild its replicas. Once the cluster exists, give every node
--cluster-id, so that nodes with empty directories can never create a second cluster.

On Linux, the server lets the kernel extend its short sleeps by up to $CARILLON_TIMER_SLACK, which
saves CPU and does not delay timers. The default is 500us; 0 keeps the system's setting.

See docs/operations/install.md and docs/operations/production-checklist.md.`

type serverOptions struct {
	config    node.Config
	logs      cliflag.LogFlags
	hugePages bool
}

// NewServerCommand returns the server command.
func NewServerCommand(version string) *cobra.Command {
	o := serverOptions{config: node.DefaultConfig()}
	o.config.Version = version
	cmd := &cobra.Command{
		Use:   "server --id ID --dir DIR",
		Short: "Run one node of a cluster",
		Long:  serverHelp,
		Example: `  carillon server --id n1 --dir /var/lib/carillon --join n1.example,n2.example,n3.example --bootstrap-expect 3
  carillon server --id n1 --dir d1 --bootstrap-expect 1    # a cluster of one node`,
		Args: cliflag.Args(),
		RunE: o.run,
	}
	serverFlags(cmd.Flags(), &o.config)
	cliflag.Section(cmd.Flags(), tuningSection, func(f *pflag.FlagSet) {
		f.BoolVar(&o.hugePages, "huge-pages", true,
			"ask Linux for transparent huge pages; ignored if --memory-limit, GOMEMLIMIT or a cgroup limits memory")
	})
	o.logs.Register(cmd.Flags(), "info")
	return cmd
}

func (o *serverOptions) run(cmd *cobra.Command, _ []string) error {
	logger, level, err := o.logs.Logger(cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if o.config.ID == "" {
		return cliflag.MissingArg(cmd, "--id")
	}
	if o.config.Dir == "" {
		return cliflag.MissingArg(cmd, "--dir")
	}
	if cmd.Flags().Changed("backup-encrypt-to") && len(o.config.Backups.EncryptTo) == 0 {
		return exit.Invalid("--backup-encrypt-to", "", "a public key of age-keygen") // not plain backups in silence
	}
	applyOTelEnv(&o.config, logger)
	if err := o.config.Validate(); err != nil {
		return flagError(err)
	}
	if o.hugePages && !node.HasMemoryLimit(o.config) {
		ctx, cancel := context.WithCancel(cmd.Context())
		var pages sync.WaitGroup
		pages.Go(func() { tune.UseHugePages(ctx, logger) })
		defer pages.Wait()
		defer cancel()
	}
	return serve(cmd.Context(), o.config, node.Deps{Logger: logger, LogLevel: level}, cmd.OutOrStdout())
}

// serve runs one node until the context ends, and prints one line when the node is ready.
func serve(ctx context.Context, c node.Config, d node.Deps, out io.Writer) error {
	d.FirstToken = func(secret string) {
		fmt.Fprintf(out, "The cluster's first token, named admin, is shown only this once:\n  export CARILLON_TOKEN=%s\n",
			secret)
	}
	n, err := node.New(c, d)
	if err != nil {
		return flagError(err)
	}
	return runNodes(ctx, []*node.Node{n}, func() {
		a := n.Addrs()
		fmt.Fprintf(out, "carillon %s is ready: clients %s, peers %s, gossip %s, HTTP %s\n",
			c.ID, a.Client, a.Peer, a.Gossip, render.OrNone(a.HTTP))
	})
}

// runNodes runs the nodes until the context ends or one of them stops. It calls ready once, when all are ready.
func runNodes(ctx context.Context, nodes []*node.Node, ready func()) error {
	roots.Trust()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() {
			defer cancel()
			errs[i] = n.Run(ctx)
		})
	}
	allReady := true
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case <-ctx.Done():
			allReady = false
		}
	}
	if allReady {
		ready()
	}
	all.Wait()
	err := errors.Join(errs...)
	if _, invalid := errors.AsType[*node.ConfigError](err); invalid {
		return flagError(err)
	}
	return err
}
