package measure

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/local"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

const (
	// A cluster is calm if a node uses less than calmCores and writes less than calmBytes in a second.
	calmCores = 0.1
	calmBytes = 256 << 10
	// pollEvery is how often a condition is looked at whose time is not measured.
	pollEvery = 250 * time.Millisecond
)

// farCluster is a cluster that is filled with far timers and measured. It is for one goroutine.
type farCluster struct {
	*carillon
	options  *farOptions
	driver   *driver // for the loads of near timers
	dir      string
	progress farProgress
	timers   *farTimers

	fillLeft   time.Duration // of -fill-limit
	column     *column       // gets the results
	peakMemory int64         // the highest of the processes that have ended since the last fill began
}

// openCluster plans a cluster in a directory, which may be that of an earlier run.
func (o *farOptions) openCluster(dir string) (*farCluster, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	progress, err := readProgress(dir, o.setup)
	if err != nil {
		return nil, err
	}
	var ports []int
	for i := range 4 * o.setup.Nodes {
		ports = append(ports, o.setup.Port+i)
	}
	flags := append([]string{"--log-level", "warn", "--pprof"}, strings.Fields(o.serverFlags)...)
	cluster, err := local.NewClusterOn(o.binary, dir, ports, o.setup.Shards, flags...)
	if err != nil {
		return nil, err
	}
	c := &farCluster{
		carillon: &carillon{shards: o.setup.Shards, cluster: cluster},
		options:  o,
		dir:      dir,
		progress: progress,
		timers:   newFarTimers(o.setup, progress.Began),
		fillLeft: o.fillLimit,
	}
	c.driver = &driver{System: c.carillon, Options: &o.Options, note: c.note}
	return c, nil
}

// close stops the cluster. Its logs always stay.
func (c *farCluster) close(keepData bool) {
	c.Stop()
	if keepData {
		return
	}
	for _, n := range c.cluster.Nodes {
		if err := os.RemoveAll(n.Dir); err != nil {
			c.options.log("failed to delete the data: %v", err)
		}
	}
}

// start launches the nodes, and waits until the leaderships are spread.
func (c *farCluster) start(ctx context.Context, flags ...string) error {
	ctx, cancel := context.WithTimeout(ctx, restartLimit)
	defer cancel()
	if err := c.launch(ctx, flags...); err != nil {
		return err
	}
	_, err := c.Leader(ctx)
	return err
}

// launch starts the nodes, with further flags for this once. It connects a new client as soon as they listen: the
// back-off of an old one would count as the time of the start.
func (c *farCluster) launch(ctx context.Context, flags ...string) (err error) {
	for _, n := range c.cluster.Nodes {
		if err := checkFree(n.Client, n.Peer, n.Gossip, n.HTTP); err != nil {
			return err
		}
		usual := n.Args
		n.Args = slices.Concat(usual, flags)
		err := n.Start()
		n.Args = usual
		if err != nil {
			return err
		}
	}
	for _, n := range c.cluster.Nodes {
		if err := awaitListener(ctx, n); err != nil {
			return err
		}
	}
	connected, err := client.Dial(ctx, client.Config{
		Addrs:          c.cluster.Addrs(),
		CallTimeout:    callLimit,
		AttemptTimeout: max(callLimit, c.options.readLimit), // a slow read is to be measured, not repeated
	})
	if err == nil {
		c.client = connected
	}
	return err
}

// checkFree keeps the load away from a cluster that is not the benchmark's own.
func checkFree(addrs ...string) error {
	for _, addr := range addrs {
		listener, err := net.Listen("tcp", addr)
		if err != nil {
			return fmt.Errorf("choose another -port: %w", err)
		}
		if err := listener.Close(); err != nil {
			return err
		}
	}
	return nil
}

func awaitListener(ctx context.Context, n *local.Node) error {
	for n.Up() {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.Client)
		if err == nil {
			return conn.Close()
		}
		if err := local.Pause(ctx, 5*time.Millisecond); err != nil {
			return fmt.Errorf("%s does not listen: %w", n.Name, err)
		}
	}
	return fmt.Errorf("%s ended at its start; see %s", n.Name, n.Log)
}

// kill ends all nodes with SIGKILL.
func (c *farCluster) kill() {
	if u, err := c.usage(); err == nil { // else a node is down, which the step that needed it has reported
		c.peakMemory = max(c.peakMemory, u.peakMemory)
	}
	c.cluster.Kill()
	_ = c.client.Close() // never fails
}

// awaitCalm waits until the nodes have done what an earlier load has left them to do, or notes that they have not.
func (c *farCluster) awaitCalm(ctx context.Context, before string, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		from, err := c.usage()
		if err != nil {
			return err
		}
		if err := local.Pause(ctx, time.Second); err != nil {
			return err
		}
		to, err := c.usage()
		cores, written := (to.processor - from.processor).Seconds(), to.written-from.written
		if err != nil || cores < calmCores && written < calmBytes {
			return err
		}
		if time.Now().After(end) {
			c.note("before %s, a node still used %.2f cores and wrote %s MiB/s.", before, cores, number(mib(written)))
			return nil
		}
	}
}

// errNotInTime says that a wait or a read has reached its time limit.
var errNotInTime = errors.New("not in time")

// pollResult turns what a check has found into its result for a Poller. An error ends the wait.
func pollResult(holds bool, err error) error {
	switch {
	case err != nil:
		return poll.Final(err)
	case !holds:
		return errNotInTime
	}
	return nil
}

// record adds a row to the column, and shows it at once.
func (c *farCluster) record(what, aim string, values ...float64) {
	c.options.log("  %s: %s", what, numbers(values))
	c.column.add(Row{Target: farTarget, What: what, Aim: aim, Values: values})
}

// note adds a remark below the table, and shows it at once.
func (c *farCluster) note(format string, args ...any) {
	c.options.log("  "+format, args...)
	c.column.Notes = append(c.column.Notes, fmt.Sprintf(format, args...))
}
