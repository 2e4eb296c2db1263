package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/wheel/backoff"
)

// Limits for refreshing the shard map: how long one node may take to send it, and the least pause between two
// refreshes.
const (
	refreshTimeout = 2 * time.Second
	refreshGap     = 200 * time.Millisecond
)

// Client is a connection to a cluster. It is safe for concurrent use; make one and keep it.
type Client struct {
	cfg           Config                  // set once
	router        *router                 // set once
	base          context.Context         // is cancelled with ErrClosed by Close; set once
	cancel        context.CancelCauseFunc // set once
	refreshWanted chan struct{}           // holds at most one signal that the shard map may be stale

	clockAsked atomic.Bool // see detectTestClock
	testClock  atomic.Bool // the server has a test clock

	mu     sync.Mutex
	closed bool           // guarded by mu
	wg     sync.WaitGroup // Add is guarded by mu
}

// Dial connects to one of the addresses and reads the cluster's members and shards. It fails with ErrUnavailable if the
// context ends first, or after CallTimeout if the context has no deadline. An invalid Config is an *InvalidError.
func Dial(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("dial: %w", err)
	}
	c := &Client{cfg: cfg.withDefaults(), refreshWanted: make(chan struct{}, 1)}
	c.base, c.cancel = context.WithCancelCause(context.Background())
	c.router = newRouter(c.openEndpoint, &c.cfg)
	if err := c.start(ctx); err != nil {
		c.Close()
		return nil, fmt.Errorf("dial: %w", err)
	}
	return c, nil
}

func (c *Client) start(ctx context.Context) error {
	for _, addr := range c.cfg.Addrs {
		if err := c.router.add(addr, true); err != nil {
			return err
		}
	}
	if c.cfg.Lazy {
		c.requestRefresh()
		c.spawn(func() { c.refreshLoop(c.base) })
		return nil
	}
	ctx, cancel := c.withDeadline(ctx)
	defer cancel()
	o := &op{}
	c.retry(ctx, []*op{o}, func([]*op) {
		err := c.firstRefresh(ctx)
		switch {
		case err == nil:
			o.done = true
		case ctx.Err() == nil:
			c.handleFailure(o, err)
		case o.lastErr == nil:
			o.lastErr = err
		}
	})
	if o.err != nil {
		return o.err
	}
	c.spawn(func() { c.refreshLoop(c.base) })
	return nil
}

// firstRefresh reads the shard map from whichever address connects first, so that an address that hangs delays nobody.
func (c *Client) firstRefresh(ctx context.Context) error {
	ready, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	c.router.awaitReady(ready) // if none connects, refresh reports why
	return c.refresh(ctx)
}

// Close ends all calls with ErrClosed and waits for them. Stop the workers first: Close does not let them drain.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel(ErrClosed)
	for _, e := range c.router.list() {
		e.close()
	}
	c.wg.Wait()
	return nil
}

// spawn runs f in a goroutine that Close waits for. It returns false if the client is closed.
func (c *Client) spawn(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Go(f)
	return true
}

// onConnectionChange wakes those who wait for a connection. A broken connection suggests that leaders have moved.
func (c *Client) onConnectionChange(state connectivity.State) {
	c.router.notify()
	if state == connectivity.TransientFailure || state == connectivity.Idle {
		c.requestRefresh()
	}
}

// requestRefresh has the shard map read again soon.
func (c *Client) requestRefresh() {
	select {
	case c.refreshWanted <- struct{}{}:
	default:
	}
}

// refreshLoop reads the shard map periodically, and whenever that is requested.
func (c *Client) refreshLoop(ctx context.Context) {
	for {
		if c.sleep(ctx, backoff.Jitter(c.cfg.RefreshInterval, jitterShare), c.refreshWanted) != nil {
			return
		}
		// After a failure the old map stays in use. A call that needs a new one will meet the error itself.
		_ = c.refresh(ctx)
		if c.sleep(ctx, backoff.Jitter(2*refreshGap, jitterShare), nil) != nil {
			return
		}
	}
}

// refresh reads the shard map from the first address that responds.
func (c *Client) refresh(ctx context.Context) error {
	var last, wrong error // wrong is the error of an address that can never work
	for _, e := range c.router.list() {
		members, shards, err := readMap(ctx, e)
		if err != nil {
			if other := c.identifyPort(ctx, e.addr, err); other != nil {
				wrong = other
				continue
			}
			if _, denied := err.(*DeniedError); denied || ctx.Err() != nil {
				return err
			}
			last = atAddress(e.addr, err)
			continue
		}
		c.router.update(members, shards)
		c.nameEndpoints(ctx)
		c.detectTestClock(ctx, e, len(members.GetMembers()))
		return nil
	}
	switch {
	case last != nil:
		return last
	case wrong != nil:
		return wrong
	}
	return &unavailableError{message: "no address"}
}

func readMap(ctx context.Context, e *endpoint) (*carillonv1.MembersResponse, *carillonv1.ShardsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	members, err := e.Members(ctx, &carillonv1.MembersRequest{})
	if err != nil {
		return nil, nil, errorOf(err)
	}
	shards, err := e.Shards(ctx, &carillonv1.ShardsRequest{})
	if err != nil {
		return nil, nil, errorOf(err)
	}
	return members, shards, nil
}

// atAddress prefixes a connection error with the address that it is about.
func atAddress(addr string, err error) error {
	var unavailable *unavailableError
	if errors.As(err, &unavailable) {
		named := *unavailable
		named.message = addr + ": " + strings.TrimPrefix(named.message, "dial tcp "+addr+": ")
		return &named
	}
	return err
}

// nameEndpoints finds out which node is behind each configured address that no member advertises. Such an address, for
// example a forwarded port, may be the only way to that node. Behind a load balancer the response can be another node's.
func (c *Client) nameEndpoints(ctx context.Context) {
	for _, e := range c.router.unnamed() {
		ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
		pb, err := e.Status(ctx, &carillonv1.StatusRequest{})
		cancel()
		if err == nil {
			c.router.name(e, pb.GetNodeId())
		}
	}
}

// wrap prefixes an error with the operation and, if there is one, the timer's ID.
func wrap(call, id string, err error) error {
	if id == "" {
		return fmt.Errorf("%s: %w", call, err)
	}
	return fmt.Errorf("%s %s: %w", call, quote(id), err)
}
