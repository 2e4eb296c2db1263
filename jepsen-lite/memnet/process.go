package memnet

import (
	"context"
	"net"
	"syscall"
)

// Process is one run of a program on a host. Goroutines cannot be killed, so a killed program goes on for a while beside
// its successor. Its Process keeps it off the network.
type Process struct {
	n    *Network
	host string
}

// Start starts a process on a host, and powers the host on if it is off.
func (n *Network) Start(host string) *Process {
	p := &Process{n: n, host: host}
	n.change(func() {
		if n.off[host] {
			n.reset(host)
		}
		delete(n.off, host)
		delete(n.dead, host)
		n.processes[host] = p
	})
	return p
}

// dead is called with mu held.
func (p *Process) dead() bool { return p.n.processes[p.host] != p }

// Listen has the signature of net.Listen.
func (p *Process) Listen(_, addr string) (net.Listener, error) {
	p.n.mu.Lock()
	defer p.n.mu.Unlock()
	if p.dead() {
		return nil, &net.OpError{Op: "listen", Net: "mem", Addr: netAddr(addr), Err: syscall.ENETDOWN}
	}
	return p.n.listen(addr)
}

// Dial connects to an address.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return p.n.dial(ctx, p.host, addr, p.dead)
}

// DialContext is Dial with the signature of net.Dialer.DialContext.
func (p *Process) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return p.Dial(ctx, addr)
}
