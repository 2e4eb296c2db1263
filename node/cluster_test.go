package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/poll"
)

// inBubble runs a test beside the others, in simulated time: a busy machine makes it slower, and changes nothing else.
func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(testWait) }) // goroutines of memberlist outlive their node, until their time-outs
		test(t)
	})
}

// testCluster is a cluster in this process. Its data directories are real ones.
type testCluster struct {
	t       *testing.T
	dir     string
	shards  int
	network testNetwork
	nodes   map[string]*testNode
	starts  int
	// old makes the nodes that are started say what those say that know no feature levels.
	old bool
}

// testNode is one run of a node.
type testNode struct {
	*Node
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

// newTestCluster is called in a bubble. The cluster has a network of its own, in memory.
func newTestCluster(t *testing.T, shards int) *testCluster {
	c := newRealCluster(t, shards)
	c.network = newTestNetwork()
	return c
}

// newRealCluster runs in real time on real sockets, for code that takes no dialer, such as that which calls a key
// server or a collector. Give it one node: among more, a busy machine causes elections.
func newRealCluster(t *testing.T, shards int) *testCluster {
	return &testCluster{t: t, dir: t.TempDir(), shards: shards, nodes: map[string]*testNode{}}
}

const testWait = time.Minute // far beyond what anything here takes

func (c *testCluster) config(id string, expect int) Config {
	config := DefaultConfig()
	config.ID, config.Dir = id, filepath.Join(c.dir, id)
	hosts := c.network.hostsOf(id)
	config.ClientAddr, config.PeerAddr, config.HTTPAddr = hosts.main+":0", hosts.main+":0", hosts.main+":0"
	config.GossipAddr = hosts.gossip + ":0"
	config.BootstrapExpect, config.Shards = expect, c.shards
	config.BalanceAfter = 2 * time.Second
	for _, n := range c.nodes {
		config.Join = append(config.Join, n.Addrs().Gossip)
	}
	return config
}

// start runs a node and waits until it listens or has ended.
func (c *testCluster) start(config Config) *testNode {
	c.t.Helper()
	return c.startWith(config, Deps{})
}

func (c *testCluster) startWith(config Config, deps Deps) *testNode {
	c.t.Helper()
	if deps.Logger == nil {
		deps.Logger = testLogger(c.t)
	}
	if host, free := strings.CutSuffix(config.GossipAddr, ":0"); free && c.network.Network != nil {
		c.starts++ // memberlist learns the number of a free port only from its own transport
		config.GossipAddr = fmt.Sprint(host, ":", 7000+c.starts)
	}
	n, err := New(config, c.network.connect(config.ID, deps))
	if err != nil {
		c.t.Fatal(err)
	}
	n.followerDelay = 150 * time.Millisecond
	if c.old {
		n.knownLevel = 0
	}
	ctx, cancel := context.WithCancel(context.Background())
	tn := &testNode{Node: n, cancel: cancel, done: make(chan struct{})}
	go func() { // ends with Run; stop waits for it
		defer close(tn.done)
		tn.err = n.Run(ctx)
	}()
	c.t.Cleanup(func() { cancel(); <-tn.done })
	select {
	case <-n.Listening():
		c.nodes[config.ID] = tn
	case <-tn.done:
	case <-time.After(testWait):
		c.t.Fatal("the node does not listen")
	}
	return tn
}

// startAll starts nodes n1 to nN that create a cluster, and waits until all are ready.
func (c *testCluster) startAll(count int) {
	c.t.Helper()
	for i := range count {
		c.start(c.config(fmt.Sprint("n", i+1), count))
	}
	c.waitReady()
}

func (c *testCluster) waitReady() {
	c.t.Helper()
	for id, n := range c.nodes {
		select {
		case <-n.Ready():
		case <-n.done:
			c.t.Fatalf("%s ended: %v", id, n.err)
		case <-time.After(testWait):
			c.t.Fatalf("%s is not ready: %v", id, n.readiness())
		}
	}
}

// stop ends a node and returns how long that took.
func (c *testCluster) stop(id string) time.Duration {
	c.t.Helper()
	n := c.nodes[id]
	delete(c.nodes, id)
	began := time.Now()
	n.cancel()
	<-n.done
	if n.err != nil {
		c.t.Errorf("%s: %v", id, n.err)
	}
	return time.Since(began)
}

// stopWithSnapshots stops a node once each of its replicas has written one.
func (c *testCluster) stopWithSnapshots(id string) {
	c.t.Helper()
	poller.Eventually(c.t, func() error {
		for s := range c.shards {
			if r := c.nodes[id].replicas.Shard(s); r == nil || r.Status().Snapshot.Index == 0 {
				return fmt.Errorf("%s has no snapshot of shard %d", id, s)
			}
		}
		return nil
	})
	c.stop(id)
}

func (c *testCluster) stopAll() {
	c.t.Helper()
	var all sync.WaitGroup
	for _, n := range c.nodes {
		all.Go(func() { n.cancel(); <-n.done })
	}
	all.Wait()
	for id, n := range c.nodes {
		if n.err != nil {
			c.t.Errorf("%s: %v", id, n.err)
		}
	}
	clear(c.nodes)
}

// client dials the nodes.
func (c *testCluster) client(ids ...string) *client.Client {
	c.t.Helper()
	var addrs []string
	for id, n := range c.nodes {
		if len(ids) == 0 || slices.Contains(ids, id) {
			addrs = append(addrs, n.Addrs().Client)
		}
	}
	return c.dial(client.Config{Addrs: addrs})
}

var poller = poll.Every(20 * time.Millisecond).For(testWait)

func testLogger(t *testing.T) *slog.Logger {
	if os.Getenv("CARILLON_TEST_LOG") == "" {
		return quiet
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (c *testCluster) httpGet(id, path string) (int, string) {
	c.t.Helper()
	response, err := c.httpClient().Get("http://" + c.nodes[id].Addrs().HTTP + path)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

// mustEnd waits for a node that cannot go on, and returns why.
func (n *testNode) mustEnd(t *testing.T) error {
	t.Helper()
	select {
	case <-n.done:
	case <-time.After(testWait):
		t.Fatal("the node goes on")
	}
	if n.err == nil {
		return errors.New("no error")
	}
	return n.err
}

// readiness says why a node is not ready.
func (n *Node) readiness() error { return n.health.Check() }

// must is the value of a step that does not fail unless the test is broken.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
