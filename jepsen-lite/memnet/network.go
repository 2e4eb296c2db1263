// Package memnet is a network in memory for tests: streams and gossip with delays, cuts, freezes and refusals. It waits
// only on condition variables and timers, so that it works in a synctest bubble.
//
// An address is HOST:PORT, or only a name for a host with a single port. Faults apply to hosts. A network must be made
// inside the bubble that uses it.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
	"time"
)

const (
	// windowBytes is how much one direction of a stream holds before its writer waits, like a socket's buffers.
	windowBytes = 256 << 10
	// backlog is how many connections a listener holds that have not been accepted.
	backlog = 128
	// The ports that the network chooses begin here.
	firstFreePort = 32768
)

// link is one direction between two hosts.
type link struct{ from, to string }

// Network joins hosts.
type Network struct {
	mu sync.Mutex
	// changed is broadcast when a listener or a fault changes. Each stream has a condition of its own, for its data.
	changed *sync.Cond

	// What follows is guarded by mu.
	listeners map[string]*listener   // by address
	gossips   map[string]*GossipPort // by address
	processes map[string]*Process    // by host: the last one that was started
	conns     map[*Conn]struct{}     // the ends that are open
	cut       map[link]bool          // nothing passes
	delay     map[link]time.Duration // what passes takes so long
	loss      map[link]float64       // the share of datagrams that is lost
	frozen    map[string]bool        // nothing goes in or out, but dials to it succeed
	dead      map[string]bool        // killed and not listening again
	off       map[string]bool        // without power
	silent    map[string]bool        // dials to it get no answer
	isolated  map[string]bool        // dials to it and from it are refused
	dials     int
	ports     int
}

// New makes a network without hosts.
func New() *Network {
	n := &Network{
		listeners: map[string]*listener{},
		gossips:   map[string]*GossipPort{},
		processes: map[string]*Process{},
		conns:     map[*Conn]struct{}{},
		cut:       map[link]bool{},
		delay:     map[link]time.Duration{},
		loss:      map[link]float64{},
		frozen:    map[string]bool{},
		dead:      map[string]bool{},
		off:       map[string]bool{},
		silent:    map[string]bool{},
		isolated:  map[string]bool{},
	}
	n.changed = sync.NewCond(&n.mu)
	return n
}

func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// withFreePort is an address of the host that nobody has used lately. Called with mu held.
func (n *Network) withFreePort(host string) string {
	n.ports++
	return net.JoinHostPort(host, strconv.Itoa(firstFreePort+n.ports%firstFreePort))
}

// bind replaces port 0 in an address. Called with mu held.
func (n *Network) bind(addr string) string {
	if host, port, _ := net.SplitHostPort(addr); port == "0" {
		return n.withFreePort(host)
	}
	return addr
}

// Listen accepts connections at addr until the listener is closed; then dials are refused.
func (n *Network) Listen(addr string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.listen(addr)
}

func (n *Network) listen(addr string) (net.Listener, error) {
	addr = n.bind(addr)
	if n.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: netAddr(addr), Err: syscall.EADDRINUSE}
	}
	delete(n.dead, hostOf(addr))
	l := &listener{n: n, addr: addr, host: hostOf(addr)}
	n.listeners[addr] = l
	return l, nil
}

// Dial connects to addr from a host without a name, which cannot be cut off.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.Dialer("")(ctx, addr)
}

// Dialer returns the dialling function of a host.
func (n *Network) Dialer(from string) func(ctx context.Context, addr string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return n.dial(ctx, from, addr, func() bool { return n.dead[from] })
	}
}

// dial waits while the link is cut or the host is silent; a host that does not listen refuses. callerDead is called with
// mu held.
func (n *Network) dial(ctx context.Context, from, addr string, callerDead func() bool) (net.Conn, error) {
	fail := func(err error) error { return &net.OpError{Op: "dial", Net: "mem", Addr: netAddr(addr), Err: err} }
	to := hostOf(addr)
	stop := context.AfterFunc(ctx, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.changed.Broadcast()
	})
	defer stop()
	n.mu.Lock()
	defer n.mu.Unlock()
	if callerDead() {
		return nil, fail(syscall.ENETDOWN)
	}
	n.dials++
	if trip := n.delay[link{from, to}] + n.delay[link{to, from}]; trip > 0 {
		n.mu.Unlock()
		select {
		case <-time.After(trip):
		case <-ctx.Done():
		}
		n.mu.Lock()
	}
	for ; ; n.changed.Wait() {
		l := n.listeners[addr]
		switch {
		case ctx.Err() != nil:
			return nil, fail(context.Cause(ctx))
		case callerDead():
			return nil, fail(syscall.ENETDOWN)
		case n.cut[link{from, to}] || n.cut[link{to, from}] || n.silent[to] || n.off[to] || n.frozen[from]:
		case l == nil || n.isolated[from] || n.isolated[to]:
			return nil, fail(syscall.ECONNREFUSED)
		case len(l.queue) < backlog:
			caller, callee := n.connect(from, addr)
			l.queue = append(l.queue, callee)
			n.changed.Broadcast()
			return caller, nil
		}
	}
}

func (n *Network) connect(from, addr string) (caller, callee *Conn) {
	to, source := hostOf(addr), from
	if to != addr && from != "" {
		source = n.withFreePort(from)
	}
	there, back := n.newStream(link{from, to}), n.newStream(link{to, from})
	caller = &Conn{n: n, in: back, out: there, local: source, remote: addr}
	callee = &Conn{n: n, in: there, out: back, local: addr, remote: source}
	n.conns[caller], n.conns[callee] = struct{}{}, struct{}{}
	return caller, callee
}

// Conns returns the number of open connections that have host as an end, each counted once.
func (n *Network) Conns(host string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	count := 0
	for c := range n.conns {
		if c.out.from == host {
			count++
		}
	}
	return count
}

// Dials returns how often anybody has dialled.
func (n *Network) Dials() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials
}

// netAddr is a *net.TCPAddr where it can be, since servers ask for the IP address of their callers.
func netAddr(addr string) net.Addr {
	if parsed, err := netip.ParseAddrPort(addr); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return name(addr)
}

type name string

// Network implements net.Addr.
func (name) Network() string { return "mem" }

// String implements net.Addr.
func (a name) String() string { return string(a) }

type listener struct {
	n          *Network
	addr, host string
	queue      []*Conn // guarded by n.mu
	closed     bool    // guarded by n.mu
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	for {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "mem", Addr: l.Addr(), Err: net.ErrClosed}
		}
		if len(l.queue) > 0 && !l.n.frozen[l.host] {
			c := l.queue[0]
			l.queue = l.queue[1:]
			l.n.changed.Broadcast()
			return c, nil
		}
		l.n.changed.Wait()
	}
}

// Close implements net.Listener; connections that were not accepted are reset.
func (l *listener) Close() error {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	l.closed = true
	if l.n.listeners[l.addr] == l {
		delete(l.n.listeners, l.addr)
	}
	for _, c := range l.queue {
		c.reset()
		delete(l.n.conns, c)
	}
	l.queue = nil
	l.n.changed.Broadcast()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return netAddr(l.addr) }
