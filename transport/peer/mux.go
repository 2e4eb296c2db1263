package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/carillon-timers/carillon/wheel/backoff"
)

// Mux carries all groups of one node. Make it with New, start it with Run.
type Mux struct {
	config        config       // set before sharing
	log           *slog.Logger // set before sharing
	stats         counters
	limiter       limiter
	snapshotRate  *rate.Limiter
	snapshotSlots chan struct{} // holds a token per snapshot being sent
	largeSlots    chan struct{} // the same for those beyond LargeSnapshot
	// handlers is set before Run.
	handlers   [256]methodHandler
	handshakes atomic.Int32
	runCtx     atomic.Pointer[context.Context] // of Run; nil before

	mu      sync.Mutex
	running bool                       // guarded by mu
	started bool                       // guarded by mu
	wg      sync.WaitGroup             // Add only while running, under mu
	links   map[string]*link           // guarded by mu
	groups  map[uint32]*groupTransport // guarded by mu
	conns   map[*conn]struct{}         // guarded by mu
}

// New makes a mux; it neither listens nor dials before Run.
func New(c Config) *Mux { return newMux(config{Config: c, limits: defaults}) }

func newMux(c config) *Mux {
	c.Config = c.withDefaults()
	return &Mux{
		config:        c,
		log:           c.Logger,
		limiter:       newLimiter(c.Handlers, c.GroupHandlers),
		snapshotRate:  newSnapshotLimiter(c.SnapshotRate),
		snapshotSlots: make(chan struct{}, c.SnapshotSends),
		largeSlots:    make(chan struct{}, c.SnapshotSends),
		links:         map[string]*link{},
		groups:        map[uint32]*groupTransport{},
		conns:         map[*conn]struct{}{},
	}
}

// Run accepts connections on ln and dials on demand until ctx ends; then it closes everything and returns when all
// its goroutines have returned, handlers included. It returns nil when ctx has ended it, and may be called once.
func (m *Mux) Run(ctx context.Context, ln net.Listener) error {
	if err := m.config.validate(); err != nil {
		return err
	}
	// Connections end after the listener, so that a peer that sees the loss and dials is refused, not left hanging.
	inner, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(ErrClosed)
	m.mu.Lock()
	if m.started {
		m.mu.Unlock()
		return fmt.Errorf("run peer mux a second time: %w", ErrClosed)
	}
	m.started, m.running = true, true
	m.runCtx.Store(&inner)
	m.mu.Unlock()
	stop := context.AfterFunc(ctx, func() { _ = ln.Close() })
	defer stop()
	err := m.accept(ctx, ln)
	_ = ln.Close()
	m.mu.Lock()
	m.running = false
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()
	cancel(ErrClosed)
	for _, c := range conns {
		c.close(ErrClosed) // a writer may be waiting for a peer that does not read
	}
	m.wg.Wait()
	return err
}

var closedContext = func() context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(ErrClosed)
	return ctx
}()

// context is Run's; before Run it is one that has ended.
func (m *Mux) context() context.Context {
	if p := m.runCtx.Load(); p != nil {
		return *p
	}
	return closedContext
}

// spawn starts a goroutine that Run waits for. It returns false if the mux is not running.
func (m *Mux) spawn(f func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running {
		return false
	}
	m.wg.Go(f)
	return true
}

// acceptBackoff paces Accept after an error, such as a lack of file descriptors.
var acceptBackoff = backoff.Policy{Min: 5 * time.Millisecond, Max: time.Second}

// accept takes connections until ctx ends or the listener is closed.
func (m *Mux) accept(ctx context.Context, ln net.Listener) error {
	failures := 0
	for {
		nc, err := ln.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				_ = nc.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept peers: %w", err)
		case err != nil:
			pause := acceptBackoff.Delay(failures)
			failures++
			m.log.Error("failed to accept peer connection", "error", err, "pause", pause)
			sleep(ctx, pause)
			continue
		}
		failures = 0
		handshakes := m.handshakes.Add(1)
		if handshakes > maxHandshakes {
			m.handshakes.Add(-1)
			m.stats.refused.Add(1)
			m.log.Error("peer connection refused at the limit of handshakes", "limit", maxHandshakes)
			_ = nc.Close()
			continue
		}
		m.stats.accepted.Add(1)
		if !m.spawn(func() { m.serveIncoming(m.context(), nc) }) {
			_ = nc.Close()
		}
	}
}

// serveIncoming shakes hands with an accepted connection, and serves it according to its kind.
func (m *Mux) serveIncoming(ctx context.Context, nc net.Conn) {
	stop := closeOnCancel(ctx, nc)
	own := m.identity()
	br, h, err := m.acceptHandshake(nc)
	m.handshakes.Add(-1)
	if !stop() || err != nil {
		if errors.Is(err, ErrBadFrame) {
			_, _ = nc.Write(m.config.Stranger) // it may be a client that looks for another port
		}
		_ = nc.Close()
		if err != nil && ctx.Err() == nil {
			m.stats.refused.Add(1)
			m.log.Warn("peer connection refused", "from", h.self.node, "remote", nc.RemoteAddr(), "error", err)
		}
		return
	}
	switch h.kind {
	case kindSnapshot:
		m.receiveSnapshot(ctx, nc, br, h)
	case kindTunnel:
		err = m.receiveTunnel(nc, br, own, h.self)
	case kindBridge:
		err = m.serveBridge(ctx, nc, br, own, h.self)
	case kindCarried:
		err = m.serveCarried(ctx, nc, own, h.self)
	case kindOnce:
		_, err = m.openConn(nc, br, nil, own, h.self, false)
	default:
		_, err = m.openConn(nc, br, m.linkTo(h.self.node), own, h.self, false)
	}
	if err != nil {
		_ = nc.Close()
	}
}

// dial connects and introduces this node. Either node is set, and resolved, or addr.
func (m *Mux) dial(ctx context.Context, kind connKind, node, addr string) (net.Conn, *bufio.Reader, identity, error) {
	via := ""
	if node != "" {
		via = m.linkTo(node).detour()
	}
	return m.dialVia(ctx, kind, node, addr, via)
}

// dialVia is dial through the node via, or directly if that is empty.
func (m *Mux) dialVia(ctx context.Context, kind connKind, node, addr, via string) (
	nc net.Conn, br *bufio.Reader, remote identity, err error,
) {
	m.stats.dials.Add(1)
	defer func() {
		if node != "" && via == "" {
			m.linkTo(node).noteDirectDial(err)
		}
		if err != nil {
			m.stats.dialErrors.Add(1)
			if ctx.Err() != nil && m.context().Err() != nil {
				err = ErrClosed
			}
		}
	}()
	if node != "" {
		var ok bool
		addr, ok = m.config.Resolve(node)
		if !ok {
			return nil, nil, identity{}, ErrUnknownNode
		}
	}
	if via == "" {
		nc, err = m.config.Dial(ctx, addr)
	} else {
		nc, err = m.dialBridge(ctx, via, node)
	}
	if err != nil {
		return nil, nil, identity{}, fmt.Errorf("dial %s: %w", addr, err)
	}
	stop := closeOnCancel(ctx, nc)
	br, remote, err = m.dialHandshake(nc, kind, node)
	if !stop() { // the context has closed nc, which is all that err would say
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = nc.Close()
		return nil, nil, identity{}, fmt.Errorf("dial %s: %w", addr, err)
	}
	return nc, br, remote, nil
}

func (m *Mux) linkTo(node string) *link {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.links[node]
	if l == nil {
		l = newLink(m, node)
		m.links[node] = l
	}
	return l
}

// Hears reports whether a node is connected and has missed no ping.
func (m *Mux) Hears(node string) bool {
	l := m.linkTo(node)
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.active
	if c == nil {
		return false
	}
	silence := now().Sub(c.openedAt) - time.Duration(c.lastRead.Load())
	return silence < c.pingInterval()*3/2
}

// Group opens the Raft transport of a group: a shard's number, or 65,535 for the metadata group. Its addresses,
// including LocalAddr, are node IDs. It supports pre-vote and pipelining, and passes heartbeats to Raft's main loop.
// Close, or a second Group with the same number, ends it, so a reopened replica never shares requests with an abandoned
// one.
func (m *Mux) Group(group uint32) raft.Transport {
	g := newGroup(m, group)
	m.mu.Lock()
	old := m.groups[group]
	m.groups[group] = g
	m.mu.Unlock()
	if old != nil {
		old.shutdown()
	}
	return g
}

// DropFormer closes the connections to a node that runs on a disk older than OldestDisk. No response of theirs is
// accepted afterwards.
func (m *Mux) DropFormer(node string) {
	m.mu.Lock()
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()
	for _, c := range conns {
		if c.remote.node != node {
			continue
		}
		c.mu.Lock()
		remote := identity{node: node, cluster: c.cluster, disk: c.disk}
		c.mu.Unlock()
		if refusal := m.checkDisk(remote); refusal != nil {
			c.close(refusal)
		}
	}
}

// notifyBroken tells every group that the connection to a node has broken.
func (m *Mux) notifyBroken(node string) {
	m.mu.Lock()
	groups := slices.Collect(maps.Values(m.groups))
	m.mu.Unlock()
	for _, g := range groups {
		if f := g.onBroken.Load(); f != nil {
			(*f)(raft.ServerAddress(node))
		}
	}
}

func (m *Mux) groupOf(group uint32) *groupTransport {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.groups[group]
}
