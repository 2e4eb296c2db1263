package model

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/bubble"
)

const (
	nodeCount = 3
	// snapshotEntries is after how many log entries a shard writes a snapshot: the least that a server takes.
	snapshotEntries = 100
	// With these a run rotates the segments of its log, and a node that was down may need a snapshot.
	segmentBytes, trailingBytes = 256 << 10, 8 << 10
)

// cluster is the nodes of a run, and a connection to each.
type cluster struct {
	*bubble.Cluster
	world  *bubble.World
	shards int
	conns  map[*bubble.Node]*grpc.ClientConn
	// lastElection is when a node last became a leader.
	lastElection atomic.Int64
}

// startCluster returns the cluster with an error, too: the caller has to close it.
func (r *run) startCluster(ctx context.Context, shards int) (*cluster, error) {
	c := &cluster{world: r.world, shards: shards, conns: map[*bubble.Node]*grpc.ClientConn{}}
	c.Cluster = r.world.NewCluster(nodeCount, shards, func(n *bubble.Node) {
		n.Config.SnapshotEntries = snapshotEntries
		n.Config.Webhooks.AutoConcurrency = r.Seed%2 == 1
		n.Simulation.SegmentBytes = segmentBytes
		n.Simulation.TrailingBytes = trailingBytes
		n.OnLog = c.noteElection
	})
	r.setFarSettings(c.Nodes)
	options := []grpc.DialOption{
		r.world.DialOption(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: redialPause, Multiplier: 1, MaxDelay: redialPause},
			MinConnectTimeout: attemptTimeout,
		}),
	}
	for i, node := range c.Nodes {
		r.world.Net.Delay(node.Host, bubble.ClientHost, r.latency)
		for _, other := range c.Nodes[:i] {
			r.world.Net.Delay(node.Host, other.Host, r.latency)
		}
		conn, err := grpc.NewClient("passthrough:///"+node.Config.ClientAddr, options...)
		if err != nil {
			return c, err
		}
		c.conns[node] = conn
	}
	return c, c.startAll(ctx)
}

func (c *cluster) noteElection(line string) {
	if strings.Contains(line, "leadership acquired") {
		c.lastElection.Store(now())
	}
}

// startAll starts the nodes that are down, and waits until all are ready.
func (c *cluster) startAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := c.Start(); err != nil {
		return err
	}
	return c.WaitReady(ctx)
}

// stopAll stops all nodes at once, so that nobody can take over.
func (c *cluster) stopAll() {
	var stops sync.WaitGroup
	for _, node := range c.Nodes {
		stops.Go(node.Stop)
	}
	stops.Wait()
}

func (c *cluster) close() {
	for _, conn := range c.conns {
		_ = conn.Close() // no call is under way
	}
	c.Close()
}

func (c *cluster) up() []*bubble.Node {
	var nodes []*bubble.Node
	for _, node := range c.Nodes {
		if node.Up() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// operate does an operator's task with a client of the Go SDK. The namespace may be empty.
func (c *cluster) operate(ctx context.Context, namespace string, task func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	sdk, err := c.world.Dial(ctx, client.Config{Addrs: c.Addrs(), Namespace: namespace})
	if err != nil {
		return err
	}
	defer sdk.Close()
	return task(ctx, sdk)
}
