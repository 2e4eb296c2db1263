package transport

import (
	"context"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/auth"
	"github.com/carillon-timers/carillon/transport/tracing"
)

// HeartbeatLimit is the longest time between two heartbeats of a healthy Work stream. It is part of the contract.
const HeartbeatLimit = 5 * time.Second

// Limits on callers.
const (
	// maxConnections bounds the connections of a node. More are closed at once.
	maxConnections = 10_000
	// maxWorkers bounds the Work streams of a node. More get LIMIT_REACHED.
	maxWorkers = 10_000
	// maxStreams bounds the calls of one connection. More wait in the client.
	maxStreams = 4096
	// maxHeaderBytes bounds the HTTP/2 headers of a call.
	maxHeaderBytes = 16 << 10
)

// Limits on responses.
const (
	// maxMessageBytes is where a page or a message of deliveries is cut. A single item may be larger.
	maxMessageBytes = 1 << 20
	// maxSendBytes exceeds maxMessageBytes by the largest item.
	maxSendBytes = maxMessageBytes + raftfsm.MaxPayloadBytes + 64<<10
	// defaultPageItems is the size of a page whose request has no limit.
	defaultPageItems = 100
)

const (
	// callTimeout ends a unary call that came without a deadline.
	callTimeout = 30 * time.Second
	// scanTimeout takes its place for a call that may have to read all far timers from disk.
	scanTimeout = 10 * time.Minute
	// settleTimeout bounds each call to the backend that must outlive its caller.
	settleTimeout = 5 * time.Second
)

// Config configures a Server. Now, Logger and StopTimeout are required; the rest may be left unset. The callbacks must
// not block, except for Tunnel.
type Config struct {
	// Now is the wall clock. It bounds due times and is shown in heartbeats.
	Now    func() time.Time
	Logger *slog.Logger
	// StopTimeout is how long calls may still run after Run's context has ended.
	StopTimeout time.Duration
	// MemoryLimit is how many bytes the process may use, or 0 if that is unknown. The budgets for requests follow it.
	MemoryLimit int64
	// Services are the services that the node implements itself, such as Cluster and Admin.
	Services map[*grpc.ServiceDesc]any

	// Node is this node's ID.
	Node string
	// ClusterID returns the ID of the node's cluster, or "" while it belongs to none.
	ClusterID func() string
	// Tunnel connects to ServeTunnel of another node. Without it no Work stream is relayed.
	Tunnel func(ctx context.Context, node string) (net.Conn, error)
	// Peers lists the other members that are alive.
	Peers func() []string
	// Partitioned reports that this node reaches no majority, or not every leader.
	Partitioned func() bool

	// Authenticate returns what the secret of a call allows. Without it anybody may do anything.
	Authenticate func(secret string) (*auth.Grant, error)
	// Signer returns the signer of delivery tokens.
	Signer func() *auth.Signer
	// AuditTimers logs who changes each timer.
	AuditTimers bool

	// Unsent counts the at-most-once timers that are lost on the way to their consumers.
	Unsent *executor.Unsent
	Tracer *tracing.Tracer
	// QueueLimits describes the limits of a queue to a person, for Explain.
	QueueLimits func(namespace, queue string) string
	// Retention returns for how many milliseconds a namespace keeps finished timers; 0 if it has no retention.
	Retention func(namespace string) int64
	// Deleted reports whether a namespace was deleted, and has not been created again.
	Deleted func(namespace string) bool
	// Level returns the feature level of the cluster; nil is the newest.
	Level func() uint32

	// The fields below are those of convert.Config.

	Zones               *recur.Zones
	Calendar            func(namespace, name string) recur.Days
	TestClock           func(namespace string) int64
	CheckWebhookURL     func(url string) (origin string, err error)
	CheckWebhookHeaders func(contentType string, headers map[string]string) error
}
