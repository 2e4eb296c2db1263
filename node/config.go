package node

import (
	"context"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/carillon-timers/carillon/node/internal/datadir"
	"github.com/carillon-timers/carillon/node/internal/memory"
	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/shard/disk"
)

// Limits of a node's configuration and of a cluster.
const (
	// DefaultShards is the shard count of a cluster that is created without one.
	DefaultShards = 16
	// MaxShards bounds the shard count.
	MaxShards = metadata.MaxShards
	// MaxNodeIDBytes bounds a node ID: 1 to 63 bytes of [A-Za-z0-9._-].
	MaxNodeIDBytes = 63
	// MaxDirectoryVoters bounds the voters of the metadata group; further nodes are non-voters.
	MaxDirectoryVoters = metadata.MaxVoters
	// ReplicasPerShard is how many replicas a shard has by default, if the cluster has as many nodes.
	ReplicasPerShard = 3
	// MaxClusterNameBytes bounds the name of a cluster.
	MaxClusterNameBytes = 32
	// MaxLoops bounds the timer loops of a node.
	MaxLoops = 16
	// MinMemoryLimit is the least Config.MemoryLimit, in bytes.
	MinMemoryLimit = 64 << 20
	// MinHeldLevel is the least Config.HoldFeatureLevel: the level of the oldest version that a cluster can roll back to.
	MinHeldLevel = 3
	// NewestLevel is the newest feature level that this version knows, and the greatest Config.HoldFeatureLevel. It rises
	// with releases.
	NewestLevel = int(raftfsm.NewestLevel)
	// MaxHeldLevel is the feature level of commit e275664, and keeps the value that was released with it.
	//
	// Deprecated: Use NewestLevel.
	MaxHeldLevel int = 4
)

// Config says who a node is, where it listens and what it joins. New copies it.
type Config struct {
	// TestClock makes a server for tests. Each namespace then has a clock that begins at this instant, which must be within
	// 50 years of today, and stands still until a client advances it. Such a server is a cluster by itself, and its data
	// directory opens only with a test clock. Default: none.
	TestClock time.Time
	// ID names the node in its cluster, for ever: 1 to 63 bytes of [A-Za-z0-9._-]. It has no default.
	ID string
	// Dir is the data directory, which is created if it is not there. It has no default.
	Dir string
	// FailureDomain names the nodes that may fail together with this one, such as its availability zone or rack. Replicas
	// are spread over the domains. It may change at a restart. Up to 63 bytes of [A-Za-z0-9._-]. Default: none, and the
	// node then counts as a domain of its own.
	FailureDomain string

	// ClientAddr, PeerAddr, GossipAddr and HTTPAddr are what the node listens on, as host:port. Port 0 takes a free port,
	// an empty host means all interfaces, and an empty HTTPAddr means no HTTP. Defaults: the ports 7400, 7401, 7402 and
	// 7480 on all interfaces.
	ClientAddr, PeerAddr, GossipAddr, HTTPAddr string
	// AdvertiseHost is the host by which others reach this node. Default: the host of each listener. For a listener on all
	// interfaces that is the machine's first address other than loopback.
	AdvertiseHost string
	// AdvertiseClientAddr, AdvertisePeerAddr, AdvertiseGossipAddr and AdvertiseHTTPAddr are for a node behind address
	// translation. Each is a host:port that replaces what follows from the listener and AdvertiseHost.
	AdvertiseClientAddr, AdvertisePeerAddr, AdvertiseGossipAddr, AdvertiseHTTPAddr string

	TLS  TLSConfig
	Auth AuthConfig
	// HTTPHosts are the names by which the HTTP port may be called, beside IP addresses, localhost and the advertised
	// name. If it is empty, other names are refused only to browsers, and only without TLS. That keeps out a web page
	// that points its own name at this node. A page from one of these names, such as a proxy's, may call the node.
	HTTPHosts []string

	// Cluster names the cluster; the node ignores nodes with another name. The data directory keeps the name, and refuses
	// a start with another. Up to 32 bytes of [A-Za-z0-9._-]. Default: the stored name, else none.
	Cluster string
	// ClusterID pins the cluster: an empty node creates no cluster and joins only this one, and the data directory of
	// another cluster is refused. It is the 32 hexadecimal digits that the status shows. Default: none.
	ClusterID string
	// Join lists gossip addresses of other nodes; the node's own is ignored. Default: none.
	Join []string
	// BootstrapExpect is how many nodes, this one included, create a cluster if there is none yet. All of them must say
	// the same. With 0, the default, the node creates none. A node with data ignores it. At most 64.
	BootstrapExpect int
	// BootstrapWait is how long an empty node listens before it creates a cluster. If it has only lost its disk, the other
	// members dial it in that time, and it rejoins them. It is multiplied by Timeouts. 0 to 1 min; default 500 ms.
	BootstrapWait time.Duration
	// Shards is the number of shards with which the cluster is created, 1 to 256. A later start with another number is
	// refused. With 0, the default, the node accepts the cluster's number, and creates a cluster with DefaultShards.
	Shards int
	// Copies is the replication factor with which the cluster is created: 1, 3 or 5. It applies once the cluster has as
	// many nodes. With 0, the default, it is ReplicasPerShard.
	Copies int
	// ReplaceDeadAfter is how long a member may be down before the cluster replaces it: one at a time, and only while every
	// Raft group has its majority and there is a spare node. All nodes should have the same. At least 10 s; with 0, the
	// default, only an operator replaces a node.
	ReplaceDeadAfter time.Duration
	// HoldFeatureLevel keeps the cluster's feature level from rising above this one by itself, so that an upgrade can be
	// rolled back. One node that holds it is enough. A node whose cluster is above it already ignores it. From
	// MinHeldLevel to the newest level; with 0, the default, the level rises as soon as all nodes know a higher one.
	HoldFeatureLevel int

	// HeartbeatTimeout, ElectionTimeout and LeaseTimeout apply to all Raft groups. The lease is at most nine tenths of the
	// heartbeat time-out. Defaults: 500, 500 and 400 ms.
	HeartbeatTimeout, ElectionTimeout, LeaseTimeout time.Duration
	// Timeouts is for slow disks and far networks. It multiplies those three, RouteTimeout, BalanceAfter and the waits of
	// gossip. All nodes should have the same. 1 to 20; default 1.
	Timeouts float64
	// Loops is how many timer loops fire the shards. 1 to 16; default 1.
	Loops int
	// RouteTimeout is how long a call is retried while its shard has no leader. Default 1 s.
	RouteTimeout time.Duration
	// BalanceAfter is how long a shard's preferred leader must have been up, and the shard led by another node, before it
	// gets the leadership back. At least twice ElectionTimeout; default 5 s.
	BalanceAfter time.Duration
	// ClockGuard is how far this node's clock may be from the median of all nodes' clocks. Beyond it the node gives up
	// its leaderships. 10 ms to 1 h; default 500 ms.
	ClockGuard time.Duration
	// StopTimeout bounds the whole of a stop. At least 1 s; default 10 s.
	StopTimeout time.Duration
	// RejoinEvery is how often gossip tries the seeds and members that it does not see. At least 1 s; default 15 s.
	RejoinEvery time.Duration
	// LogStore is where the Raft logs are kept: LogStoreSegment or LogStoreBolt. A data directory keeps the store that it
	// was created with. Default: that one, and LogStoreSegment in a new directory.
	LogStore string
	// SnapshotEntries is after how many log entries a shard takes a snapshot; it also takes one after 64 MiB of log. A
	// start replays the log since the last snapshot. 100 to 10,000,000; default 32,768.
	SnapshotEntries int
	// AppendEntries bounds the log entries, of up to 256 KiB each, in one message to a follower. 1 to 64; 0 means 16.
	AppendEntries int
	// MinFreeMiB is how much of the disk is kept for accepted timers. Below it the node's shards refuse new timers. With 0,
	// the default, it is 1 GiB, or a third of a smaller disk. But it is at least 1.5 times the timers that the largest
	// shard has in memory, plus those that it has on disk.
	MinFreeMiB int
	// MemoryLimit is how many bytes of memory the process may use, at least MinMemoryLimit. From 70 % of it the node's
	// shards refuse new timers. While the node runs, the Go runtime's memory limit is set a little below it. With 0, the
	// default, it is the least of the cgroup's limit, GOMEMLIMIT and the machine's memory.
	MemoryLimit int64
	// MaxPending bounds the pending, paused and dead timers of each shard that this node leads. 1 to 2,000,000,000; 0,
	// the default, means 100,000,000.
	MaxPending int
	// FarTimerMemory is how many bytes of far timers the node keeps in memory. Beyond it they move to disk, from feature
	// level 4. It may also be FarTimerMemoryAuto, which is 0 and the default, FarTimerMemoryOff or FarTimerMemoryNone.
	FarTimerMemory int64
	// TimerMemory is how many bytes of all timers the node keeps in memory. Beyond it the tails of the longest queues move to
	// disk, overdue or not, from feature level 5 and unless FarTimerMemory is FarTimerMemoryOff. 0, the default, means half of
	// the memory limit less 256 MiB, but at least an eighth of the limit.
	TimerMemory int64
	// FarHorizon is how far ahead a timer must be due to count as far. It comes back from disk when half of that is left.
	// 2 s to 365 days; 0, the default, means 1 h.
	FarHorizon time.Duration
	// ScrubEvery is how often a replica reads all its timers on disk, to find damage before they are due. 1 s to 365 days;
	// 0, the default, means 24 h.
	ScrubEvery time.Duration
	// EraseWithin is how long the payload of a timer that has ended may stay in the node's files, from feature level 5. It
	// should be equal on all nodes. 30 s to 365 days; 0, the default, means 24 h.
	EraseWithin time.Duration

	Webhooks WebhookConfig
	Backups  BackupConfig
	// ZoneInfo has time-zone rules that are newer than those of this version: a directory of compiled files, such as
	// /usr/share/zoneinfo, or a zip archive of one. It is read once. All nodes should have the same release. Default: the
	// embedded rules.
	ZoneInfo string
	// PProf serves /debug/pprof on the HTTP port. Default: off.
	PProf bool
	// Traces is the URL to which OpenTelemetry traces are sent, by OTLP over HTTP. Default: none.
	Traces string
	// TracesByEnv is TracesOverHTTP or TracesOverGRPC. If Traces is empty, it sends traces to the endpoint that
	// OpenTelemetry's variables name, such as OTEL_EXPORTER_OTLP_ENDPOINT. Default: those variables start no tracing.
	TracesByEnv string
	// Version is shown to other nodes and in the status. Default "dev".
	Version string
}

// Deps are what a node takes from outside. Every field may be zero.
type Deps struct {
	// LogLevel is the level of Logger. Without it the level cannot be changed while the node runs.
	LogLevel *slog.LevelVar
	// Now is the wall clock. Default time.Now.
	Now func() time.Time
	// Suspended is how long the machine has been suspended since it booted. It tells a wall clock that went on during a
	// suspend from one that was set. Default: what the system says.
	Suspended func() time.Duration
	// Logger takes all logs, those of the libraries too. Default slog.Default().
	Logger *slog.Logger
	// Listen opens the client, peer and HTTP listeners. Default net.Listen.
	Listen func(network, addr string) (net.Listener, error)
	// FirstToken is told the secret of the cluster's first token, if this node has made it.
	FirstToken func(secret string)
	// Disk is the file system that has Config.Dir. Default disk.OS. Any other needs the segment log, which then keeps the
	// metadata group's log too. On such a file system the directory is not locked.
	Disk disk.FS
	// DiskSpace measures the file system of a directory, in bytes. Default: what Disk says.
	DiskSpace func(dir string) (free, size int64, err error)
	// Dial connects to the peer port of another node. Default: TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// MemoryInUse is how many bytes count against Config.MemoryLimit. Default: what the Go runtime says of the process.
	MemoryInUse func() int64
	// Simulation is nil but in Carillon's own tests.
	Simulation *Simulation
}

// DefaultConfig returns the defaults; ID and Dir must be set.
func DefaultConfig() Config {
	return Config{
		ClientAddr: ":7400", PeerAddr: ":7401", GossipAddr: ":7402", HTTPAddr: ":7480",
		HeartbeatTimeout: 500 * time.Millisecond,
		ElectionTimeout:  500 * time.Millisecond,
		LeaseTimeout:     400 * time.Millisecond,
		Timeouts:         1,
		Loops:            1,
		RouteTimeout:     time.Second,
		BalanceAfter:     5 * time.Second,
		ClockGuard:       500 * time.Millisecond,
		StopTimeout:      10 * time.Second,
		RejoinEvery:      15 * time.Second,
		BootstrapWait:    500 * time.Millisecond,
		SnapshotEntries:  int(shard.DefaultConfig().SnapshotEntries),
		Webhooks:         defaultWebhookConfig(),
		Version:          "dev",
	}
}

// HasMemoryLimit reports whether a node with this configuration may use less memory than the machine has: by
// Config.MemoryLimit, its cgroup or GOMEMLIMIT.
func HasMemoryLimit(c Config) bool {
	limit := memory.FindLimit(c.MemoryLimit, os.DirFS("/"))
	return limit.Bytes > 0 && limit.Source != memory.FromMachine
}

// The log stores, for Config.LogStore.
const (
	// LogStoreBolt keeps a raft-boltdb file per Raft group.
	LogStoreBolt = datadir.LogStoreBolt
	// LogStoreSegment keeps the logs of all groups in one log of segments, which is flushed once for all that wait.
	LogStoreSegment = datadir.LogStoreSegment
)

// MaxTimeouts bounds Config.Timeouts.
const MaxTimeouts = 20

// scaled applies Timeouts to the durations that must cover the slowest disk and the farthest network.
func (c Config) scaled() Config {
	for _, d := range []*time.Duration{
		&c.HeartbeatTimeout, &c.ElectionTimeout, &c.LeaseTimeout, &c.RouteTimeout, &c.BalanceAfter, &c.BootstrapWait,
	} {
		*d = time.Duration(float64(*d) * c.Timeouts)
	}
	return c
}

// Addrs are the addresses on which a node listens, host:port.
type Addrs struct {
	Client string `json:"c"`
	Peer   string `json:"p"`
	Gossip string `json:"-"`
	HTTP   string `json:"h,omitempty"`
}

func (d Deps) withDefaults() Deps {
	if d.Logger == nil {
		d.Logger = slog.Default()
	}
	if d.Listen == nil {
		d.Listen = net.Listen
	}
	if d.Dial == nil {
		d.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}
	return d
}
