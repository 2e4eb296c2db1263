package model

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

const (
	nodeCount = 3
	// snapshotEntries is after how many log entries a shard writes a snapshot: the least that a server takes.
	snapshotEntries = 100
	// timeouts stretches the servers' time-outs. An election that no step has caused would deliver what is in flight again.
	timeouts = "4"
)

// cluster is the server processes of a run, and a connection to each.
type cluster struct {
	*local.Cluster
	binary string
	shards int
	conns  map[*local.Node]*grpc.ClientConn
}

// startCluster returns the cluster with an error, too: the caller has to close it.
func (r *run) startCluster(ctx context.Context, shards int) (*cluster, error) {
	binary, dir := r.Binary, filepath.Join(r.Dir, r.newName("cluster"))
	c := &cluster{Cluster: &local.Cluster{}, binary: binary, shards: shards, conns: map[*local.Node]*grpc.ClientConn{}}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return c, err
	}
	options := []string{"--timeouts", timeouts, "--snapshot-entries", fmt.Sprint(snapshotEntries)}
	options = append(options, r.webhookOptions()...)
	planned, err := local.NewCluster(binary, dir, nodeCount, shards, options...)
	if err != nil {
		return c, err
	}
	c.Cluster = planned
	c.SetFarTimers(tiersFor(r.Seed)...)
	redial := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: retryPause, Multiplier: 1, MaxDelay: retryPause},
		MinConnectTimeout: 5 * time.Second,
	}
	for _, node := range c.Nodes {
		conn, err := grpc.NewClient(node.Client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(redial))
		if err != nil {
			return c, err
		}
		c.conns[node] = conn
	}
	return c, c.startAll(ctx)
}

// startAll starts the nodes that are down, and waits until all are ready.
func (c *cluster) startAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	if err := c.Start(); err != nil {
		return err
	}
	return c.WaitReady(ctx)
}

func (c *cluster) close() {
	for _, conn := range c.conns {
		_ = conn.Close() // no call is under way
	}
	c.Kill()
}

func (c *cluster) up() []*local.Node {
	var nodes []*local.Node
	for _, node := range c.Nodes {
		if node.Up() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// command runs the command line against the cluster, and returns what it has printed.
func (c *cluster) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Args = append(cmd.Args, "--addr", strings.Join(c.Addrs(), ","), "--timeout", (3 * patience).String())
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil, fmt.Errorf("carillon %s: %w: %s", strings.Join(args, " "), err, exit.Stderr)
	}
	return out, err
}
