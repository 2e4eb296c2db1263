package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/carillon-timers/carillon/client"
	"github.com/carillon-timers/carillon/jepsen-lite/memnet"
)

const (
	// testHost has the clients and the servers of a test.
	testHost = "127.0.0.1"
	// firstHost is that of the first node of a cluster in a bubble.
	firstHost = "127.0.1.1"
	// latency is the time of one way between two hosts. Without it no two calls would overlap.
	latency = time.Millisecond
)

// testNetwork joins the nodes of a testCluster and its clients. The zero value is the real loopback.
type testNetwork struct {
	*memnet.Network
	hosts map[string]nodeHosts // by node ID
}

// nodeHosts are the hosts of one node. Gossip has its own, so that a fault can leave it alone.
type nodeHosts struct {
	main, gossip string
	gossiper     *memnet.Process
}

func newTestNetwork() testNetwork {
	return testNetwork{Network: memnet.New(), hosts: map[string]nodeHosts{}}
}

// hostsOf gives a node the same hosts at each start.
func (n testNetwork) hostsOf(id string) nodeHosts {
	if n.Network == nil {
		return nodeHosts{main: testHost, gossip: testHost}
	}
	hosts, known := n.hosts[id]
	if known {
		return hosts
	}
	hosts.main, hosts.gossip = fmt.Sprint("127.0.1.", len(n.hosts)+1), fmt.Sprint("127.0.2.", len(n.hosts)+1)
	hosts.gossiper = n.Start(hosts.gossip)
	n.Delay(hosts.main, testHost, latency)
	for _, other := range n.hosts {
		n.Delay(hosts.main, other.main, latency)
	}
	n.hosts[id] = hosts
	return hosts
}

// connect fills in what a node needs in a bubble, as far as the test has not.
func (n testNetwork) connect(id string, deps Deps) Deps {
	if n.Network == nil {
		return deps
	}
	hosts := n.hostsOf(id)
	if deps.Listen == nil {
		deps.Listen = func(_, addr string) (net.Listener, error) { return n.Listen(addr) }
	}
	if deps.Dial == nil {
		deps.Dial = n.Dialer(hosts.main)
	}
	if deps.DiskSpace == nil {
		deps.DiskSpace = func(string) (free, size int64, err error) { return 1 << 39, 1 << 40, nil }
	}
	if deps.MemoryInUse == nil {
		deps.MemoryInUse = func() int64 { return 0 }
	}
	deps.Suspended = func() time.Duration { return 0 }
	deps.Simulation = &Simulation{
		Gossip:      hosts.gossiper.Gossip,
		DialWebhook: n.dialContext,
		ResolveWebhook: func(_ context.Context, host string) ([]netip.Addr, error) {
			return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
		},
		SegmentBytes: 4 << 20, // each new node fills a segment with zeros
	}
	return deps
}

// dial connects from testHost.
func (n testNetwork) dial(ctx context.Context, addr string) (net.Conn, error) {
	if n.Network == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return n.Dialer(testHost)(ctx, addr)
}

func (n testNetwork) dialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return n.dial(ctx, addr)
}

// tryDial is client.Dial from testHost, unless the config has a dialer of its own.
func (c *testCluster) tryDial(config client.Config) (*client.Client, error) {
	config.DialOptions = slices.Insert(config.DialOptions, 0, grpc.WithContextDialer(c.network.dial))
	config.Logger = testLogger(c.t)
	if config.TLS == "" && c.network.Network != nil {
		config.Credentials = insecure.NewCredentials() // else the SDK asks a port that hangs up what it is, past the dialer
	}
	cl, err := client.Dial(c.t.Context(), config)
	if err == nil {
		c.t.Cleanup(func() { _ = cl.Close() })
	}
	return cl, err
}

// dial is tryDial that must succeed.
func (c *testCluster) dial(config client.Config) *client.Client {
	c.t.Helper()
	cl, err := c.tryDial(config)
	if err != nil {
		c.t.Fatal(err)
	}
	return cl
}

// conn is a bare gRPC connection to a node, without TLS unless the options say otherwise.
func (c *testCluster) conn(id string, options ...grpc.DialOption) *grpc.ClientConn {
	defaults := []grpc.DialOption{
		grpc.WithContextDialer(c.network.dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
	}
	conn := must(grpc.NewClient("passthrough:///"+c.nodes[id].Addrs().Client, append(defaults, options...)...))
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// httpClient opens a connection for each request.
func (c *testCluster) httpClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: c.network.dialContext, DisableKeepAlives: true}}
}

// serve runs an HTTP server on testHost until the test ends, and returns its URL.
func (c *testCluster) serve(handler http.HandlerFunc) string {
	listen := c.network.Listen
	if c.network.Network == nil {
		listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	}
	server := &httptest.Server{Listener: must(listen(testHost + ":0")), Config: &http.Server{Handler: handler}}
	server.Start()
	c.t.Cleanup(server.Close)
	return server.URL
}
