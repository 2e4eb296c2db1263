package node

import (
	"context"
	"errors"
	"net"
	"net/http"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/node/internal/clocksync"
	"github.com/carillon-timers/carillon/node/internal/gcpacer"
	"github.com/carillon-timers/carillon/node/internal/gossip"
	"github.com/carillon-timers/carillon/node/internal/httpserver"
	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/internal/liveness"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/peerrpc"
	"github.com/carillon-timers/carillon/node/internal/stringset"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/httpapi"
	"github.com/carillon-timers/carillon/transport/peer"
	"github.com/carillon-timers/carillon/transport/webhook"
)

// openPorts opens the client, peer and HTTP ports.
func (n *Node) openPorts() error {
	c := n.config
	config := listen.Config{
		Node: c.ID,
		Bind: metadata.Addrs{Client: c.ClientAddr, Peer: c.PeerAddr, Gossip: c.GossipAddr, HTTP: c.HTTPAddr},
		Advertise: metadata.Addrs{
			Client: c.AdvertiseClientAddr,
			Peer:   c.AdvertisePeerAddr,
			Gossip: c.AdvertiseGossipAddr,
			HTTP:   c.AdvertiseHTTPAddr,
		},
		AdvertiseHost: c.AdvertiseHost,
		TLS:           listen.TLS(c.TLS),
	}
	if stored := n.dataDir.Record(); stored.LogStoreOf(0) == LogStoreBolt { // each replica keeps a file open
		config.ReplicaFiles = max(len(stored.Replicas), n.wantShards())
	}
	var err error
	n.ports, err = listen.Open(config, listen.Deps{
		Listen:    n.deps.Listen,
		Dial:      n.deps.Dial,
		Now:       n.now,
		Monotonic: n.mono,
		Logger:    n.log,
	})
	if err != nil {
		return exportListenError(err)
	}
	return n.checkReach(n.seeds())
}

// checkReach refuses advertised addresses that the nodes at the given gossip addresses cannot reach.
func (n *Node) checkReach(others []string) error {
	return exportListenError(n.ports.CheckReachableFrom(others))
}

// exportListenError turns a refused setting into the ConfigError that callers of this package know.
func exportListenError(err error) error {
	if refused, isConfig := errors.AsType[*listen.ConfigError](err); isConfig {
		return (*ConfigError)(refused)
	}
	return err
}

// warnIfOpen says what a node lacks that listens beyond loopback.
func (n *Node) warnIfOpen() {
	exposed := n.ports.BeyondLoopback()
	if len(exposed) == 0 {
		return
	}
	if !listen.TLS(n.config.TLS).Required() {
		n.log.Warn("listening beyond loopback without requiring TLS; "+
			"anyone who reaches this node can read its traffic and act as a node, see carillon cert --help", "addrs", exposed)
	}
	if !n.config.Auth.Required {
		n.log.Warn("listening beyond loopback without tokens; "+
			"any client can change the timers of all tenants, see carillon token --help", "addrs", exposed)
	}
}

// openGossip announces this node to the others. memberlist runs from here on.
func (n *Node) openGossip() error {
	stored := n.dataDir.Record()
	self := gossip.Meta{Member: n.self(), Name: stored.ClusterName}
	if self.Level < n.knownLevel {
		self.HeldBelow = n.knownLevel
	}
	if n.config.Timeouts != 1 {
		self.Timeouts = n.config.Timeouts
	}
	if stored.ClusterID == "" && n.config.BootstrapExpect > 0 && n.config.ClusterID == "" {
		self.Expect = n.config.BootstrapExpect
		self.Shards = n.wantShards()
	}
	if len(stored.Replicas) > 0 {
		self.Cluster = stored.ClusterID // its placement has been applied here, so the cluster exists
	}
	deps := gossip.Deps{Seeds: n.seeds, Monotonic: n.mono, Logger: n.log}
	if simulated := n.deps.Simulation; simulated != nil {
		deps.Transport = simulated.Gossip
	}
	var err error
	n.gossip, err = gossip.Open(gossip.Config{
		Self:        self,
		BindAddr:    n.config.GossipAddr,
		RejoinEvery: n.config.RejoinEvery,
		HTTPAnswer:  n.ports.WrongPortAnswer("gossip"),
		Secure:      n.ports.SecureGossip,
	}, deps)
	if err != nil {
		return err
	}
	n.ports.SetGossipAddr(n.gossip.BoundAddr())
	bound := Addrs(n.ports.Bound())
	n.addrs.Store(&bound)
	return nil
}

// seeds are the gossip addresses to try: those that the config lists, and where the members were last.
func (n *Node) seeds() []string {
	var seeds []string
	for _, addr := range n.config.Join {
		seeds = append(seeds, withPort(addr, defaultGossipPort))
	}
	members := n.dataDir.Record().Members
	for _, id := range stringset.Without(stringset.Keys(members), n.config.ID) {
		seeds = append(seeds, members[id].Gossip)
	}
	return seeds
}

func (n *Node) buildLiveness() {
	n.liveness = liveness.New(liveness.Deps{
		Gossip:    n.gossip,
		Network:   n.mux,
		Stored:    storedMembers{n.dataDir},
		State:     n.state,
		Peers:     n.peers,
		Monotonic: n.mono,
		Logger:    n.log,
	})
}

func (n *Node) paceCollector(ctx context.Context) error {
	if n.deps.Simulation != nil {
		return nil
	}
	return gcpacer.Run(ctx, n.mono, n.farTimers.CacheInHeap)
}

func (n *Node) buildClockSync() {
	n.clockSync = clocksync.New(clocksync.Config{ElectionTimeout: n.config.ElectionTimeout}, clocksync.Deps{
		Clock:     n.clock,
		Peers:     n.peers,
		Liveness:  n.liveness,
		Gossiping: n.gossip.Peers,
		TransferLeaderships: func(ctx context.Context, successor func(*metadata.State, int) string) {
			n.replicas.TransferLeaderships(ctx, successor) // the replicas are built later
		},
	})
}

func (n *Node) buildHTTPServer() {
	if n.ports.HTTP == nil {
		return
	}
	n.http = httpserver.New(httpserver.Config{
		Advertised:         n.ports.Advertised().HTTP,
		Hosts:              n.config.HTTPHosts,
		ClientCertRequired: n.config.TLS.Clients,
		TokenRequired:      n.config.Auth.Required,
		PProf:              n.config.PProf,
	}, httpserver.Deps{
		Listener:    n.ports.HTTP,
		Ports:       n.ports,
		API:         httpapi.NewGateway(n.server, n.log),
		RequireRole: func(role string, next http.Handler) http.Handler { return httpapi.RequireRole(n.server, role, next) },
		Readiness: func() (remark string, err error) {
			if err := n.health.Check(); err != nil {
				return "", err
			}
			return n.health.Remark(), nil
		},
		Metrics:   n.scrapedMetrics(),
		Monotonic: n.mono,
	})
}

func (n *Node) buildPeerPort() {
	n.mux = peer.New(peer.Config{
		NodeID:     n.config.ID,
		BootID:     n.boot,
		Version:    n.config.Version,
		ClusterID:  n.dataDir.ClusterID,
		Disk:       func() uint64 { return n.dataDir.Record().DiskNumber },
		OldestDisk: func(node string) uint64 { return n.dataDir.Record().Disks[node] },
		Dial:       n.ports.DialPeer,
		Stranger:   n.ports.WrongPortAnswer("peer"),
		Logger:     n.log,

		// These lead to components that are built later.
		Resolve:    func(node string) (string, bool) { return n.liveness.PeerAddr(node) },
		MayStand:   func(group uint32) bool { return n.clockSync.MayStand(group) },
		OnTunnel:   func(conn net.Conn) { n.server.ServeTunnel(conn) },
		OnExpected: func(caller, cluster string) { n.fence.NoteDial(caller, cluster) },
		OnPeerLost: func(node, _ string, refused bool) {
			if refused { // only a refused connection proves that the process is gone
				n.replicas.PeerGone(node)
			}
		},
	})
	n.peers = peerrpc.New(n.config.ID, n.config.ElectionTimeout, n.mux)
}

func (n *Node) buildClientPort() {
	config := transport.Config{
		Node:                n.config.ID,
		ClusterID:           func() string { return n.state().ClusterID },
		StopTimeout:         n.config.StopTimeout / drainParts,
		MemoryLimit:         n.resources.Memory().Limit.Bytes,
		AuditTimers:         n.config.Auth.AuditTimers,
		Signer:              func() *auth.Signer { return n.state().Tenancy.Signer },
		Peers:               n.liveness.RunningPeers,
		Tunnel:              n.mux.Tunnel,
		Partitioned:         n.health.Partitioned,
		Unsent:              n.limits.Unsent(),
		QueueLimits:         n.limits.DescribeQueue,
		Retention:           n.limits.Retention,
		Deleted:             func(namespace string) bool { return n.state().Tenancy.IsDeleted(namespace) },
		Level:               n.clusterView().Level,
		CheckWebhookURL:     n.webhooks.Policy().CheckURL,
		CheckWebhookHeaders: webhook.CheckHeaders,
		Zones:               n.zones,
		Calendar:            n.calendars.Days,
		TestClock:           n.testClock(),
		Now:                 n.now,
		Tracer:              n.tracer,
		Logger:              n.log,
		Services: map[*grpc.ServiceDesc]any{
			&carillonv1.Admin_ServiceDesc:     n.admin,
			&carillonv1.Queues_ServiceDesc:    n.queues,
			&carillonv1.Calendars_ServiceDesc: n.calendars,
			&carillonv1.Jobs_ServiceDesc:      n.jobs,
			&carillonv1.Clock_ServiceDesc:     n.newClockService(),
			&carillonv1.Cluster_ServiceDesc:   n.newClusterService(),
		},
	}
	if n.config.Auth.Required {
		config.Authenticate = n.auth.Authenticate
	}
	n.server = transport.NewServer(config, backend{Router: n.router, limits: n.limits})
}
