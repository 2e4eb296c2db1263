package node

import (
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/diagnostics"
	"github.com/carillon-timers/carillon/node/internal/fdlimit"
	"github.com/carillon-timers/carillon/node/internal/listen"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/resources"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/shard/disk"
)

// harmlessSettings are the text fields of Config that a support bundle shows. Of any other it says only whether it is
// set. The names of files that hold secrets are left out on purpose: people paste the secret in place of the name.
var harmlessSettings = []string{
	"ID", "Dir", "Version", "Cluster", "ClusterID", "Join", "FailureDomain",
	"ClientAddr", "PeerAddr", "GossipAddr", "HTTPAddr", "HTTPHosts",
	"AdvertiseHost", "AdvertiseClientAddr", "AdvertisePeerAddr", "AdvertiseGossipAddr", "AdvertiseHTTPAddr",
	"TLS.Dir", "TLS.Mode", "Auth.JWTIssuer", "Webhooks.Allow",
	"LogStore", "ZoneInfo", "Traces", "Backups.To",
}

func (n *Node) buildDiagnostics() {
	started := n.mono()
	n.diagnostics = diagnostics.New(diagnostics.Deps{
		Peers:    n.peers,
		Members:  n.knownMembers,
		Checkup:  func() *carillonv1.NodeCheckup { return n.checkup(started) },
		Settings: diagnostics.ShowSettings(n.config, harmlessSettings),
		Metrics:  n.metrics,
	})
}

// scrapedMetrics are the metrics for the HTTP port. They note when they were read, so that a checkup can tell whether
// anything monitors this node.
func (n *Node) scrapedMetrics() prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		n.scrapedAt.Store(new(n.mono()))
		return n.metrics.Gather()
	})
}

// knownMembers lists this node and the members. Until the metadata group has a leader, it goes by node.json.
func (n *Node) knownMembers() []string {
	members := n.state().MemberIDs()
	if len(members) == 0 {
		members = n.liveness.StoredPeers()
	}
	return slices.Compact(slices.Sorted(slices.Values(append(members, n.config.ID))))
}

// checkup describes this node for carillon doctor.
func (n *Node) checkup(started time.Time) *carillonv1.NodeCheckup {
	hostname, _ := os.Hostname() // without one, the doctor cannot tell whether nodes share a machine
	clockOffset, _ := n.clock.Stats()
	c := &carillonv1.NodeCheckup{
		Node:                   n.config.ID,
		Hostname:               hostname,
		MovesStalled:           durationpb.New(n.watcher.Last().MovesStalled),
		SinceScrape:            durationpb.New(n.mono().Sub(started)),
		BootstrapExpect:        int32(n.config.BootstrapExpect),
		Timeouts:               n.config.Timeouts,
		ClusterIdPinned:        n.config.ClusterID != "",
		Exposed:                len(n.ports.BeyondLoopback()) > 0,
		TlsMode:                listen.TLSModes[listen.TLS(n.config.TLS).Step()],
		CertificateLeft:        durationpb.New(n.ports.CertLeft()),
		CertificateExpiresSoon: n.ports.CertProblem() != "",
		AuthRequired:           n.config.Auth.Required,
		AcceptsJwts:            n.config.Auth.JWTIssuer != "",
		ClockOffset:            durationpb.New(clockOffset),
		ClockGuard:             durationpb.New(n.config.ClockGuard),
		TestClock:              !n.config.TestClock.IsZero(),
	}
	if err := n.health.Check(); err != nil {
		c.NotReady = err.Error()
	}
	if scrapedAt := n.scrapedAt.Load(); scrapedAt != nil {
		c.Scraped = true
		c.SinceScrape = durationpb.New(n.mono().Sub(*scrapedAt))
	}
	n.checkResources(c)
	n.checkFarTimers(c)
	return c
}

func (n *Node) checkResources(c *carillonv1.NodeCheckup) {
	usage := n.resources.Memory()
	c.MemoryUsedBytes = usage.Used
	c.MemoryLimitBytes = usage.Limit.Bytes
	c.MemoryLimitSource = string(usage.Limit.Source)
	c.MemoryLow = usage.Level >= memory.Low

	space := n.resources.Disk()
	c.DiskFreeBytes = space.FreeBytes
	c.DiskReserveBytes = space.ReserveBytes
	if n.dataDir.FS() == disk.OS {
		c.VolatileFileSystem = resources.VolatileFileSystem(n.config.Dir)
	}

	flushes := n.replicas.Totals().LogAppends
	c.Flushes = int64(flushes.Count)
	c.FlushMedian = durationpb.New(time.Duration(flushes.Quantile(0.5)) * time.Microsecond)
	c.FlushP99 = durationpb.New(time.Duration(flushes.Quantile(0.99)) * time.Microsecond)
	c.LeaderLease = durationpb.New(n.config.LeaseTimeout)

	c.OpenFiles = int64(fdlimit.InUse())
	c.OpenFilesLimit = int64(fdlimit.Limit())
	c.OpenFilesLow = n.ports.DescriptorProblem() != ""
}

func (n *Node) checkFarTimers(c *carillonv1.NodeCheckup) {
	status := n.farTimers.Status()
	c.FarMemoryBytes = status.SpillableBytes
	c.FarBudgetBytes = status.Budget
	c.FarDiskBytes = status.DiskBytes
	c.LoadLag = durationpb.New(status.LoadLag)
	c.LoadStalled = status.LoadStalled
	c.SpillsFailing = status.Failing
	c.FarDamageFound = int64(status.Damaged)
}
