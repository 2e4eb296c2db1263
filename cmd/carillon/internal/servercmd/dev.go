package servercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/cliflag"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/instant"
	"github.com/carillon-timers/carillon/cmd/carillon/internal/render"
	"github.com/carillon-timers/carillon/node"
)

// Node i (from 0) listens for clients on --port + i*portsPerNode. Its other ports have the offsets that a server's
// default ports have.
const (
	defaultDevPort = 7400
	portsPerNode   = 100

	clientOffset = 0
	peerOffset   = 1
	gossipOffset = 2
	httpOffset   = 80
)

const (
	defaultDevNodes = 3
	maxDevNodes     = 9
	defaultDevLevel = "warn"
	localHost       = "127.0.0.1"
	devStopTimeout  = 4 * time.Second
)

// loopback are the destinations that dev always allows for webhooks.
var loopback = []string{"127.0.0.0/8", "::1"}

const devHelp = `Run a whole cluster in this process, for development. It needs no set-up, and runs until Ctrl-C.

The first node listens on 127.0.0.1: port 7400 for clients, 7401 for peers, 7402 for gossip and 7480
for HTTP. Each further node adds 100 to these ports, and --port shifts them all. To let other
machines reach the client and HTTP ports, give --host. The container image does that through
$CARILLON_DEV_HOST.

By default there are three nodes, or as many as --dir has data for. With --host the default is one
node, because a worker must be able to reach every node.

Webhooks may go to public addresses, to this machine (127.0.0.0/8 and ::1), and to whatever
--webhook-allow adds.

Without --dir, the data is kept in a temporary directory and deleted on exit.`

type devOptions struct {
	nodes int
	port  int
	host  string
	dir   string
	clock string
	logs  cliflag.LogFlags
	// common is the part of the config that all nodes share.
	common node.Config
}

// NewDevCommand returns the dev command.
func NewDevCommand(version string) *cobra.Command {
	o := devOptions{common: node.DefaultConfig()}
	o.common.Version = version
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a development cluster in this process, with no set-up",
		Long:  devHelp,
		Example: `  carillon dev
  carillon dev --nodes 1 --port 9000
  carillon dev --dir cluster    # keep the timers for the next start`,
		Args: cliflag.Args(),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			o.common.TestClock, err = instant.NewParser(cmd.Context(), "UTC").Flag("--clock", o.clock)
			if err != nil {
				return err
			}
			if !cmd.Flags().Changed("nodes") {
				o.nodes = o.defaultNodes()
			}
			return o.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	o.register(cmd.Flags())
	return cmd
}

func (o *devOptions) register(f *pflag.FlagSet) {
	f.IntVar(&o.nodes, "nodes", defaultDevNodes, fmt.Sprintf("the `number` of nodes, 1 to %d", maxDevNodes))
	f.StringVar(&o.host, "host", localHost,
		"listen for clients and HTTP on this IP `address`; 0.0.0.0 is every interface")
	f.IntVar(&o.port, "port", defaultDevPort, "the first node's client `port`")
	f.StringVar(&o.dir, "dir", "", "keep the data in this `directory`, so that it survives a restart")
	cliflag.IntVar(f, &o.common.Shards, "shards", 0, node.MaxShards,
		fmt.Sprintf("the `number` of shards of a new cluster (default %d)", node.DefaultShards))
	f.StringVar(&o.clock, "clock", "",
		"run one node with a test clock, which stands at this `timestamp` until carillon clock advance moves it")
	logStoreFlag(f, &o.common.LogStore)
	httpHostsFlag(f, &o.common.HTTPHosts)
	zoneInfoFlag(f, &o.common.ZoneInfo)
	cliflag.Section(f, "Webhooks", func(f *pflag.FlagSet) {
		webhookAccessFlags(f, &o.common.Webhooks)
		webhookConcurrencyFlag(f, &o.common.Webhooks)
	})
	o.logs.Register(f, defaultDevLevel)
	cliflag.Section(f, loggingSection, func(f *pflag.FlagSet) { tracesFlag(f, &o.common.Traces) })
}

func (o *devOptions) run(ctx context.Context, out, errs io.Writer) (err error) {
	if err := o.check(); err != nil {
		return err
	}
	logger, level, err := o.logs.Logger(errs)
	if err != nil {
		return err
	}
	applyOTelEnv(&o.common, logger)
	// When all nodes stop together, each warns that the others are gone. Only a user who has chosen a level sees that.
	if o.logs.Level == defaultDevLevel {
		stop := context.AfterFunc(ctx, func() { level.Set(max(level.Level(), slog.LevelError)) })
		defer stop()
	}
	if err := o.checkPorts(); err != nil {
		return err
	}

	dir := o.dir
	if dir == "" {
		dir, err = os.MkdirTemp("", "carillon-dev-")
		if err != nil {
			return fmt.Errorf("create temporary directory: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	var nodes []*node.Node
	for i := range o.nodes {
		n, err := node.New(o.config(i, dir), node.Deps{Logger: logger, LogLevel: level})
		if err != nil {
			return flagError(err)
		}
		nodes = append(nodes, n)
	}

	fmt.Fprintf(out, "Carillon starts %s ...\n", render.Plural(o.nodes, "node"))
	if err := runNodes(ctx, nodes, func() { o.printBanner(out, nodes, dir) }); err != nil {
		return err
	}
	fmt.Fprintln(out, "Carillon has stopped.")
	return nil
}

func (o *devOptions) check() error {
	maxPort := math.MaxUint16 - portsPerNode*(o.nodes-1) - httpOffset
	stored := o.nodesInDir()
	switch {
	case net.ParseIP(o.host) == nil:
		return exit.Invalid("--host", o.host, "an IP address of this machine, such as 0.0.0.0")
	case o.nodes < 1 || o.nodes > maxDevNodes:
		return exit.Invalid("--nodes", o.nodes, fmt.Sprintf("1 to %d", maxDevNodes))
	case o.clock != "" && o.nodes > 1:
		return exit.Usagef("--clock requires a single node with its own data directory, but there would be %d nodes",
			o.nodes)
	case o.port < 1 || o.port > maxPort:
		return exit.Invalid("--port", o.port, fmt.Sprintf("1 to %d for %s", maxPort, render.Plural(o.nodes, "node")))
	case o.nodes < stored: // fewer nodes might not reach a majority
		return exit.Invalid("--nodes", o.nodes, fmt.Sprintf("%d or more, because %s has the data of node %s",
			stored, o.dir, devID(stored-1)))
	}
	return nil
}

// checkPorts tries all ports before any node starts, so that a conflict gives one clear error.
func (o *devOptions) checkPorts() error {
	for i := range o.nodes {
		for _, offset := range []int{clientOffset, peerOffset, gossipOffset, httpOffset} {
			listener, err := net.Listen("tcp", o.addr(i, offset))
			if err != nil {
				suggestion := o.port + portsPerNode*(maxDevNodes+1)
				return fmt.Errorf("port %d is taken, perhaps by another carillon; choose other ports, such as "+
					"--port %d: %w",
					o.portOf(i, offset), suggestion, err)
			}
			if err := listener.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// nodesInDir returns the number of nodes whose data is in --dir.
func (o *devOptions) nodesInDir() int {
	if o.dir == "" {
		return 0
	}
	for count := maxDevNodes; count > 0; count-- {
		if _, err := os.Stat(filepath.Join(o.dir, devID(count-1), "node.json")); err == nil {
			return count
		}
	}
	return 0
}

func (o *devOptions) defaultNodes() int {
	if stored := o.nodesInDir(); stored > 0 {
		return stored
	}
	if o.host == localHost && o.clock == "" {
		return defaultDevNodes
	}
	return 1
}

func devID(i int) string { return "n" + strconv.Itoa(i+1) }

func (o *devOptions) portOf(i, offset int) int { return o.port + portsPerNode*i + offset }

// addr returns an address of node i. Peers and gossip stay on loopback, whatever --host says.
func (o *devOptions) addr(i, offset int) string {
	host := localHost
	if offset == clientOffset || offset == httpOffset {
		host = o.host
	}
	return net.JoinHostPort(host, strconv.Itoa(o.portOf(i, offset)))
}

func (o *devOptions) config(i int, dir string) node.Config {
	c := o.common
	c.ID = devID(i)
	c.Dir = filepath.Join(dir, c.ID)
	c.ClientAddr = o.addr(i, clientOffset)
	c.PeerAddr = o.addr(i, peerOffset)
	c.GossipAddr = o.addr(i, gossipOffset)
	c.HTTPAddr = o.addr(i, httpOffset)
	for other := range o.nodes {
		c.Join = append(c.Join, o.addr(other, gossipOffset))
	}
	c.BootstrapExpect = o.nodes
	c.BootstrapWait = 0 // all members are in this process
	c.StopTimeout = devStopTimeout
	if net.ParseIP(o.host).IsLoopback() {
		c.HTTPHosts = slices.Concat(c.HTTPHosts, []string{"localhost"})
	}
	c.Webhooks.Allow = slices.Concat(loopback, c.Webhooks.Allow)
	return c
}

// printBanner says that the cluster is ready. The test helpers of the SDKs wait for the words "Carillon runs".
func (o *devOptions) printBanner(out io.Writer, nodes []*node.Node, dir string) {
	program := render.ShellQuote(os.Args[0])
	fmt.Fprintf(out, "Carillon runs: %s in this process.\n\n", render.Plural(o.nodes, "node"))
	for i, n := range nodes {
		addrs := n.Addrs()
		fmt.Fprintf(out, "  %s  clients %s  web UI and HTTP API http://%s\n", devID(i), addrs.Client, addrs.HTTP)
	}
	if o.clock != "" {
		fmt.Fprintf(out, "  time stands still until: %s clock advance 3d\n", program)
	}
	fate := "kept"
	if o.dir == "" {
		fate = "deleted on exit"
	}
	fmt.Fprintf(out, "  data in %s (%s)\n\nThree things to try, in another terminal:\n\n", dir, fate)
	if o.port != defaultDevPort {
		fmt.Fprintf(out, "  export CARILLON_ADDR=%s\n", net.JoinHostPort(localHost, strconv.Itoa(o.port)))
	}
	fmt.Fprintf(out, `  %[1]s schedule hello --in 2s --queue demo --data hi
  %[1]s work demo
  %[1]s cluster status

Ctrl-C stops it.
`, program)
}
