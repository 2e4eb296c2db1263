package client

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/proto/codec"
)

// Limits of a connection. The keep-alive time must not be below the server's minimum of 10 s.
const (
	maxMessageBytes  = 16 << 20
	keepaliveTime    = 20 * time.Second
	keepaliveTimeout = 10 * time.Second
	connectTimeout   = 3 * time.Second
	maxConnectDelay  = 2 * time.Second
)

// endpoint is one address and its connection.
type endpoint struct {
	carillonv1.TimersClient
	carillonv1.DeliveriesClient
	carillonv1.ClusterClient
	carillonv1.AdminClient
	addr string
	conn *grpc.ClientConn
	// A batch waits for its slowest shard. So noWait sends batches in which the node refuses a leaderless shard's items
	// at once. Retries of such items go through waitForLeader, where they delay no others.
	noWait, waitForLeader batchers

	configured   bool         // set once, by the router
	node         string       // the ID of the node behind the address, if it was asked; guarded by router.mu
	suspectUntil atomic.Int64 // Unix nanoseconds
}

func (c *Config) dial(addr string) (*grpc.ClientConn, error) {
	to, err := parseAddress(addr)
	if err != nil {
		return nil, err
	}
	options := append([]grpc.DialOption{
		grpc.WithTransportCredentials(c.credentialsFor(to)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time:                keepaliveTime,
			Timeout:             keepaliveTimeout,
			PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay:  100 * time.Millisecond,
				Multiplier: 1.6,
				Jitter:     0.2,
				MaxDelay:   maxConnectDelay,
			},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithDefaultCallOptions(
			grpc.MaxCallRecvMsgSize(maxMessageBytes),
			grpc.MaxCallSendMsgSize(maxMessageBytes),
			grpc.ForceCodecV2(codec.New()),
		),
		// To size its windows dynamically, gRPC would send a ping after nearly every message.
		grpc.WithStaticStreamWindowSize(maxMessageBytes),
		grpc.WithStaticConnWindowSize(4 * maxMessageBytes),
		grpc.WithIdleTimeout(0), // a failover must not wait for a connection
		grpc.WithDisableRetry(), // this package retries, and keeps the request ID
		grpc.WithNoProxy(),      // nodes are reached directly
		grpc.WithDisableServiceConfig(),
		grpc.WithChainUnaryInterceptor(c.reportWarnings),
		// The version tells a stopping node that this client keeps its unstarted deliveries. The first one dropped them.
		grpc.WithUserAgent("carillon-go/2"),
	}, c.DialOptions...)
	if c.TokenSource != nil {
		options = append(options, grpc.WithPerRPCCredentials(bearer(c.TokenSource)))
	}
	return grpc.NewClient("passthrough:///"+net.JoinHostPort(to.host, to.port), options...)
}

// openEndpoint creates the endpoint for an address and starts connecting.
func (c *Client) openEndpoint(addr string) (*endpoint, error) {
	conn, err := c.cfg.dial(addr)
	if err != nil {
		return nil, &InvalidError{Field: "address", Value: quote(addr), Limit: err.Error()}
	}
	e := &endpoint{
		TimersClient:     carillonv1.NewTimersClient(conn),
		DeliveriesClient: carillonv1.NewDeliveriesClient(conn),
		ClusterClient:    carillonv1.NewClusterClient(conn),
		AdminClient:      carillonv1.NewAdminClient(conn),
		addr:             addr,
		conn:             conn,
	}
	e.noWait = c.newBatchers(metadata.AppendToOutgoingContext(c.base, carillonv1.HeaderNoWait, "1"), e)
	e.waitForLeader = c.newBatchers(c.base, e)
	if !c.spawn(func() { e.watch(c.base, c.onConnectionChange) }) {
		_ = conn.Close()
		return nil, ErrClosed
	}
	return e, nil
}

func (e *endpoint) ready() bool { return e.conn.GetState() == connectivity.Ready }

func (e *endpoint) suspect(now time.Time) bool { return now.UnixNano() < e.suspectUntil.Load() }

func (e *endpoint) close() { _ = e.conn.Close() }

// watch keeps the connection up and reports each change of its state, until the context ends or the connection is
// closed.
func (e *endpoint) watch(ctx context.Context, tell func(connectivity.State)) {
	for {
		state := e.conn.GetState()
		tell(state)
		switch state {
		case connectivity.Shutdown:
			return
		case connectivity.Idle:
			e.conn.Connect()
		}
		if !e.conn.WaitForStateChange(ctx, state) {
			return
		}
	}
}

const (
	// probeAfter is how long an attempt may go without a response before its node gets a health check. It is also the
	// pause between two checks.
	probeAfter = 750 * time.Millisecond
	// probeTimeout limits a health check. The node responds to it by itself, whatever its shards are waiting for.
	probeTimeout = 750 * time.Millisecond
)

// errNoAnswer ends an attempt whose node has failed a health check.
var errNoAnswer = &unavailableError{message: "the node does not answer", maybeApplied: true, silent: true}

// startAttempt returns the context for one attempt at a node. A frozen process or a machine that is cut off keeps its
// connections open, so the context ends not only after AttemptTimeout, but as soon as the node fails a health check.
// The caller passes the attempt's error to end, which releases the context and translates the error.
func (c *Client) startAttempt(parent context.Context, e *endpoint) (attempt context.Context, end func(error) error) {
	limited, cancel := context.WithTimeout(parent, c.cfg.AttemptTimeout)
	attempt, endWatch := c.watchAttempt(limited, e)
	return attempt, func(err error) error {
		defer cancel()
		return endWatch(err)
	}
}

// watchAttempt is startAttempt without AttemptTimeout.
func (c *Client) watchAttempt(parent context.Context, e *endpoint) (attempt context.Context, end func(error) error) {
	ctx, give := context.WithCancelCause(parent)
	timer := time.AfterFunc(probeAfter, func() { // ends with ctx
		for ctx.Err() == nil {
			if e.isUnresponsive(ctx) {
				give(errNoAnswer)
				return
			}
			_ = c.sleep(ctx, probeAfter, nil)
		}
	})
	return ctx, func(err error) error {
		timer.Stop()
		silent := context.Cause(ctx) == errNoAnswer
		give(nil)
		if err != nil && silent {
			return errNoAnswer
		}
		return errorOf(err)
	}
}

// isCutOff reports whether a node is unresponsive while another responds. The second check rules out that this process
// is the slow one.
func (c *Client) isCutOff(ctx context.Context, e *endpoint) bool {
	other := c.router.other(e)
	return other != nil && e.isUnresponsive(ctx) && !other.isUnresponsive(ctx)
}

// isUnresponsive reports whether a health check times out. Any other outcome, even an error, shows that the node is
// there.
func (e *endpoint) isUnresponsive(ctx context.Context) bool {
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	_, err := healthv1.NewHealthClient(e.conn).Check(probe, &healthv1.HealthCheckRequest{})
	return status.Code(err) == codes.DeadlineExceeded && ctx.Err() == nil
}
