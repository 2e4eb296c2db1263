package local

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Cluster is a Carillon cluster of real processes, each with a data directory of its own.
type Cluster struct {
	Nodes []*Node
	// Proxies are nil without AddProxies.
	Proxies *Proxies
	// Former are nodes that are no members any more.
	Former []*Node

	binary, dir string
	extra       []string
	far         []FarTimers
}

// Node is one `carillon server`.
type Node struct {
	Process
	Client, Peer, Gossip, HTTP string // its addresses
	Dir                        string // its data directory

	far []string // the flags for far timers; nil leaves them to the server
}

// NewCluster plans a cluster of n nodes under dir, on ports that are free now; extra are further arguments of each.
func NewCluster(binary, dir string, n, shards int, extra ...string) (*Cluster, error) {
	ports, err := FreePorts(4 * n)
	if err != nil {
		return nil, err
	}
	return NewClusterOn(binary, dir, ports, shards, extra...)
}

// NewClusterOn is NewCluster on the given ports, four for each node: client, peer, gossip and HTTP.
func NewClusterOn(binary, dir string, ports []int, shards int, extra ...string) (*Cluster, error) {
	binary, err := filepath.Abs(binary)
	if err != nil {
		return nil, err
	}
	n := len(ports) / 4
	c := &Cluster{binary: binary, dir: dir, extra: extra}
	for four := range slices.Chunk(ports, 4) {
		c.plan(four)
	}
	for _, node := range c.Nodes {
		bootstrap := []string{"--join", c.seeds(), "--bootstrap-expect", fmt.Sprint(n), "--shards", fmt.Sprint(shards)}
		node.Args = slices.Concat(node.Args, bootstrap, extra)
	}
	return c, nil
}

func (c *Cluster) plan(ports []int) *Node {
	addr := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	node := &Node{Client: addr(0), Peer: addr(1), Gossip: addr(2), HTTP: addr(3)}
	node.Name, node.Path = fmt.Sprintf("n%d", len(c.All())+1), c.binary
	node.Dir = filepath.Join(c.dir, node.Name)
	node.Log = node.Dir + ".log"
	node.far = c.farFlags(len(c.All()))
	node.Args = []string{
		"server",
		"--id", node.Name,
		"--dir", node.Dir,
		"--client", node.Client,
		"--peer", node.Peer,
		"--gossip", node.Gossip,
		"--http", node.HTTP,
	}
	c.Nodes = append(c.Nodes, node)
	return node
}

func (c *Cluster) seeds() string {
	var join []string
	for _, n := range c.Nodes {
		join = append(join, n.Gossip)
	}
	return strings.Join(join, ",")
}

// Add plans one more node, which joins the others.
func (c *Cluster) Add() (*Node, error) {
	ports, err := FreePorts(4)
	if err != nil {
		return nil, err
	}
	node := c.plan(ports)
	node.Args = slices.Concat(node.Args, []string{"--join", c.seeds()}, c.extra)
	return node, nil
}

// Forget makes a node a former one: it is neither started nor waited for any more.
func (c *Cluster) Forget(node *Node) {
	c.Nodes, c.Former = slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == node }), append(c.Former, node)
}

// All are the nodes, the former ones too.
func (c *Cluster) All() []*Node { return slices.Concat(c.Former, c.Nodes) }

// Lock has nodes that are not started yet ask for tokens and speak TLS, and returns what a client needs. They go on
// answering /readyz without.
func (c *Cluster) Lock(dir string) (certs, token string, err error) {
	certs, token = filepath.Join(dir, "certs"), rand.Text()
	file := filepath.Join(dir, "token")
	for _, n := range c.Nodes {
		if out, err := exec.Command(n.Path, "cert", certs, "--nodes", n.Name).CombinedOutput(); err != nil {
			return "", "", fmt.Errorf("make certificates: %w: %s", err, out)
		}
		n.Args = append(n.Args, "--tls", filepath.Join(certs, n.Name), "--tls-mode", "prefer", "--auth", "--admin-token-file", file)
	}
	return certs, token, os.WriteFile(file, []byte(token), 0o600)
}

// Addrs are the client addresses of all nodes.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Client)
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

// Kill ends all nodes with SIGKILL.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Stop ends all nodes in order.
func (c *Cluster) Stop() {
	var all []*Process
	for _, n := range c.All() {
		all = append(all, &n.Process)
	}
	StopAll(all...)
	if c.Proxies != nil {
		c.Proxies.Close()
	}
}

// WaitReady waits until the node says that it is ready.
func (n *Node) WaitReady(ctx context.Context) error {
	return waitOK(ctx, &n.Process, "http://"+n.HTTP+"/readyz")
}
