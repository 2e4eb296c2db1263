// Package bubble runs whole nodes inside a bubble of testing/synctest, on a network and on disks in memory. It is to
// simulated time what package local is to real processes.
//
// Goroutines cannot be killed. A killed node is therefore cut off from its network, its disk and its log, and is then
// told to stop. Its successor does not wait for that; Cluster.Close does.
package bubble

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
	"github.com/carillon-timers/carillon/jepsen-lite/simdisk"
	"github.com/carillon-timers/carillon/node"
)

// All hosts are in the ranges that are reserved for documentation.
const (
	// ClientHost is where the clients are.
	ClientHost = "198.51.100.1"
	// WebhookHost is the address of every name that a webhook has. The nodes may post to it.
	WebhookHost = "198.51.100.2"
	nodeHosts   = "192.0.2.%d"
)

// World is the network and the log that the clusters of one bubble share.
type World struct {
	Net *memnet.Network
	// Clients is the process on ClientHost.
	Clients *memnet.Process

	seed  uint64
	log   io.Writer
	level slog.Level

	mu    sync.Mutex
	hosts int // guarded by mu
}

// NewWorld must be called inside the bubble. The nodes log to one writer, a line at a time and from many goroutines.
func NewWorld(seed uint64, log io.Writer, level slog.Level) *World {
	network := memnet.New()
	return &World{Net: network, Clients: network.Start(ClientHost), seed: seed, log: log, level: level}
}

// DialOption makes a gRPC connection of a client use the world's network.
func (w *World) DialOption() grpc.DialOption { return grpc.WithContextDialer(w.Clients.Dial) }

// Dial is client.Dial in this world.
func (w *World) Dial(ctx context.Context, config client.Config) (*client.Client, error) {
	config.DialOptions = append(slices.Clone(config.DialOptions), w.DialOption())
	config.Logger = slog.New(slog.NewTextHandler(w.log, nil)).With("self", "client")
	return client.Dial(ctx, config)
}

func (w *World) nextHost() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts++
	return w.hosts
}

func resolveWebhook(context.Context, string) ([]netip.Addr, error) {
	return []netip.Addr{netip.MustParseAddr(WebhookHost)}, nil
}

// Cluster is a Carillon cluster in a World. One goroutine at a time may change its members.
type Cluster struct {
	Nodes []*Node
	// Former are nodes that are no members any more.
	Former []*Node

	world     *World
	configure func(*Node)
}

// NewCluster plans a cluster. configure may change the settings of each node, also of one that is added later.
func (w *World) NewCluster(nodes, shards int, configure func(*Node)) *Cluster {
	c := &Cluster{world: w, configure: configure}
	for range nodes {
		c.plan()
	}
	for _, n := range c.Nodes {
		n.Config.Join, n.Config.BootstrapExpect, n.Config.Shards = c.seeds(), nodes, shards
		configure(n)
	}
	return c
}

func (c *Cluster) plan() *Node {
	number := c.world.nextHost()
	n := &Node{
		Name:   fmt.Sprint("n", number),
		Host:   fmt.Sprintf(nodeHosts, number),
		Config: node.DefaultConfig(),
		Disk:   simdisk.New(c.world.seed<<8 + uint64(number)),
		world:  c.world,
	}
	n.Config.ID, n.Config.Dir = n.Name, "/simulated/carillon"
	for _, addr := range []*string{&n.Config.ClientAddr, &n.Config.PeerAddr, &n.Config.GossipAddr, &n.Config.HTTPAddr} {
		*addr = n.Host + *addr
	}
	n.Config.Webhooks.Allow = []string{WebhookHost}
	c.Nodes = append(c.Nodes, n)
	return n
}

func (c *Cluster) seeds() []string {
	var seeds []string
	for _, n := range c.Nodes {
		seeds = append(seeds, n.Config.GossipAddr)
	}
	return seeds
}

// Add plans one more node, which joins the others.
func (c *Cluster) Add() *Node {
	seeds := c.seeds()
	n := c.plan()
	n.Config.Join = seeds
	c.configure(n)
	return n
}

// Forget makes a node a former one: it is neither started nor waited for any more.
func (c *Cluster) Forget(former *Node) {
	c.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == former })
	c.Former = append(c.Former, former)
}

// All are the nodes, the former ones too.
func (c *Cluster) All() []*Node { return slices.Concat(c.Former, c.Nodes) }

// Addrs are the client addresses of all nodes.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Config.ClientAddr)
	}
	return addrs
}

// Start starts all nodes that are down.
func (c *Cluster) Start() error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// WaitReady waits until every node says that it is ready.
func (c *Cluster) WaitReady(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.WaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// linger is how long the goroutines of libraries may outlive their node. memberlist ends its probes by their time-outs.
const linger = time.Minute

// Close kills all nodes, and waits until all their runs have ended.
func (c *Cluster) Close() {
	for _, n := range c.All() {
		n.Kill()
	}
	for _, n := range c.All() {
		n.runs.Wait()
	}
	<-time.After(linger)
}
